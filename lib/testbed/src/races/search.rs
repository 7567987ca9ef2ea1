//! `rutter test run --faults`: learns how a test ends without faults, and then tries each fault.
//!
//! A run ends when the expected objects have not changed for `--quiet`. One run without faults
//! lasts for the whole `--settle`, and if a step follows there after a longer pause, all runs wait
//! for it. The search says so if a value of `--ignore` matches nothing in the runs without faults.
use super::end_state::{Expectation, Place};
use super::fault::{self, Activity, Fault};
use super::findings::{self, FaultFinding, Symptom};
use super::ignore::IgnoreRule;
use super::options::SearchOptions;
use super::proxy::USER;
use super::report::{Progress, SearchReport};
use super::trial::{Patience, Trial};
use crate::cluster::Preparation;
use crate::error::TestError;
use crate::limits::{FURTHER_REPEATS, PROGRESS_EVERY, REPEATS, STAGGER};
use api::format::shell;
use api::typed::core_v1::PersistentVolumeClaim;
use futures::future::{try_join, try_join_all};
use futures::{FutureExt as _, StreamExt as _};
use model::watch_event::EventType;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;
use store::history::query::RecordedChange;
use tokio::sync::Semaphore;

struct Search<'a> {
    options: &'a SearchOptions,
    preparation: &'a Preparation,
    notify: &'a dyn Fn(Progress<'_>),
    /// Limit the runs, and those whose controller is starting.
    runs: Semaphore,
    starts: Semaphore,
    expectation: Expectation,
    /// `--quiet`, or more for a controller that pauses longer.
    quiet: Duration,
    /// Of the runs without faults: whether all became quiet, and the most claims that one deleted.
    becomes_quiet: bool,
    deleted_claims: usize,
    /// The requests of the runs without faults.
    activities: Vec<Activity>,
    report: RefCell<SearchReport>,
}

/// Runs the whole search. It must run on the main thread, which starts the supervisors.
///
/// # Errors
/// If a cluster cannot start, or if the test or the controller does not work without faults.
pub async fn search(
    options: &SearchOptions,
    preparation: &Preparation,
    notify: &dyn Fn(Progress<'_>),
) -> Result<SearchReport, TestError> {
    let mut search = Search {
        options,
        preparation,
        notify,
        runs: Semaphore::new(options.parallel),
        starts: Semaphore::new(std::thread::available_parallelism().map_or(1, Into::into)),
        expectation: Expectation::default(),
        quiet: options.quiet,
        becomes_quiet: true,
        deleted_claims: 0,
        activities: Vec::new(),
        report: RefCell::default(),
    };
    notify(Progress::Learning);
    let planned = search.learn().await?;
    let faults = if options.faults.is_empty() { &planned } else { &options.faults };

    notify(Progress::Learned(search.report.get_mut()));
    let trying = async {
        let tries = futures::stream::iter(faults).map(|fault| search.try_fault(fault));
        let mut results = tries.buffer_unordered(options.parallel);
        while let Some(finding) = results.next().await.transpose()? {
            if let Some(finding) = &finding {
                notify(Progress::Found(finding));
            }
            let mut report = search.report.borrow_mut();
            report.tried += 1;
            report.findings.extend(finding);
        }
        Ok::<_, TestError>(())
    };
    let progress = async {
        loop {
            let count = search.report.borrow().tried;
            notify(Progress::Tried { count, of: faults.len() });
            rt::sleep(PROGRESS_EVERY).await;
        }
    };
    rt::race(trying, progress).await?;
    Ok(search.report.into_inner())
}

impl Search<'_> {
    async fn trial(&self, fault: Option<&Fault>) -> Result<Trial, TestError> {
        self.trial_with(Patience { quiet: self.quiet, watches_for_late_writes: false }, fault).await
    }

    async fn trial_with(
        &self,
        patience: Patience,
        fault: Option<&Fault>,
    ) -> Result<Trial, TestError> {
        let _turn = self.runs.acquire().await;
        Box::pin(Trial::run(
            self.options,
            self.preparation,
            &self.starts,
            patience,
            fault.map(|fault| (fault, &self.expectation)),
        ))
        .await
    }

    /// They begin in different seconds, or a text with a time would look constant.
    async fn plain_trials(&self, count: usize) -> Result<Vec<Trial>, TestError> {
        let later = |number| rt::sleep(STAGGER * number).then(|()| self.trial(None));
        try_join_all((0..).take(count).map(later)).await
    }

    /// Makes the runs without faults, and returns the faults for their requests.
    async fn learn(&mut self) -> Result<Vec<Fault>, TestError> {
        let patience = Patience { quiet: self.quiet, watches_for_late_writes: true };
        let others = rt::sleep(STAGGER).then(|()| self.plain_trials(REPEATS - 1));
        let (long, mut trials) = try_join(self.trial_with(patience, None), others).await?;
        if let Some(pause) = long.end.late_pause {
            self.quiet += pause;
            (self.notify)(Progress::Pauses { pause, quiet: self.quiet });
            trials = self.plain_trials(REPEATS).await?;
        } else {
            trials.insert(0, long);
        }
        let rules = &self.options.ignore;
        let expect = |trials: &[Trial]| {
            let states = Vec::from_iter(trials.iter().map(|trial| trial.end.state.clone()));
            Expectation::of(&states, rules)
        };
        // A race may have hit two of three runs.
        if !expect(&trials).unsteady.is_empty() {
            (self.notify)(Progress::Disagreement { further_runs: FURTHER_REPEATS });
            trials.extend(self.plain_trials(FURTHER_REPEATS).await?);
        }
        let mut has_controller_written = false;
        for trial in &trials {
            if let Some(failure) = &trial.end.failure {
                let dir = trial.keep(&self.options.keep).await?;
                let log = shell::Command::new("rutter log --dir").path(&dir);
                return Err(TestError::failed(
                    format!("without faults, {failure}"),
                    format!("see {}/output.txt, and `{log}`", shell::path(&dir)),
                ));
            }
            self.becomes_quiet &= trial.end.is_quiet;
            let changes = findings::changes(trial).await?;
            self.deleted_claims = self.deleted_claims.max(deleted_claims(&changes, rules));
            has_controller_written |= changes.iter().any(|change| &*change.command.actor == USER);
            let uncompared = findings::uncompared_writes(trial).await?;
            self.report.get_mut().uncompared_writes.extend(uncompared);
        }
        // Every fault would then seem harmless.
        if !has_controller_written {
            return Err(TestError::failed(
                "without faults, the controller wrote nothing that is compared",
                "let the command wait for the result, or raise --settle",
            ));
        }
        self.expectation = expect(&trials);

        if !self.becomes_quiet {
            (self.notify)(Progress::NeverQuiet);
        }
        for rule in rules {
            // It may still be meant for something that only a fault leaves behind.
            if !trials.iter().any(|trial| trial.end.state.is_covered_by(rule)) {
                (self.notify)(Progress::UnusedRule(rule));
            }
        }
        let report = self.report.get_mut();
        report.ignored = rules.iter().map(ToString::to_string).collect();
        report.not_compared = texts(&self.expectation.random);
        report.unsteady = texts(&self.expectation.unsteady);
        let activities = trials.iter().map(|trial| trial.proxy.state.lock().activity.clone());
        self.activities = activities.collect();
        Ok(fault::plan(&self.activities))
    }

    /// A run in which the fault has happened; `None` if its request does not come.
    async fn injected_trial(&self, fault: &Fault) -> Result<Option<Trial>, TestError> {
        // A request that only some runs have, such as a retry after a conflict, cannot be demanded.
        let is_expected = !self.options.faults.is_empty()
            || self.activities.iter().all(|run| run.has_request_of(fault));
        for _ in 0..if is_expected { REPEATS } else { 1 } {
            let trial = self.trial(Some(fault)).await?;
            if trial.proxy.state.lock().injected.is_some() {
                return Ok(Some(trial));
            }
        }

        let mut report = self.report.borrow_mut();
        report.not_reached.push(fault.to_string());
        if is_expected {
            report.left_out.push(fault.to_string());
        }
        Ok(None)
    }

    async fn try_fault(&self, fault: &Fault) -> Result<Option<FaultFinding>, TestError> {
        let Some(first) = self.injected_trial(fault).await? else { return Ok(None) };
        let uncompared = findings::uncompared_writes(&first).await?;
        self.report.borrow_mut().uncompared_writes.extend(uncompared);
        let mut symptoms = self.symptoms(&first).await?;
        if symptoms.is_empty() {
            return Ok(None);
        }

        let difference = symptoms[0].text.clone();
        (self.notify)(Progress::Repeating(fault));
        for again in try_join_all((1..REPEATS).map(|_| self.trial(Some(fault)))).await? {
            let repeated = self.symptoms(&again).await?;
            symptoms.retain(|symptom| repeated.iter().any(|other| other.place == symptom.place));
        }
        if symptoms.is_empty() {
            let mut report = self.report.borrow_mut();
            report.unconfirmed.push(fault.to_string());
            report.unconfirmed_differences.push(difference);
            return Ok(None);
        }
        Ok(Some(FaultFinding {
            fault: fault.to_string(),
            symptoms,
            around_fault: findings::around_fault(&first).await?,
            log: first.keep(&self.options.keep).await?,
            repeat: (self.options.repeat_command)(fault),
        }))
    }

    async fn symptoms(&self, trial: &Trial) -> Result<Vec<Symptom>, TestError> {
        let changes = findings::changes(trial).await?;
        let mut symptoms = Vec::from_iter(trial.end.failure.as_deref().map(Symptom::plain));
        if self.becomes_quiet && !trial.end.is_quiet {
            symptoms.push(Symptom::plain("the writes do not stop"));
        }
        if deleted_claims(&changes, &self.options.ignore) > self.deleted_claims {
            symptoms.push(Symptom::plain("a PersistentVolumeClaim was deleted on the way"));
        }
        let cluster = &trial.running.cluster;
        for difference in self.expectation.differences(&trial.end.state) {
            symptoms.push(Symptom::of(&difference, &self.expectation, &changes, cluster));
        }
        Ok(symptoms)
    }
}

/// A claim that is made again looks the same, but its data is lost.
fn deleted_claims(changes: &[RecordedChange], rules: &[IgnoreRule]) -> usize {
    let deletions = changes.iter().filter(|change| change.event.event_type == EventType::Deleted);
    deletions
        .map(|change| &change.event.object.key)
        .filter(|key| &*key.resource == PersistentVolumeClaim::RESOURCE)
        .filter(|key| !rules.iter().any(|rule| rule.covers_object(key)))
        .count()
}

fn texts(places: &BTreeSet<Place>) -> Vec<String> {
    places.iter().map(|(group, path)| format!("{group}  {path}")).collect()
}
