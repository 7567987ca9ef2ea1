//! What a check returns when its invariant does not hold, and where in the run that began.
//!
//! A check names the [`Onset`] in the unit that it has at hand. The `Timeline` converts between
//! these units. It is built only after a check has failed, so a passing run does not pay for it.
use super::log::LogEvidence;
use crate::world::clock::Nanos;
use model::revision::Revision;
use serde::{Deserialize, Serialize};

/// Where a counterexample first held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Onset {
    Revision(Revision),
    /// The index of an entry of the log.
    Index(u64),
    Time(Nanos),
}

/// The error of a check. No text converts into it, so a check cannot forget the onset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counterexample {
    pub onset: Onset,
    pub text: String,
}

/// Gives the text of an error its onset.
pub(crate) trait WithOnset: Sized {
    /// The error first held at `onset`.
    fn at(self, onset: Onset) -> Result<(), Counterexample>;

    /// The error first held when this revision was written.
    fn at_revision(self, revision: Revision) -> Result<(), Counterexample> {
        self.at(Onset::Revision(revision))
    }

    /// The error first held when the entry with this index was applied.
    fn at_index(self, index: u64) -> Result<(), Counterexample> {
        self.at(Onset::Index(index))
    }

    /// The error first held at this virtual time.
    fn at_time(self, time: Nanos) -> Result<(), Counterexample> {
        self.at(Onset::Time(time))
    }
}

impl WithOnset for Result<(), String> {
    fn at(self, onset: Onset) -> Result<(), Counterexample> {
        self.map_err(|text| Counterexample { onset, text })
    }
}

/// A point of a run, on its clock and in its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moment {
    /// The virtual time, or the clients' time in a run of real processes. `None` for a revision
    /// that nobody has observed.
    pub nanos: Option<Nanos>,
    /// `None`, like `index`, for a time before the first state of the judged log. After a recovery,
    /// that log begins with the recovered state.
    pub revision: Option<u64>,
    /// The newest entry that any member had applied.
    pub index: Option<u64>,
}

impl Moment {
    /// A key that sorts earlier moments first. A revision that nobody has observed comes last.
    pub(crate) fn order(&self) -> impl Ord + use<> {
        (self.nanos.unwrap_or(Nanos::MAX), self.index, self.revision)
    }
}

/// Returns the counterexample that held first, for a check that does not find them in the order of
/// time. Of several at one moment, it returns the first.
pub(crate) fn earliest(
    evidence: &LogEvidence,
    results: impl IntoIterator<Item = Result<(), Counterexample>>,
) -> Result<(), Counterexample> {
    let timeline = std::cell::LazyCell::new(|| Timeline::of(evidence));
    let all = results.into_iter().filter_map(Result::err);
    all.min_by_key(|found| timeline.resolve(found.onset).order()).map_or(Ok(()), Err)
}

/// Relates the times, the indexes and the revisions of one run.
pub(crate) struct Timeline {
    /// The index of each entry with the revision after it. Both ascend.
    revisions: Vec<(u64, u64)>,
    /// Each time at which a higher index than before was observed, with that index.
    progress: Vec<(Nanos, u64)>,
}

impl Timeline {
    /// The log must have been folded.
    pub(crate) fn of(evidence: &LogEvidence) -> Self {
        let views = evidence.reference.views.iter();
        let revisions = views.map(|(index, view)| (*index, view.revision().0)).collect();
        let mut timeline = Self { revisions, progress: Vec::new() };

        let states = evidence.history.observed_states.iter();
        let mut sightings: Vec<_> = states.map(|state| (state.time, state.index)).collect();
        for returned in &evidence.returned_revisions {
            sightings.extend(timeline.index_of(returned.value).map(|index| (returned.time, index)));
        }
        sightings.sort_unstable();
        for (time, index) in sightings {
            if timeline.progress.last().is_none_or(|(_, newest)| index > *newest) {
                timeline.progress.push((time, index));
            }
        }
        timeline
    }

    /// Completes an onset. An entry has the time at which it was first observed, and a time has the
    /// newest entry that had been observed by then.
    pub(crate) fn resolve(&self, onset: Onset) -> Moment {
        match onset {
            Onset::Revision(revision) => {
                let index = self.index_of(revision);
                // The objects of a backup or a recovery enter the run together, in its first state.
                let first = self.revisions.first().map_or(0, |(_, first)| *first);
                let nanos = index.and_then(|index| self.time_of(index));
                Moment { nanos, revision: Some(revision.0.max(first)), index }
            }
            Onset::Index(index) => Moment {
                nanos: self.time_of(index),
                revision: value_at(&self.revisions, index),
                index: Some(index),
            },
            Onset::Time(time) => {
                let index = value_at(&self.progress, time);
                let revision = index.and_then(|index| value_at(&self.revisions, index));
                Moment { nanos: Some(time), revision, index }
            }
        }
    }

    /// Returns when the entry was first observed.
    pub(crate) fn time_of(&self, index: u64) -> Option<Nanos> {
        first_reaching(&self.progress, index)
    }

    fn index_of(&self, revision: Revision) -> Option<u64> {
        first_reaching(&self.revisions, revision.0)
    }
}

/// Returns the value of the last pair whose key is at most `key`.
fn value_at(ascending: &[(u64, u64)], key: u64) -> Option<u64> {
    let count = ascending.partition_point(|(other, _)| *other <= key);
    ascending[..count].last().map(|(_, value)| *value)
}

/// Returns the key of the first pair whose value is at least `value`.
fn first_reaching(ascending: &[(u64, u64)], value: u64) -> Option<u64> {
    let position = ascending.partition_point(|(_, other)| *other < value);
    ascending.get(position).map(|(key, _)| *key)
}

/// For the tests of the invariants: each method asserts the onset, and returns the text.
#[cfg(test)]
impl Counterexample {
    #[track_caller]
    pub(crate) fn text_at_revision(self, revision: u64) -> String {
        self.text_at(Onset::Revision(Revision(revision)))
    }

    #[track_caller]
    pub(crate) fn text_at_index(self, index: u64) -> String {
        self.text_at(Onset::Index(index))
    }

    #[track_caller]
    pub(crate) fn text_at_time(self, time: Nanos) -> String {
        self.text_at(Onset::Time(time))
    }

    #[track_caller]
    fn text_at(self, onset: Onset) -> String {
        assert_eq!(self.onset, onset, "{}", self.text);
        self.text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::LogBuilder;
    use crate::world::clock::Timed;
    use serde_json::json;

    #[test]
    fn each_kind_of_onset_is_resolved_after_a_recovery() {
        // The recovered state has revision 100. Entry 11 is blank, and nobody has observed 14.
        let timeline = Timeline {
            revisions: vec![(10, 100), (12, 103), (13, 104), (14, 105)],
            progress: vec![(50, 10), (60, 11), (70, 13)],
        };
        for (onset, nanos, revision, index) in [
            (Onset::Revision(Revision(102)), Some(70), Some(102), Some(12)),
            (Onset::Revision(Revision(7)), Some(50), Some(100), Some(10)),
            (Onset::Revision(Revision(105)), None, Some(105), Some(14)),
            (Onset::Index(11), Some(60), Some(100), Some(11)),
            (Onset::Time(69), Some(69), Some(100), Some(11)),
            (Onset::Time(70), Some(70), Some(104), Some(13)),
            (Onset::Time(49), Some(49), None, None),
        ] {
            assert_eq!(timeline.resolve(onset), Moment { nanos, revision, index }, "{onset:?}");
        }
    }

    #[test]
    fn the_responses_of_real_processes_order_a_revision_and_a_time() {
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "a"}});
        let mut evidence = LogBuilder::default().put("a", "namespaces", namespace).build().members;
        evidence.returned_revisions =
            [30, 20].map(|time| Timed { time, value: Revision(1) }).into();
        let write = || Err("write".to_owned()).at_revision(Revision(1));
        let read = |time| Err("read".to_owned()).at_time(time);
        assert_eq!(earliest(&evidence, [Ok(()), write(), read(19)]), read(19));
        assert_eq!(earliest(&evidence, [read(21), write()]), write());
    }
}
