//! Follows the output of containers for the facts about it. No fact has any text of the output.
use crate::limits::{FACT_OUTPUT_REREAD, FACT_PREDECESSORS_MAX};
use crate::pod::spec::Metadata;
use crate::streams::log_text::stamped_lines;
use api::facts::{FactKind, FactReading, FactRecord};
use api::typed::apps_v1::ReplicaSet;
use api::typed::batch_v1::Job;
use model::revision::Millis;
use std::collections::BTreeMap;
use std::path::PathBuf;
use symptoms::output::OutputTrends;
use symptoms::trend::{Rise, Trend};

pub(super) const KINDS: [FactKind; 3] =
    [FactKind::OutputFails, FactKind::OutputFailsFromStart, FactKind::RequestsRefused];

/// The output of one run of a container.
#[derive(Debug)]
pub(crate) struct FollowedOutput {
    pub(crate) container: String,
    pub(crate) file: PathBuf,
    /// The bytes of the file that were read or skipped.
    pub(crate) offset: u64,
    trends: OutputTrends,
    /// The kinds of which an earlier agent may have left a fact.
    unadopted: Vec<FactKind>,
    /// When a run of an earlier agent became ready, until its first sample.
    inherited: Option<Millis>,
}

/// The trends of the last run of each workload's containers, with the time of its last sample.
#[derive(Debug, Default)]
pub(crate) struct Predecessors(BTreeMap<String, (Millis, OutputTrends)>);

impl FollowedOutput {
    /// Begins a run that has become ready under this agent.
    pub(crate) fn new(container: &str, file: PathBuf, trends: OutputTrends) -> Self {
        let container = container.into();
        Self { container, file, offset: 0, trends, unadopted: Vec::new(), inherited: None }
    }

    /// Begins a run that an earlier agent has followed.
    pub(crate) fn midway(container: &str, file: PathBuf, ready: Millis) -> Self {
        let new = Self::new(container, file, OutputTrends::new(ready));
        Self { unadopted: KINDS.into(), inherited: Some(ready), ..new }
    }

    /// Counts the new bytes of the file, which now has this length.
    pub(crate) fn add(&mut self, length: u64, bytes: &[u8], now: Millis) {
        self.offset = length;
        let lines = stamped_lines(bytes);
        let records = symptoms::records::read(lines.lines());
        // The end of the file gives a run its past back, so a failure that began while no agent ran
        // is a rise too. Only a young run with its whole file is judged from its start.
        if let Some(ready) = self.inherited.take()
            && (now.since(ready) > FACT_OUTPUT_REREAD || length > bytes.len() as u64)
        {
            let first = records.iter().find_map(|record| record.time).unwrap_or(now);
            let from = first.max(ready).max(now - FACT_OUTPUT_REREAD);
            self.trends = OutputTrends::midway(from.min(now));
        }
        self.trends.add(&records, now);
    }

    fn trend(&mut self, kind: FactKind) -> &mut Trend {
        match kind {
            FactKind::OutputFails => &mut self.trends.failures,
            FactKind::OutputFailsFromStart => &mut self.trends.failures_from_start,
            _ => &mut self.trends.refusals,
        }
    }
}

impl Predecessors {
    /// The trends with which a run of this container begins.
    pub(crate) fn trends_for(
        &self,
        pod: &Metadata,
        container: &str,
        ready: Millis,
    ) -> OutputTrends {
        let known = self.0.get(&lineage(pod, container));
        known.map_or_else(|| OutputTrends::new(ready), |(_, trends)| trends.successor(ready))
    }

    pub(crate) fn remember(&mut self, pod: &Metadata, output: &FollowedOutput, now: Millis) {
        self.0.insert(lineage(pod, &output.container), (now, output.trends.clone()));
        if self.0.len() > FACT_PREDECESSORS_MAX
            && let Some(oldest) = self.0.iter().min_by_key(|(_, (time, _))| *time)
        {
            self.0.remove(&oldest.0.clone());
        }
    }
}

/// What the runs that replace each other have in common. The ReplicaSets of a Deployment, and the
/// Jobs of a CronJob, differ only in the end of their names.
fn lineage(pod: &Metadata, container: &str) -> String {
    let workload = match pod.owner_references.first() {
        Some(owner) if matches!(&*owner.kind, ReplicaSet::KIND | Job::KIND) => {
            owner.name.rsplit_once('-').map_or(&*owner.name, |(parent, _)| parent)
        }
        Some(owner) => &owner.name,
        None => &pod.name,
    };
    format!("{}/{workload}/{container}", pod.namespace)
}

/// Returns the pod's reading. A fact that holds follows the container that it names, and any
/// container can begin a new one.
pub(super) fn read(
    kind: FactKind,
    outputs: &mut [FollowedOutput],
    record: Option<&FactRecord>,
) -> FactReading {
    let holding = record.filter(|record| record.holds);
    for output in outputs {
        let is_unadopted = output.unadopted.extract_if(.., |own| *own == kind).count() > 0;
        if let Some(record) = holding {
            if record.container.as_ref() != Some(&output.container) {
                continue;
            }
            if is_unadopted {
                output.trend(kind).resume(record.since);
            }
        }
        if let Some(rise) = output.trend(kind).rise() {
            let predicate = format!("{} in container {}", describe(kind, rise), output.container);
            let container = Some(output.container.clone());
            return FactReading::HighSince { container, predicate, onset: rise.onset };
        }
    }
    FactReading::Low
}

fn describe(kind: FactKind, rise: Rise) -> String {
    let shares = format!("from {}% to {}%", rise.usual.percent(), rise.first.percent());
    match kind {
        FactKind::OutputFails if rise.usual.percent() >= rise.first.percent() => {
            "began to print far more errors".into()
        }
        FactKind::OutputFails => format!("had its errors rise {shares} of the output"),
        FactKind::OutputFailsFromStart => "has printed mostly errors since its start".into(),
        _ => format!("had its statuses 4xx rise {shares} of the requests"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::FactConditions;
    use serde_json::Value;

    /// Prints a line each second, takes a sample every five, and returns the number of reports.
    fn run(
        (facts, output): (&mut FactConditions, &mut FollowedOutput),
        seconds: std::ops::Range<u64>,
        line: impl Fn(u64) -> &'static str,
    ) -> usize {
        let reports = seconds.step_by(5).filter(|first| {
            let stamp = |second| Millis(second * 1_000).rfc3339();
            let lines =
                (*first..first + 5).map(|at| format!("{} stdout F {}\n", stamp(at), line(at)));
            let now = Millis((first + 5) * 1_000);
            output.add(0, String::from_iter(lines).as_bytes(), now);
            facts.observe_outputs(std::slice::from_mut(output), now)
        });
        reports.count()
    }

    #[test]
    fn a_rise_is_one_fact_with_its_onset_and_without_text_also_across_a_restart_of_the_agent() {
        let usual = |second: u64| if second.is_multiple_of(20) { "ERROR usual" } else { "paid" };
        let mut facts = FactConditions::default();
        let mut output = FollowedOutput::new("web", "0.log".into(), OutputTrends::new(Millis(0)));
        assert_eq!(run((&mut facts, &mut output), 0..610, usual), 0);
        assert_eq!(run((&mut facts, &mut output), 610..900, |_| "ERROR hunter2"), 1);
        let mut status = Value::Null;
        facts.add_to(&mut status);
        let record = FactRecord::of_conditions(&status["conditions"]).next().expect("a fact");
        assert_eq!((record.kind, record.since), (FactKind::OutputFails, Millis(610_000)));
        assert!(!status.to_string().contains("hunter2"));

        let mut facts = FactConditions::default();
        facts.adopt(&status["conditions"]);
        let mut output = FollowedOutput::midway("web", "0.log".into(), Millis(0));
        assert_eq!(run((&mut facts, &mut output), 900..1_200, |_| "ERROR hunter2"), 0);
        assert_eq!(run((&mut facts, &mut output), 1_200..1_500, usual), 1);
    }

    #[test]
    fn details_neither_hide_a_rise_nor_make_one() {
        let chatty = |second: u64, last| if second.is_multiple_of(9) { last } else { "DEBUG step" };
        let mixed = |number: u64| if number.is_multiple_of(2) { "ERROR usual" } else { "paid" };
        let mut facts = FactConditions::default();
        let mut output = FollowedOutput::new("web", "0.log".into(), OutputTrends::new(Millis(0)));
        assert_eq!(run((&mut facts, &mut output), 0..600, |at| chatty(at, mixed(at / 9))), 0);
        assert_eq!(run((&mut facts, &mut output), 600..900, mixed), 0);

        let mut output = FollowedOutput::new("web", "0.log".into(), OutputTrends::new(Millis(0)));
        assert_eq!(run((&mut facts, &mut output), 0..600, |at| chatty(at, "paid")), 0);
        assert_eq!(run((&mut facts, &mut output), 600..700, |at| chatty(at, "ERROR new")), 1);
    }

    #[test]
    fn a_failure_that_began_while_no_agent_ran_has_its_onset() {
        let line = |second: u64| {
            let text = if second < 880 { "paid" } else { "ERROR no basket" };
            format!("{} stdout F {text}\n", Millis(second * 1_000).rfc3339())
        };
        let file = String::from_iter((0..900).map(line));
        let mut output = FollowedOutput::midway("web", "0.log".into(), Millis(0));
        output.add(file.len() as u64, file.as_bytes(), Millis(900_000));
        let reading = read(FactKind::OutputFails, std::slice::from_mut(&mut output), None);
        std::assert_matches!(reading, FactReading::HighSince { onset: Millis(880_000), .. });
    }
}
