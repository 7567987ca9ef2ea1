//! Records the marks of rare states that a run reaches, and decides its rare branches. See
//! `model::marks` for the side of the production code.
use crate::world::World;
use crate::world::clock::Nanos;
use crate::world::random::RandomStream;
use crate::world::trace::Node;
use model::marks::{ALL_MARKS, Mark, Observer};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

const MILLISECOND: Nanos = 1_000_000;
/// A run keeps the moments of so many visits of each mark. It only counts the later ones.
const VISITS_KEPT: u64 = 64;

/// Returns all marks of the production code, in the order of their files and names.
#[must_use]
pub fn all() -> Vec<&'static Mark> {
    let mut marks: Vec<&Mark> = ALL_MARKS.iter().collect();
    marks.sort_by_key(|mark| (mark.file, mark.name));
    marks
}

/// Returns the names of the rare branches.
pub(crate) fn branch_names() -> Vec<&'static str> {
    all().into_iter().filter(|mark| mark.is_branch).map(|mark| mark.name).collect()
}

/// Returns the file of a test that must reach this mark, if `tested-marks.txt` names one.
fn test_of(name: &str) -> Option<&'static str> {
    let mut lines = include_str!("../../tested-marks.txt").lines();
    lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))
}

/// How often some runs have reached a mark.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MarkCount {
    /// The number of runs that have reached it.
    pub runs: u64,
    /// The number of visits in all these runs.
    pub times: u64,
}

/// The counts of all marks of this program by their names, also of those that no run has reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MarkCounts(BTreeMap<String, MarkCount>);

impl Default for MarkCounts {
    fn default() -> Self {
        Self(ALL_MARKS.iter().map(|mark| (mark.name.to_owned(), MarkCount::default())).collect())
    }
}

impl MarkCounts {
    /// Returns the count of the mark with this name.
    #[must_use]
    pub fn get(&self, name: &str) -> MarkCount {
        self.0.get(name).copied().unwrap_or_default()
    }

    /// Adds the counts of other runs, except those of marks that this program no longer has.
    pub(crate) fn add(&mut self, other: &Self) {
        for (name, count) in &mut self.0 {
            count.runs += other.get(name).runs;
            count.times += other.get(name).times;
        }
    }

    /// Says in one line how many marks were reached.
    #[must_use]
    pub fn summary(&self) -> String {
        let reached = self.0.values().filter(|count| count.runs > 0).count();
        format!("{reached} of {} marks reached", self.0.len())
    }

    /// Lists the reached marks from the most frequent to the rarest, and then the others, each
    /// with the test that reaches it instead, if there is one.
    #[must_use]
    pub fn table(&self) -> String {
        let (mut reached, never): (Vec<&Mark>, Vec<&Mark>) =
            all().into_iter().partition(|mark| self.get(mark.name).runs > 0);
        reached.sort_by_key(|mark| std::cmp::Reverse(self.get(mark.name).runs));

        let mut lines = vec![format!("{:>7} {:>9}  MARK", "RUNS", "TIMES")];
        for Mark { name, file, .. } in reached {
            let MarkCount { runs, times } = self.get(name);
            lines.push(format!("{runs:>7} {times:>9}  {name} ({file})"));
        }
        for Mark { name, file, .. } in never {
            let tested = test_of(name).map(|test| format!(", but tested in {test}"));
            let tested = tested.unwrap_or_default();
            lines.push(format!("{:>17}  {name} ({file}){tested}", "never reached"));
        }
        lines.join("\n")
    }
}

/// One moment at which a run has reached a mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Visit {
    pub name: &'static str,
    /// Virtual milliseconds since the beginning of the fault phase, rounded up.
    pub millis: u64,
    /// The process that has reached the mark.
    pub process: Node,
}

/// The marks that one run has reached.
#[derive(Clone, Debug, Default)]
pub struct ReachedMarks {
    pub counts: MarkCounts,
    /// The first visits of each mark after the cluster has formed, in the order of time.
    pub visits: Vec<Visit>,
}

/// The observer of a run's thread. Its clones share one record.
#[derive(Clone)]
pub(crate) struct MarkRecorder {
    world: World,
    state: Arc<Mutex<RecorderState>>,
}

struct RecorderState {
    reached: ReachedMarks,
    /// The virtual times of the fault phase, once it has begun.
    fault_phase: Option<std::ops::Range<Nanos>>,
    /// The chance of each rare branch of the scenario, in thousandths.
    chances: BTreeMap<String, u64>,
    random: RandomStream,
}

impl MarkRecorder {
    /// Begins to observe this thread. `chances` has the rare branches to take, in thousandths.
    pub(crate) fn start(world: &World, chances: BTreeMap<String, u64>) -> Self {
        let state = RecorderState {
            reached: ReachedMarks::default(),
            fault_phase: None,
            chances,
            random: world.stream("rare branches"),
        };
        let recorder = Self { world: world.clone(), state: Arc::new(Mutex::new(state)) };
        model::marks::set_observer(Some(std::rc::Rc::new(recorder.clone())));
        recorder
    }

    /// Takes rare branches for the next `millis`. Like faults, they must end before the cluster is
    /// required to converge.
    pub(crate) fn begin_fault_phase(&self, millis: u64) {
        let now = self.world.time();
        self.state.lock().fault_phase = Some(now..now + millis * MILLISECOND);
    }

    /// Runs production code for a check, without counting its marks.
    pub(crate) fn unobserved<T>(&self, check: impl FnOnce() -> T) -> T {
        model::marks::set_observer(None);
        let result = check();
        model::marks::set_observer(Some(std::rc::Rc::new(self.clone())));
        result
    }

    /// Stops observing. The invariants run production code too, and its marks must not count.
    pub(crate) fn finish(self) -> ReachedMarks {
        model::marks::set_observer(None);
        std::mem::take(&mut self.state.lock().reached)
    }
}

impl Observer for MarkRecorder {
    fn reached(&self, mark: &'static Mark) {
        // Outside a task, only the harness looks into the members.
        let Some(process) = self.world.current() else { return };
        let now = self.world.time();
        let state = &mut *self.state.lock();
        let count = state.reached.counts.0.get_mut(mark.name).expect("each mark is listed");
        *count = MarkCount { runs: 1, times: count.times + 1 };
        if let Some(phase) = &state.fault_phase
            && count.times <= VISITS_KEPT
        {
            let millis = (now - phase.start).div_ceil(MILLISECOND);
            state.reached.visits.push(Visit { name: mark.name, millis, process });
        }
    }

    fn takes_branch(&self, mark: &'static Mark) -> bool {
        let state = &mut *self.state.lock();
        let Some(chance) = state.chances.get(mark.name) else { return false };
        state.fault_phase.as_ref().is_some_and(|phase| phase.contains(&self.world.time()))
            && state.random.chance(*chance)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_names_the_test_of_a_mark_that_was_never_reached() {
        let table = MarkCounts::default().table();
        let row = table.lines().find(|row| row.contains(" entry-batch-full ")).expect("a row");
        assert!(row.ends_with(", but tested in consensus/tests/quorum.rs"), "{row}");
        assert_eq!(test_of("entry-batch"), None);
    }

    #[test]
    fn no_two_marks_have_one_name() {
        let mut names: Vec<&str> = all().iter().map(|mark| mark.name).collect();
        names.sort_unstable();
        assert!(names.len() > 100, "the linker has collected only {names:?}");
        assert_eq!(names.windows(2).find(|pair| pair[0] == pair[1]), None);
    }
}
