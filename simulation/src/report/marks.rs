//! The faults and violations of a run, with times on the log's clock, for the console's timeline.
use crate::evidence::log::LogEvidence;
use crate::evidence::violation::Violation;
use crate::invariants::describe;
use crate::run::Run;
use crate::scenario::Scenario;
use crate::world::clock::{Clock, Nanos};
use model::revision::Millis;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const MILLISECOND: Nanos = 1_000_000;

/// A fault or a violation. Times are RFC 3339.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Mark {
    #[serde(rename = "type")]
    mark_type: MarkType,
    /// The name of the fault or of the invariant.
    name: String,
    text: String,
    time: String,
    end_time: Option<String>,
    /// The revision at which a violation first held, if it has one.
    revision: Option<u64>,
}

impl Mark {
    /// Returns the revision of the earliest violation that has one. Revisions tell the order even
    /// if the log's clock was set back.
    #[must_use]
    pub fn first_violated_revision(marks: &[Self]) -> Option<u64> {
        marks.iter().filter_map(|mark| mark.revision).min()
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum MarkType {
    Fault,
    Violation,
}

/// A violation without a moment is drawn at the log's end, and its text says that it has none.
pub(crate) fn of_run(scenario: &Scenario, run: &Run) -> Vec<Mark> {
    let clock = LogClock::of(&run.evidence.members);
    let faults_began = run.evidence.faults_began();

    let mut marks = Vec::new();
    for step in &crate::faults::permanent::with_durations(&scenario.plan) {
        // A run may end before its faults begin.
        let begin = faults_began.map(|began| began + step.at * MILLISECOND);
        let Some(begin) = begin.filter(|begin| *begin <= run.time) else { continue };
        let end = run.time.min(begin + step.lasts * MILLISECOND);
        let time = clock.at(begin);
        marks.push(Mark {
            mark_type: MarkType::Fault,
            name: step.fault.name.to_owned(),
            text: format!("{step}: {}", step.description()),
            revision: None,
            time: Millis(time).rfc3339_micro(),
            // The log's time may have been set back meanwhile.
            end_time: Some(Millis(clock.at(end).max(time)).rfc3339_micro()),
        });
    }

    let end = clock.0.last().map_or_else(|| clock.at(run.time), |(_, time)| *time);
    for violation in &run.violations {
        let Violation { invariant, found, moment, .. } = violation;
        let time = moment.and_then(|moment| moment.nanos).map_or(end, |nanos| clock.at(nanos));
        marks.push(Mark {
            mark_type: MarkType::Violation,
            name: invariant.clone(),
            text: format!(
                "moment: {}; expected: {}; found: {found}",
                violation.describe_moment(),
                describe(invariant)
            ),
            revision: moment.and_then(|moment| moment.revision),
            time: Millis(time).rfc3339_micro(),
            end_time: None,
        });
    }
    marks
}

/// The virtual times at which entries were first applied, each with the log's time in milliseconds.
/// The two differ because the members' clocks are wrong, drift and jump.
struct LogClock(Vec<(Nanos, u64)>);

impl LogClock {
    fn of(evidence: &LogEvidence) -> Self {
        let records = evidence.logs.iter().flat_map(|log| &log.records);
        let entries: BTreeMap<_, _> =
            records.filter_map(|record| Some((record.index, record.entry.as_ref()?))).collect();
        let mut entries = entries.into_iter().peekable();

        let mut readings = Vec::new();
        let mut time = 0;
        for observed in &evidence.history.observed_states {
            let mut has_applied = false;
            while let Some((_, entry)) = entries.next_if(|(index, _)| *index <= observed.index) {
                time = if entry.sets_time { entry.time.0 } else { entry.time.0.max(time) };
                has_applied = true;
            }
            if has_applied {
                readings.push((observed.time, time));
            }
        }
        Self(readings)
    }

    /// The log's time at a virtual time. It keeps the order with the entries before and after.
    fn at(&self, now: Nanos) -> u64 {
        let (before, after) = self.0.split_at(self.0.partition_point(|(at, _)| *at <= now));
        match (before.last(), after.first()) {
            (Some(&(at, time)), next) => {
                let limit = next.map(|(_, next)| *next).filter(|next| *next >= time);
                (time + (now - at) / MILLISECOND).min(limit.unwrap_or(u64::MAX))
            }
            (None, Some(&(at, time))) => time.saturating_sub((at - now) / MILLISECOND),
            (None, None) => Clock::default().wall(now),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{LogClock, MILLISECOND};

    #[test]
    fn a_mark_follows_the_logs_clock_through_its_jumps() {
        let readings = [(100, 5_000), (200, 5_050), (300, 90_000), (400, 1_000)];
        let clock = LogClock(readings.map(|(at, time)| (at * MILLISECOND, time)).to_vec());
        for (now, expected) in
            [(40, 4_940), (120, 5_020), (190, 5_050), (250, 5_100), (350, 90_050), (450, 1_050)]
        {
            assert_eq!(clock.at(now * MILLISECOND), expected, "{now}");
        }
    }
}
