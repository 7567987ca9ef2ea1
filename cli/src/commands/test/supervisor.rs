//! The parent of a test's command. When the command ends, or `rutter test` does, it kills every
//! process that the command has started, also a daemon.
//!
//! Linux has calls for that (`subreaper`). Other systems list their processes instead (`portable`).
mod portable;
#[cfg(target_os = "linux")]
mod subreaper;
mod tracker;

use super::limits::GRACE_SECONDS;
use crate::child::{SIGNAL_EXIT_BASE, not_started};
use crate::failure::{Failure, Output};
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{Pid, getpid, getppid, setpgid};
use rt::IgnoreError as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
pub(super) use tracker::KILL;
use tracker::ProcessTracker;

/// The internal command. Its arguments are the pid of its parent, and the test's command.
pub(crate) const COMMAND: &str = "test-supervisor";

fn tracker() -> &'static dyn ProcessTracker {
    #[cfg(target_os = "linux")]
    if rt::os::is_linux() {
        return &subreaper::Subreaper;
    }
    &portable::ProcessList
}

/// Runs `words` below a supervisor. The main thread must start it, because the kernel signals the
/// end of the thread that did.
pub(super) fn command(
    words: &[String],
    kubeconfig: &Path,
) -> Result<tokio::process::Command, Failure> {
    let program = tracker().own_program().map_err(|error| not_started("rutter", &error))?;
    let mut command = tokio::process::Command::new(program);
    command.arg0("rutter").arg(COMMAND).arg(getpid().to_string()).args(words);
    // In a pod, some clients would prefer that pod's cluster.
    command.env("KUBECONFIG", kubeconfig).env_remove("KUBERNETES_SERVICE_HOST");
    Ok(command)
}

/// Returns the command's exit code.
pub(crate) fn main(arguments: &[String]) -> i32 {
    let [parent, program, arguments @ ..] = arguments else { return 1 };
    let signals =
        [Signal::SIGCHLD, Signal::SIGTERM, Signal::SIGHUP, Signal::SIGINT, Signal::SIGQUIT, KILL];
    let signals = SigSet::from_iter(signals);
    let Ok(parent) = parent.parse().map(Pid::from_raw) else { return 1 };
    let mut command = std::process::Command::new(program);
    let blocked = signals.thread_block().map_err(Into::into);
    let prepared = blocked.and_then(|()| tracker().begin(parent, &mut command));
    if getppid() != parent {
        return 1;
    }

    // SAFETY: the closure makes one system call, and allocates nothing.
    unsafe { command.args(arguments).pre_exec(move || Ok(signals.thread_unblock()?)) };
    let code = match prepared.and_then(|()| command.spawn()) {
        Ok(child) => {
            // In its own group, it survives a SIGKILL of the job.
            setpgid(getpid(), getpid()).ignore_error("only a group's leader fails here");
            wait_for(Pid::from_raw(child.id().cast_signed()), signals)
        }
        Err(error) => {
            let failure = not_started(program, &error);
            failure.print("rutter", Output::Text);
            failure.code.into()
        }
    };
    if let Err(error) = tracker().kill_all() {
        let what = format!("cannot find the processes that {program} has started: {error}");
        Failure::new(what, "install ps, and stop them yourself").print("rutter", Output::Text);
        return code.max(1);
    }
    code
}

/// The terminal sends SIGINT and SIGQUIT to the command itself.
fn wait_for(child: Pid, signals: SigSet) -> i32 {
    loop {
        match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::Exited(pid, code)) if pid == child => return code,
            Ok(WaitStatus::Signaled(pid, signal, _)) if pid == child => {
                return SIGNAL_EXIT_BASE + signal as i32;
            }
            Ok(WaitStatus::StillAlive) | Err(_) => match signals.wait() {
                Ok(KILL) => return SIGNAL_EXIT_BASE + Signal::SIGKILL as i32,
                Ok(signal @ (Signal::SIGTERM | Signal::SIGHUP)) => {
                    kill(child, signal).ignore_error("the command may have exited");
                    nix::unistd::alarm::set(GRACE_SECONDS);
                }
                _ => {}
            },
            Ok(_) => {}
        }
    }
}
