//! One run of a controller and a test's command, in a cluster of its own.
use super::end_state::{EndState, Expectation};
use super::fault::Fault;
use super::options::SearchOptions;
use super::proxy::FaultProxy;
use crate::cluster::{Preparation, RunningCluster, keep_log, not_started};
use crate::error::TestError;
use crate::limits::{POLL, RESTART_FIRST, RESTART_MAX, START_MAX, START_QUIET};
use crate::supervisor;
use futures::FutureExt as _;
use loopback::TemporaryFile;
use model::backoff::doubling;
use nix::sys::signal::kill;
use nix::unistd::Pid;
use rt::IgnoreError as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

pub(super) struct Trial {
    pub(super) running: RunningCluster,
    pub(super) proxy: Arc<FaultProxy>,
    /// What the controller and the command have printed.
    output: TemporaryFile,
    pub(super) end: TrialEnd,
}

#[derive(Default)]
pub(super) struct TrialEnd {
    /// How the command has failed.
    pub(super) failure: Option<String>,
    pub(super) state: EndState,
    /// Whether the writes have stopped.
    pub(super) is_quiet: bool,
    /// The longest time without a change, if the result has changed after `Patience::quiet`.
    pub(super) late_pause: Option<Duration>,
}

/// How long a run waits for the controller.
#[derive(Clone, Copy)]
pub(super) struct Patience {
    /// How long a state must stay to count as the end.
    pub(super) quiet: Duration,
    /// Whether the run then goes on until `--settle`, to see if that was too early.
    pub(super) watches_for_late_writes: bool,
}

/// Dropping it kills the command with all its processes.
struct Supervised(tokio::process::Child);

impl Drop for Supervised {
    fn drop(&mut self) {
        if let Some(pid) = self.0.id() {
            kill(Pid::from_raw(pid.cast_signed()), supervisor::KILL)
                .ignore_error("the supervisor may have exited");
        }
    }
}

impl Trial {
    /// Returns when the controller has ended. `starts` limits the controllers that start at once.
    pub(super) async fn run(
        options: &SearchOptions,
        preparation: &Preparation,
        starts: &Semaphore,
        patience: Patience,
        fault: Option<(&Fault, &Expectation)>,
    ) -> Result<Self, TestError> {
        let turn = starts.acquire().await;
        let (fault, expectation) = fault.unzip();
        let running = RunningCluster::start(preparation).await?;
        let (proxy, kubeconfig) = FaultProxy::start(&running, fault.cloned()).await?;
        let trial =
            Self { running, proxy, output: TemporaryFile::new("")?, end: TrialEnd::default() };

        let testing = async {
            let has_started = || {
                trial
                    .proxy
                    .state
                    .lock()
                    .last_watch
                    .is_some_and(|at| rt::now().since(at) >= START_QUIET)
            };
            let starting = async {
                while trial.proxy.state.lock().last_watch.is_none() {
                    rt::sleep(POLL).await;
                }
                drop(turn);
                while !has_started() {
                    rt::sleep(POLL).await;
                }
            };
            if rt::timeout(START_MAX, starting).await.is_none() && fault.is_none() {
                return Err(trial.not_working("has opened no watch"));
            }
            trial.proxy.state.lock().counts_changes = true;
            let mut command = trial.spawn(&options.command, &trial.running.kubeconfig.0)?;
            let failure = match rt::timeout(options.timeout, command.0.wait()).await {
                None => {
                    Some(format!("the command did not end within {} s", options.timeout.as_secs()))
                }
                Some(status) => Some(status.map_err(not_started)?)
                    .filter(|status| !status.success())
                    .map(|status| format!("the command failed with {status}")),
            };
            drop(command);
            if failure.is_some() {
                let state = trial.state();
                return Ok(TrialEnd { failure, state, is_quiet: true, late_pause: None });
            }
            let began = rt::now();
            let mut end = trial.settle(options, patience.quiet, expectation).await;
            if patience.watches_for_late_writes && end.is_quiet {
                end.late_pause = trial.late_pause(options, &end.state, began).await;
            }
            Ok(end)
        };
        let end = rt::race(testing, trial.run_controller(options, &kubeconfig.0)).await?;
        Ok(Self { end, ..trial })
    }

    /// Returns the directory with the log and the output.
    pub(super) async fn keep(&self, below: &Path) -> Result<PathBuf, TestError> {
        let dir = keep_log(&self.running.cluster, below).await?;
        let copied = std::fs::copy(&self.output.0, dir.join("output.txt"));
        copied.map(|_| dir).map_err(|error| TestError::failed(error, "choose another --keep"))
    }

    fn spawn(&self, words: &[String], kubeconfig: &Path) -> Result<Supervised, TestError> {
        let output =
            || std::fs::File::options().append(true).open(&self.output.0).map_err(not_started);
        let mut command = supervisor::command(words, kubeconfig)?;
        command.stdin(Stdio::null()).stdout(output()?).stderr(output()?).process_group(0);
        command.spawn().map(Supervised).map_err(not_started)
    }

    /// Starts the controller again whenever it ends, as a kubelet does. Returns only an error.
    async fn run_controller(
        &self,
        options: &SearchOptions,
        kubeconfig: &Path,
    ) -> Result<TrialEnd, TestError> {
        let words = ["sh".into(), "-c".into(), options.controller.clone()];
        let mut restarts = 0;
        loop {
            let mut process = self.spawn(&words, kubeconfig)?;
            rt::race(process.0.wait().map(drop), self.proxy.crash.notified()).await;
            drop(process);
            if self.proxy.state.lock().injected.is_none() {
                return Err(self.not_working("has exited without a fault"));
            }
            self.proxy.state.lock().last_watch = None;
            rt::sleep(doubling(RESTART_FIRST, restarts, RESTART_MAX)).await;
            restarts += 1;
        }
    }

    fn not_working(&self, problem: &'static str) -> TestError {
        TestError::Controller { problem, output: std::fs::read(&self.output.0) }
    }

    fn state(&self) -> EndState {
        EndState::of(&self.running)
    }

    /// Waits until `--settle` after `began`. Returns the longest pause between two changes, if the
    /// result then differs from `end`, which has lasted for `--quiet`.
    async fn late_pause(
        &self,
        options: &SearchOptions,
        end: &EndState,
        began: rt::Instant,
    ) -> Option<Duration> {
        let mut version = end.version(&options.ignore);
        let mut changed = rt::now();
        let mut earlier_silence = options.quiet;
        let mut longest = Duration::ZERO;
        while rt::now().since(began) < options.settle {
            rt::sleep(POLL * 2).await;
            let newest = self.state().version(&options.ignore);
            if newest != version {
                longest = longest.max(earlier_silence + rt::now().since(changed));
                earlier_silence = Duration::ZERO;
                changed = rt::now();
                version = newest;
            }
        }
        // A status that only gets a new time is no result.
        let expected = Expectation::of(std::slice::from_ref(end), &options.ignore);
        (!expected.differences(&self.state()).is_empty()).then_some(longest)
    }

    /// Silence alone is not the end, because a controller may wait long before a retry.
    async fn settle(
        &self,
        options: &SearchOptions,
        quiet: Duration,
        expectation: Option<&Expectation>,
    ) -> TrialEnd {
        let began = rt::now();
        let mut changed = began;
        let mut active = began;
        let mut state = self.state();
        let mut is_expected = None;
        loop {
            rt::sleep(POLL * 2).await;
            let now = rt::now();
            let newest = self.state();
            if newest.version(&options.ignore) != state.version(&options.ignore) {
                state = newest;
                changed = now;
                is_expected = None;
            }
            let proxy = self.proxy.state.lock();
            if changed == now || proxy.last_watch.is_none() || proxy.held_until > Some(now) {
                active = now;
            }
            let is_late = now.since(began) >= options.settle + quiet;
            let matches = || expectation.is_none_or(|it| it.differences(&state).is_empty());
            if is_late || now.since(active) >= quiet && *is_expected.get_or_insert_with(matches) {
                return TrialEnd {
                    failure: None,
                    state,
                    is_quiet: now.since(changed) >= quiet,
                    late_pause: None,
                };
            }
        }
    }
}
