//! `rutter test run --faults`: learns how a test ends without faults, and then tries each fault.
use super::cluster::Preparation;
use super::end_state::{Expectation, Place};
use super::fault::{self, Activity, Fault};
use super::findings::{self, FaultFinding, Symptom};
use super::flags::RunFlags;
use super::ignore::IgnoreRule;
use super::limits::{DIFFERENCES_MAX, FURTHER_REPEATS, PROGRESS_EVERY, REPEATS, STAGGER};
use super::proxy::USER;
use super::trial::{Patience, Trial};
use crate::escape::escape;
use crate::failure::{EXIT_DEGRADED, EXIT_UNCONFIRMED, Failure, Output};
use crate::{output, program};
use api::format::shell;
use api::typed::core_v1::PersistentVolumeClaim;
use futures::future::{try_join, try_join_all};
use futures::{FutureExt as _, StreamExt as _};
use model::watch_event::EventType;
use serde::Serialize;
use serde_json::json;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;
use store::history::query::RecordedChange;
use tokio::sync::Semaphore;

struct Search<'a> {
    flags: &'a RunFlags,
    preparation: Preparation,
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

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct SearchReport {
    tried: usize,
    findings: Vec<FaultFinding>,
    /// The faults after which only some runs have ended differently.
    unconfirmed: Vec<String>,
    /// For each of these, the first difference of its first run.
    unconfirmed_differences: Vec<String>,
    /// The faults whose request did not come.
    not_reached: Vec<String>,
    /// The fields that differ without faults: in each run, and in some.
    not_compared: Vec<String>,
    unsteady: Vec<String>,
    /// The resources and objects that the controller has written, but that are never compared.
    uncompared_writes: BTreeSet<String>,
    /// The values of `--ignore`.
    ignored: Vec<String>,
    /// Those of `not_reached` that `--fault` names, or whose request each run without faults has.
    left_out: Vec<String>,
}

pub(super) async fn run(flags: &RunFlags, output: Output) -> Result<(), Failure> {
    let interrupted = program::stopped().map(|()| {
        Err(Failure::new("the search was interrupted", "use --fault to try single faults"))
    });
    let report = rt::race(interrupted, Box::pin(search(flags, output))).await?;
    output::print(output, &json!(report), |_| {
        let list = |title, names: &[String]| {
            if names.is_empty() { String::new() } else { format!("{title}: {}\n", names.join(" ")) }
        };
        let random = match report.not_compared.len() {
            0 => String::new(),
            count => format!("Fields that differ in each run, and were not compared: {count}\n"),
        };
        let written = Vec::from_iter(report.uncompared_writes.iter().map(|name| escape(name)));
        let mut unconfirmed = list("Ended differently in only some runs", &report.unconfirmed);
        for (fault, difference) in report.unconfirmed.iter().zip(&report.unconfirmed_differences) {
            unconfirmed += &format!("  {fault}: {}\n", escape(difference));
        }
        let mut patience = String::new();
        if !report.findings.is_empty() {
            patience = format!(
                "The operator had {} s after each run. If it retries later, raise --settle.\n",
                flags.settle.as_secs()
            );
        }
        random
            + &list("Written by the controller, but not compared", &written)
            + &list("Not compared because of --ignore", &report.ignored)
            + &unconfirmed
            + &list("The controller did not make the request of", &report.not_reached)
            + &patience
            + &format!("Faults tried: {}. Findings: {}.\n", report.tried, report.findings.len())
    });
    report.verdict()
}

impl SearchReport {
    fn verdict(&self) -> Result<(), Failure> {
        if self.not_reached.len() == self.tried {
            let next = "check that the command makes the controller act, and any --fault";
            return Err(Failure::new("no fault was injected", next));
        }
        if !self.findings.is_empty() {
            return Err(Failure::new("", "").with_code(EXIT_DEGRADED));
        }
        if let Some(fault) = self.unconfirmed.first() {
            let next =
                format!("repeat it with --fault {fault}, and raise --settle on a busy machine");
            let failure = Failure::new("a fault has changed the result of some runs", next);
            return Err(failure.with_code(EXIT_UNCONFIRMED));
        }
        if !self.left_out.is_empty() {
            return Err(Failure::incomplete(
                format!("these faults were not tried: {}", self.left_out.join(" ")),
                "check that the command makes the controller send their requests",
            ));
        }
        Ok(())
    }
}

async fn search(flags: &RunFlags, output: Output) -> Result<SearchReport, Failure> {
    let mut search = Search {
        flags,
        preparation: Preparation::read(flags, output).await?,
        runs: Semaphore::new(flags.parallel.into()),
        starts: Semaphore::new(std::thread::available_parallelism().map_or(1, Into::into)),
        expectation: Expectation::default(),
        quiet: flags.quiet,
        becomes_quiet: true,
        deleted_claims: 0,
        activities: Vec::new(),
        report: RefCell::default(),
    };
    eprintln!("Running {REPEATS} times without faults.");
    eprintln!("One of these runs waits {} s for late writes.", flags.settle.as_secs());
    let planned = search.learn().await?;
    let faults = if flags.fault.is_empty() { &planned } else { &flags.fault };

    eprintln!(
        "A run that ends differently takes over {} s, and is repeated.",
        flags.settle.as_secs()
    );
    let trying = async {
        let tries = futures::stream::iter(faults).map(|fault| search.try_fault(fault));
        let mut results = tries.buffer_unordered(flags.parallel.into());
        while let Some(finding) = results.next().await.transpose()? {
            if let Some(finding) = &finding
                && output == Output::Text
            {
                output::write(output, &finding.text());
            }
            let mut report = search.report.borrow_mut();
            report.tried += 1;
            report.findings.extend(finding);
        }
        Ok::<_, Failure>(())
    };
    let progress = async {
        loop {
            eprintln!("Tried {} of {} faults.", search.report.borrow().tried, faults.len());
            rt::sleep(PROGRESS_EVERY).await;
        }
    };
    rt::race(trying, progress).await?;
    Ok(search.report.into_inner())
}

impl Search<'_> {
    async fn trial(&self, fault: Option<&Fault>) -> Result<Trial, Failure> {
        self.trial_with(Patience { quiet: self.quiet, watches_for_late_writes: false }, fault).await
    }

    async fn trial_with(
        &self,
        patience: Patience,
        fault: Option<&Fault>,
    ) -> Result<Trial, Failure> {
        let _turn = self.runs.acquire().await;
        Box::pin(Trial::run(
            self.flags,
            &self.preparation,
            &self.starts,
            patience,
            fault.map(|fault| (fault, &self.expectation)),
        ))
        .await
    }

    /// They begin in different seconds, or a text with a time would look constant.
    async fn plain_trials(&self, count: usize) -> Result<Vec<Trial>, Failure> {
        let later = |number| rt::sleep(STAGGER * number).then(|()| self.trial(None));
        try_join_all((0..).take(count).map(later)).await
    }

    /// Makes the runs without faults, and returns the faults for their requests.
    async fn learn(&mut self) -> Result<Vec<Fault>, Failure> {
        let patience = Patience { quiet: self.quiet, watches_for_late_writes: true };
        let others = rt::sleep(STAGGER).then(|()| self.plain_trials(REPEATS - 1));
        let (long, mut trials) = try_join(self.trial_with(patience, None), others).await?;
        if let Some(pause) = long.end.late_pause {
            self.quiet += pause;
            eprintln!(
                "The controller pauses for {} s, so each run waits {} s for its end.",
                pause.as_secs(),
                self.quiet.as_secs()
            );
            trials = self.plain_trials(REPEATS).await?;
        } else {
            trials.insert(0, long);
        }
        let rules = &self.flags.ignore;
        let expect = |trials: &[Trial]| {
            let states = Vec::from_iter(trials.iter().map(|trial| trial.end.state.clone()));
            Expectation::of(&states, rules)
        };
        // A race may have hit two of three runs.
        if !expect(&trials).unsteady.is_empty() {
            eprintln!("They end differently. Running {FURTHER_REPEATS} more times.");
            trials.extend(self.plain_trials(FURTHER_REPEATS).await?);
        }
        let mut has_controller_written = false;
        for trial in &trials {
            if let Some(failure) = &trial.end.failure {
                let dir = trial.keep(&self.flags.keep).await?;
                let log = shell::Command::new("rutter log --dir").path(&dir);
                return Err(Failure::new(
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
            return Err(Failure::new(
                "without faults, the controller wrote nothing that is compared",
                "let the command wait for the result, or raise --settle",
            ));
        }
        self.expectation = expect(&trials);

        if !self.becomes_quiet {
            eprintln!("The writes do not stop, so each run takes the whole time of --settle.");
        }
        for rule in rules {
            // It may still be meant for something that only a fault leaves behind.
            if !trials.iter().any(|trial| trial.end.state.is_covered_by(rule)) {
                eprintln!("--ignore {rule} matches nothing in the runs without faults.");
            }
        }
        let report = self.report.get_mut();
        report.ignored = rules.iter().map(ToString::to_string).collect();
        report.not_compared =
            announce("These differ in each run, and are not compared", &self.expectation.random);
        report.unsteady =
            announce("These differ in some runs, perhaps by a race", &self.expectation.unsteady);
        let activities = trials.iter().map(|trial| trial.proxy.state.lock().activity.clone());
        self.activities = activities.collect();
        Ok(fault::plan(&self.activities))
    }

    /// A run in which the fault has happened; `None` if its request does not come.
    async fn injected_trial(&self, fault: &Fault) -> Result<Option<Trial>, Failure> {
        // A request that only some runs have, such as a retry after a conflict, cannot be demanded.
        let is_expected = !self.flags.fault.is_empty()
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

    async fn try_fault(&self, fault: &Fault) -> Result<Option<FaultFinding>, Failure> {
        let Some(first) = self.injected_trial(fault).await? else { return Ok(None) };
        let uncompared = findings::uncompared_writes(&first).await?;
        self.report.borrow_mut().uncompared_writes.extend(uncompared);
        let mut symptoms = self.symptoms(&first).await?;
        if symptoms.is_empty() {
            return Ok(None);
        }

        let difference = symptoms[0].text.clone();
        eprintln!("{} has ended differently. Repeating it.", escape(&fault.to_string()));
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
            log: first.keep(&self.flags.keep).await?,
            repeat: findings::repeat_command(fault),
        }))
    }

    async fn symptoms(&self, trial: &Trial) -> Result<Vec<Symptom>, Failure> {
        let changes = findings::changes(trial).await?;
        let mut symptoms = Vec::from_iter(trial.end.failure.as_deref().map(Symptom::plain));
        if self.becomes_quiet && !trial.end.is_quiet {
            symptoms.push(Symptom::plain("the writes do not stop"));
        }
        if deleted_claims(&changes, &self.flags.ignore) > self.deleted_claims {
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

/// Prints the first places, and returns the texts of all.
fn announce(title: &str, places: &BTreeSet<Place>) -> Vec<String> {
    let texts: Vec<_> = places.iter().map(|(group, path)| format!("{group}  {path}")).collect();
    if !texts.is_empty() {
        eprintln!("{title} ({} in all):", texts.len());
    }
    for text in texts.iter().take(DIFFERENCES_MAX) {
        eprintln!("  {}", escape(text));
    }
    texts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_search_that_has_tried_all_and_found_nothing_succeeds() {
        let code = |unconfirmed: usize, left_out: usize, not_reached: usize| {
            let names = |count| vec!["lost:create:secrets:1".to_owned(); count];
            let report = SearchReport {
                tried: 3,
                unconfirmed: names(unconfirmed),
                left_out: names(left_out),
                not_reached: names(not_reached),
                ..SearchReport::default()
            };
            report.verdict().map_or_else(|failure| failure.code, |()| 0)
        };
        let codes = [code(0, 0, 0), code(0, 0, 1), code(0, 1, 1), code(1, 1, 1), code(0, 3, 3)];
        assert_eq!(codes, [0, 0, 6, 7, 1]);
    }
}
