//! Finds out when a problem began and ended. It takes the newest changes out of the view, one after
//! the other, and lets the rules judge the earlier states.
use crate::describe::NOISE;
use crate::limits::{
    WHY_DENSE_STATES, WHY_EPISODE_BYTES_MAX, WHY_LASTING_STATE, WHY_REWOUND_CHANGES_MAX,
    WHY_SLOW_START, WHY_SURVIVED_RUN,
};
use crate::why::gather::diagnosis::Diagnosis;
use crate::why::gather::log_reader::{LogReader, WORKLOADS};
use crate::why::gather::notes::Omission;
use crate::why::gather::problem::Problem;
use crate::why::gather::rules::Check;
use api::typed::core_v1::Pod;
use api::typed::networking_v1::NetworkPolicy;
use model::object::key::Key;
use model::revision::{Millis, Revision};
use model::watch_event::{EventType, WatchEvent};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::history::query::{ChangeQuery, Scope};
use store::view::View;

/// The cluster between two changes that matter to a check. The view is exact for the namespaces
/// that the check reads.
#[derive(Clone)]
pub(crate) struct State {
    view: View,
    /// The change with which it began.
    pub(crate) revision: Revision,
    pub(crate) time: Millis,
    /// Its last revision, and its end.
    pub(crate) through: Revision,
    end: Millis,
}

/// The newest period with a problem.
#[derive(Clone)]
pub(crate) struct Period {
    pub(crate) first: State,
    /// A late state with the problem.
    pub(crate) last: State,
    /// The last healthy state before it, and the first one after it.
    pub(crate) before: Option<State>,
    pub(crate) after: Option<State>,
    /// The problem is older than the changes that were read.
    pub(crate) is_cut: bool,
    /// The episodes among those changes.
    pub(crate) count: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Health {
    Absent,
    Healthy,
    /// A start, a rollout or a deletion made its usual progress.
    Waiting,
    Failing(Problem),
}

struct Timeline<'t> {
    check: &'t Check,
    present: &'t Diagnosis<'t>,
    /// Newest first.
    states: Vec<State>,
    /// The change that replaced each version, by the version's revision.
    successors: BTreeMap<Revision, Arc<WatchEvent>>,
    /// The work at which this search ends.
    bytes_max: usize,
}

impl Period {
    /// A problem that no status shows, and that a change has begun.
    pub(crate) fn since(log: LogReader<'_>, revision: Revision, time: Millis) -> Self {
        let view = log.past.present.clone();
        let first = State { view, revision, time, through: log.revision, end: log.past.now };
        Self { last: first.clone(), first, before: None, after: None, is_cut: false, count: 1 }
    }
}

impl State {
    pub(crate) fn log<'s>(&'s self, present: LogReader<'s>) -> LogReader<'s> {
        LogReader { revision: self.through, ..present.on(&self.view, self.end) }
    }
}

/// `present` is the result of the check.
pub(crate) fn newest(check: &Check, present: &Diagnosis<'_>) -> Option<Period> {
    let timeline = Timeline::read(check, present);
    let states = &timeline.states;
    let samples = timeline.samples();
    let (start, last, problem) = samples.iter().enumerate().find_map(|(start, sample)| {
        let (index, Health::Failing(problem)) = *sample else { return None };
        Some((start, index, problem))
    })?;

    let is_same = |health| matches!(health, Health::Failing(other) if other.resembles(problem));
    let continues = |(_, health): &&(usize, Health)| *health == Health::Waiting || is_same(*health);
    let (own, older) =
        samples[start..].split_at(samples[start..].iter().take_while(continues).count());
    let mut first = own.iter().rfind(|(_, health)| is_same(*health))?.0;
    let mut before = older.iter().find(|(_, health)| *health == Health::Healthy).map(|it| it.0);
    let unsampled = first + 1..older.first().map_or(states.len(), |(index, _)| *index);
    for index in unsampled.take(8 * WHY_DENSE_STATES) {
        match timeline.health(index) {
            Health::Absent => break,
            Health::Healthy => {
                before = Some(index);
                break;
            }
            health if is_same(health) => first = index,
            _ => {}
        }
    }

    let after = (0..last).rev().find(|index| timeline.health(*index) == Health::Healthy);
    let periods = samples.split(|(_, health)| *health == Health::Healthy);
    let failed = periods.filter(|all| all.iter().any(|(_, health)| is_same(*health)));
    let state = |index: usize| states[index].clone();
    Some(Period {
        first: state(first),
        last: state(last),
        before: before.map(state),
        after: after.map(state),
        is_cut: first + 1 == states.len() || (before.is_none() && timeline.is_exhausted()),
        count: failed.count(),
    })
}

impl<'t> Timeline<'t> {
    fn read(check: &'t Check, present: &'t Diagnosis<'t>) -> Self {
        let log = present.log;
        let mut view = log.past.present.clone();
        let state_before = |view: &View, through, end| State {
            view: view.clone(),
            revision: through,
            time: end,
            through,
            end,
        };
        let bytes_max = log.spent() + WHY_EPISODE_BYTES_MAX;
        let mut timeline =
            Self { check, present, bytes_max, states: Vec::new(), successors: BTreeMap::new() };
        let mut state = state_before(&view, log.revision, log.past.now);
        for event in events(present) {
            view = store::state::substitute(&view, &event.object.key, event.before.clone());
            state.revision = event.revision;
            state.time = event.time;
            if matters(present, &event.object.key) {
                let earlier = state_before(&view, Revision(event.revision.0 - 1), event.time);
                timeline.states.push(std::mem::replace(&mut state, earlier));
            }
            timeline
                .successors
                .extend(event.before.as_ref().map(|old| (old.revision, event.clone())));
        }
        timeline.states.push(state);
        timeline
    }

    /// Judges the present, and the states that lasted. Of older ones it takes fewer.
    fn samples(&self) -> Vec<(usize, Health)> {
        let duration = |index: &usize| self.states[*index].end.since(self.states[*index].time);
        let lasting: Vec<_> =
            (1..self.states.len()).filter(|it| duration(it) >= WHY_LASTING_STATE).collect();
        let mut samples = vec![(0, self.health(0))];
        let mut rest = &lasting[..];
        while samples.last().is_some_and(|(_, health)| *health != Health::Absent) {
            let size = 1 + (lasting.len() - rest.len()) / WHY_DENSE_STATES;
            let group;
            (group, rest) = rest.split_at(size.min(rest.len()));
            let Some(index) = group.iter().copied().max_by_key(duration) else { break };
            samples.push((index, self.health(index)));
        }
        samples
    }

    fn is_exhausted(&self) -> bool {
        self.present.log.is_exhausted() || self.present.log.spent() > self.bytes_max
    }

    fn health(&self, index: usize) -> Health {
        let state = &self.states[index];
        let log = state.log(self.present.log);
        if index == 0 {
            return self.present.problem.map_or(Health::Healthy, Health::Failing);
        }
        if self.is_exhausted() {
            log.omit(Omission::OlderStates);
            return Health::Absent;
        }
        let Some(found) = self.check.diagnose(log) else { return Health::Absent };
        let Some(problem) = found.problem else { return Health::Healthy };
        let (true, Some(awaited)) = (found.is_waiting, found.path.last()) else {
            return Health::Failing(problem);
        };

        // Only the later history shows whether the wait was in vain.
        let is_stuck = match self.successors.get(&awaited.revision) {
            None => self.present.problem.is_some() && self.present.path.last() == Some(awaited),
            Some(next) => {
                let is_deleted =
                    next.event_type == EventType::Deleted || next.object.facet.deleting.is_some();
                let was_given_up = is_deleted && problem != Problem::Deletion;
                next.time.since(state.time)
                    >= if was_given_up { WHY_SURVIVED_RUN } else { WHY_SLOW_START }
            }
        };
        if is_stuck { Health::Failing(problem) } else { Health::Waiting }
    }
}

/// The newest changes around the related objects, newest first and without a gap.
fn events(present: &Diagnosis<'_>) -> Vec<Arc<WatchEvent>> {
    let log = present.log;
    let scope = |key: &Key| match &*key.namespace {
        "" => Scope::object(key),
        namespace => Scope::namespace(namespace),
    };
    let readable = present.related.keys().filter(|key| log.could_read_in(&Scope::object(key)));
    let scopes: BTreeSet<_> = readable.map(scope).collect();
    let mut after = Revision(0);
    let mut events = Vec::new();
    for scope in scopes {
        let all = ChangeQuery::newest(scope, WHY_REWOUND_CHANGES_MAX);
        let (changes, rest) =
            log.search(ChangeQuery { after, without_resources: NOISE, ..all }, &|_| true);
        after = after.max(rest.unwrap_or_default());
        events.extend(changes.into_iter().map(|change| change.event));
    }
    events.retain(|event| event.revision > after);
    events.sort_by_key(|event| Reverse(event.revision));
    events
}

/// Whether a change of this object may change the result of the check.
fn matters(present: &Diagnosis<'_>, key: &Key) -> bool {
    let runs = |key: &&Key| WORKLOADS.contains(&&*key.resource) || &*key.resource == Pod::RESOURCE;
    let mut workloads = present.related.keys().filter(runs);
    // A Service that selects nothing may have selected any pod.
    let is_own = present.problem == Some(Problem::Routing)
        || workloads.any(|owner| key.name.starts_with(&*owner.name));
    present.related.contains_key(key)
        || &*key.resource == NetworkPolicy::RESOURCE
        || (runs(&key) && is_own)
}
