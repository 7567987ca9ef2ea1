//! Delivers events to watchers. Watchers with the same filter share a topic, which is a ring of the
//! matching events. An event costs time only for matching topics. A slow watcher is only a cursor
//! and never blocks the writer.
//!
//! The writer puts each event into one ring of all recent events, and into the ring of each
//! matching topic. A new topic fills its ring from the shared one. A watcher whose events have left
//! the memory gets `RevisionTooOld`, and its caller continues from the log.
//!
//! What must stay true:
//! - A ring has every matching event after its revision `after`, in order.
//! - `newest` grows only after the events are in their rings, and a watcher reads it before its
//!   ring. So a watcher never passes an event that it has not received. `tests/loom_watch.rs`
//!   checks this.
//! - The registry is locked before a topic, and watchers are woken without any lock.
use crate::limits::{RING_BYTES_MAX, RING_EVENTS_MAX, TOPICS_SWEPT, WATCH_BATCH_BYTES};
use crate::sync::{AtomicU64, Mutex, MutexGuard};
use model::injected_bugs::{Bug, injected};
use model::object::Object;
use model::revision::Revision;
use model::watch_event::WatchEvent;
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::task::{Context, Poll, Waker};

/// Selects events by resource, namespace, name or field value. The field may match before or after
/// the change.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct WatchFilter {
    /// The resource to watch. `None` selects all resources, as the controllers do.
    pub resource: Option<Arc<str>>,
    /// The namespace to watch. `None` selects all namespaces, and cluster-scoped objects.
    pub namespace: Option<Arc<str>>,
    /// The name to watch. `None` selects all names.
    pub name: Option<Arc<str>>,
    /// Facet field and value, e.g. (`spec.nodeName`, `n1`).
    pub field: Option<(Arc<str>, Arc<str>)>,
}

impl WatchFilter {
    /// Whether the event satisfies every part of the filter that is set.
    #[must_use]
    pub fn matches(&self, event: &WatchEvent) -> bool {
        let key = &event.object.key;
        let is = |want: &Option<Arc<str>>, have: &Arc<str>| {
            want.as_ref().is_none_or(|want| want == have)
        };
        is(&self.resource, &key.resource)
            && is(&self.namespace, &key.namespace)
            && is(&self.name, &key.name)
            && self.field.as_ref().is_none_or(|(path, value)| {
                let has = |object: &Object| object.facet.field(path) == Some(&**value);
                has(&event.object) || event.before.as_deref().is_some_and(has)
            })
    }
}

/// The watcher's cursor is older than the events in memory. The caller must read from the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RevisionTooOld {
    /// The oldest revision after which events can be given from memory.
    pub oldest: Revision,
}

/// Publishes events and creates watchers. Clones share the same hub.
#[derive(Clone, Debug, Default)]
pub struct Hub {
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    registry: Mutex<Registry>,
    /// All events up to this revision are in the rings of their topics.
    newest: AtomicU64,
}

/// All recent events and all topics. Watchers lock it only when they are created or dropped.
#[derive(Debug)]
struct Registry {
    recent: Ring,
    /// Events kept in `recent`.
    events_max: usize,
    topics: BTreeMap<WatchFilter, Arc<Topic>>,
    /// The shapes of the filters in use, with their numbers of topics. Only these shapes are looked
    /// up for an event.
    shapes: BTreeMap<FilterShape, usize>,
    /// The number of watchers that were ever created, which gives each one its id.
    watchers: u64,
    /// The topic after which the next sweep begins.
    swept: Option<WatchFilter>,
}

impl Default for Registry {
    fn default() -> Self {
        Self {
            recent: Ring::default(),
            events_max: RING_EVENTS_MAX,
            topics: BTreeMap::new(),
            shapes: BTreeMap::new(),
            watchers: 0,
            swept: None,
        }
    }
}

/// The parts that a filter sets: resource, namespace, name, and the path of its field.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct FilterShape(bool, bool, bool, Option<Arc<str>>);

/// The watchers with the same filter.
#[derive(Debug)]
struct Topic {
    filter: Arc<WatchFilter>,
    state: Mutex<TopicState>,
}

#[derive(Debug, Default)]
struct TopicState {
    ring: Ring,
    watchers: usize,
    /// The wakers of waiting watchers, by watcher id.
    waiting: BTreeMap<u64, Waker>,
}

#[derive(Debug, Default)]
struct Ring {
    /// The revision after which the ring lacks no event.
    after: Revision,
    events: VecDeque<Arc<WatchEvent>>,
    /// Bytes of the events' new objects. Replaced objects were counted with an earlier event.
    bytes: usize,
}

impl Ring {
    fn from(after: Revision) -> Self {
        Self { after, ..Self::default() }
    }

    fn push(&mut self, event: Arc<WatchEvent>) {
        self.bytes += event.object.bytes.len();
        self.events.push_back(event);
    }

    fn push_before(&mut self, event: Arc<WatchEvent>) {
        self.bytes += event.object.bytes.len();
        self.events.push_front(event);
    }

    fn after(&self, revision: Revision) -> impl DoubleEndedIterator<Item = &Arc<WatchEvent>> {
        // A watcher that keeps up lacks at most the newest event, and needs no search.
        let lacking = self.events.iter().rev().take(2).position(|event| event.revision <= revision);
        let search = || self.events.partition_point(|event| event.revision <= revision);
        self.events.range(lacking.map_or_else(search, |lacking| self.events.len() - lacking)..)
    }

    /// Drops the oldest event as long as `must_drop` says so.
    fn drop_while(&mut self, mut must_drop: impl FnMut(&Self) -> bool) {
        while must_drop(self) {
            let Some(event) = self.events.pop_front() else { return };
            self.bytes -= event.object.bytes.len();
            if !injected(Bug::WatchGapSkipped) {
                self.after = event.revision;
            }
        }
    }

    fn drop_up_to(&mut self, revision: Revision) {
        self.drop_while(|ring| ring.events.front().is_some_and(|event| event.revision <= revision));
    }
}

/// A cursor into a topic.
#[derive(Debug)]
pub struct Watcher {
    shared: Arc<Shared>,
    topic: Arc<Topic>,
    id: u64,
    cursor: Revision,
}

/// Events for a watcher, and the revision that it has reached.
#[derive(Clone, Debug)]
pub struct Batch {
    /// The matching events, in the order of their revisions.
    pub events: Vec<Arc<WatchEvent>>,
    /// All matching events up to this revision were delivered.
    pub through: Revision,
}

impl Hub {
    /// Starts at `revision`: nothing before it is in memory.
    #[must_use]
    pub fn starting_at(revision: Revision) -> Self {
        let hub = Self::default();
        hub.skip_to(revision);
        hub
    }

    /// Keeps `events_max` events in memory.
    #[must_use]
    pub fn keeping(events_max: usize) -> Self {
        let hub = Self::default();
        lock(&hub.shared.registry).events_max = events_max;
        hub
    }

    /// Adds events to their topics, and wakes the watchers of those topics. The one writer calls it
    /// after it has published the view of `through`, so that a woken watcher finds the change
    /// there.
    pub fn publish(&self, events: &[Arc<WatchEvent>], through: Revision) {
        let mut registry = lock(&self.shared.registry);
        let events_max = registry.events_max;
        let mut woken = Vec::new();
        for event in events {
            let previous = registry.recent.events.back().map(|previous| previous.revision);
            assert!(previous < Some(event.revision), "events are published in revision order");
            assert!(event.revision <= through, "a view is published before its events");

            registry.recent.push(event.clone());
            registry.recent.drop_while(|ring| {
                ring.events.len() > events_max
                    || (ring.bytes > RING_BYTES_MAX && ring.events.len() > 1)
            });
            for topic in registry.topics_of(event) {
                let mut state = lock(&topic.state);
                state.ring.push(event.clone());
                state.ring.drop_up_to(registry.recent.after);
                if injected(Bug::WatchesNotWoken) {
                    woken.extend(state.waiting.pop_first().map(|(_, waker)| waker));
                    continue;
                }
                woken.extend(std::mem::take(&mut state.waiting).into_values());
            }
        }
        registry.sweep();
        self.shared.newest.store(through.0, Ordering::Release);
        drop(registry);
        for waker in woken {
            waker.wake();
        }
    }

    /// Jumps to `revision` without events, after a snapshot was installed. Watchers before it get
    /// `RevisionTooOld`.
    pub fn skip_to(&self, revision: Revision) {
        let mut registry = lock(&self.shared.registry);
        model::mark!("snapshot-interrupted-watches", if !registry.topics.is_empty());
        registry.recent = Ring::from(revision);
        let mut woken = Vec::new();
        for topic in registry.topics.values() {
            let mut state = lock(&topic.state);
            state.ring = Ring::from(revision);
            woken.extend(std::mem::take(&mut state.waiting).into_values());
        }
        self.shared.newest.store(revision.0, Ordering::Release);
        drop(registry);
        for waker in woken {
            waker.wake();
        }
    }

    /// Returns the last events up to `through` that are in memory, at most `max`, oldest first.
    #[must_use]
    pub fn last_events(&self, through: Revision, max: usize) -> Vec<Arc<WatchEvent>> {
        let events = &lock(&self.shared.registry).recent.events;
        let end = events.partition_point(|event| event.revision <= through);
        events.range(end.saturating_sub(max)..end).cloned().collect()
    }

    /// Creates a watcher for the events after `from`.
    ///
    /// # Errors
    /// If `from` is older than the events in memory. The caller must read from the log.
    pub fn watch(&self, filter: WatchFilter, from: Revision) -> Result<Watcher, RevisionTooOld> {
        let mut registry = lock(&self.shared.registry);
        if from < registry.recent.after {
            model::mark!("watch-starts-before-recent-events");
            return Err(RevisionTooOld { oldest: registry.recent.after });
        }
        registry.watchers += 1;
        let id = registry.watchers;
        let newest = Revision(self.shared.newest.load(Ordering::Acquire));
        let topic = registry.topic(&filter, from.min(newest));
        drop(registry);
        Ok(Watcher { shared: self.shared.clone(), topic, id, cursor: from })
    }
}

impl Registry {
    /// Adds a watcher to the topic of `filter`, and makes sure that the topic has every event after
    /// `from`.
    fn topic(&mut self, filter: &WatchFilter, from: Revision) -> Arc<Topic> {
        let topic = self.topics.get(filter).cloned().unwrap_or_else(|| {
            *self.shapes.entry(FilterShape::of(filter)).or_insert(0) += 1;
            let newest =
                self.recent.events.back().map_or(self.recent.after, |event| event.revision);
            let ring = Ring::from(newest.max(from));
            let state = Mutex::new(TopicState { ring, ..TopicState::default() });
            let topic = Arc::new(Topic { filter: filter.clone().into(), state });
            self.topics.insert(filter.clone(), topic.clone());
            topic
        });
        let mut state = lock(&topic.state);
        state.watchers += 1;
        if from < state.ring.after {
            // The topic's missing events are still in the ring of all recent events.
            let end = state.ring.after;
            let lacking = self.recent.after(from).take_while(|event| event.revision <= end);
            let lacking: Vec<_> = lacking.filter(|event| filter.matches(event)).cloned().collect();
            if !injected(Bug::WatchStartsLate) {
                for event in lacking.into_iter().rev() {
                    state.ring.push_before(event);
                }
            }
            state.ring.after = from;
        }
        drop(state);
        topic
    }

    /// Returns each topic that matches `event` once.
    ///
    /// It does not test each filter. For each shape in use, it builds the filter that the event
    /// would match, and looks that up. So thousands of watches for the pods of one node each cost
    /// one lookup, or two if the event changes the field.
    fn topics_of(&self, event: &WatchEvent) -> Vec<Arc<Topic>> {
        let mut found: Vec<Arc<Topic>> = Vec::new();
        let key = &event.object.key;
        for FilterShape(resource, namespace, name, path) in self.shapes.keys() {
            let mut filter = WatchFilter {
                resource: resource.then(|| key.resource.clone()),
                namespace: namespace.then(|| key.namespace.clone()),
                name: name.then(|| key.name.clone()),
                field: None,
            };
            let Some(path) = path else {
                found.extend(self.topics.get(&filter).cloned());
                continue;
            };
            let after = event.object.facet.field(path);
            let before = event.before.as_deref().and_then(|before| before.facet.field(path));
            for value in after.into_iter().chain(before.filter(|before| after != Some(before))) {
                filter.field = Some((path.clone(), value.into()));
                found.extend(self.topics.get(&filter).cloned());
            }
        }
        found
    }

    /// Removes expired events from a few topics, so that a quiet topic does not keep them for ever.
    fn sweep(&mut self) {
        let after = self.recent.after;
        let from = match self.swept.take() {
            Some(swept) => std::ops::Bound::Excluded(swept),
            None => std::ops::Bound::Unbounded,
        };
        for (filter, topic) in
            self.topics.range((from, std::ops::Bound::Unbounded)).take(TOPICS_SWEPT)
        {
            lock(&topic.state).ring.drop_up_to(after);
            self.swept = Some(filter.clone());
        }
    }
}

impl FilterShape {
    fn of(filter: &WatchFilter) -> Self {
        let path = filter.field.as_ref().map(|(path, _)| path.clone());
        Self(filter.resource.is_some(), filter.namespace.is_some(), filter.name.is_some(), path)
    }
}

impl Watcher {
    /// Polls for the next matching events: at most `max`, and about `WATCH_BATCH_BYTES`. A batch
    /// always has at least one event, whatever these limits say.
    ///
    /// # Errors
    /// `RevisionTooOld` if the events after the cursor are no longer in memory.
    pub fn poll(
        &mut self,
        context: &mut Context<'_>,
        max: usize,
    ) -> Poll<Result<Batch, RevisionTooOld>> {
        // Read this before the ring. Then every event up to `newest` is either in the ring or does
        // not match.
        let newest = Revision(self.shared.newest.load(Ordering::Acquire));
        let mut state = lock(&self.topic.state);
        if self.cursor < state.ring.after {
            model::mark!("watcher-fell-behind-recent-events");
            return Poll::Ready(Err(RevisionTooOld { oldest: state.ring.after }));
        }

        // Only the bytes before an event count, so even a very large event is delivered.
        let mut bytes = 0;
        let fits = |event: &&Arc<WatchEvent>| {
            let had = bytes;
            bytes += event.object.bytes.len();
            had < WATCH_BATCH_BYTES
        };
        let events: Vec<_> =
            state.ring.after(self.cursor).take(max.max(1)).take_while(fits).cloned().collect();

        // This feature reads `newest` too late on purpose, to show that loom's model finds the bug.
        let newest = if cfg!(feature = "weakened") {
            drop(state);
            let later = Revision(self.shared.newest.load(Ordering::Acquire));
            state = lock(&self.topic.state);
            later
        } else {
            newest
        };

        // If the batch reaches the end of the ring, the cursor also passes the later revisions that
        // did not match. So a watch of a quiet resource still advances.
        let last = events.last().map_or(self.cursor, |event| event.revision);
        let has_all = state.ring.events.back().is_none_or(|event| event.revision <= last);
        let through = if has_all { last.max(newest) } else { last };
        self.cursor = self.cursor.max(through);
        if events.is_empty() {
            // The topic is locked, so every event that was not seen above will wake this watcher.
            state.waiting.insert(self.id, context.waker().clone());
            return Poll::Pending;
        }
        if injected(Bug::WatchEventRepeated) && events.len() > 1 {
            self.cursor = events[events.len() - 2].revision;
        }

        // No other watcher needs the delivered events, so they are dropped now. With thousands of
        // topics, the sweep would keep their objects in memory for many seconds.
        if state.watchers == 1 {
            state.ring.drop_up_to(self.cursor);
        }
        Poll::Ready(Ok(Batch { events, through }))
    }

    /// Returns the filter, which the watchers of a topic share.
    #[must_use]
    pub fn filter(&self) -> &Arc<WatchFilter> {
        &self.topic.filter
    }

    /// Returns the revision up to which all matching events were delivered.
    #[must_use]
    pub fn cursor(&self) -> Revision {
        let newest = Revision(self.shared.newest.load(Ordering::Acquire));
        let state = lock(&self.topic.state);
        let nothing_waits =
            self.cursor >= state.ring.after && state.ring.after(self.cursor).next().is_none();
        if nothing_waits { self.cursor.max(newest) } else { self.cursor }
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        let mut registry = lock(&self.shared.registry);
        let mut state = lock(&self.topic.state);
        let waker = state.waiting.remove(&self.id);
        state.watchers -= 1;
        if state.watchers == 0 {
            registry.topics.remove(&*self.topic.filter);
            let shape = FilterShape::of(&self.topic.filter);
            if let Some(count) = registry.shapes.get_mut(&shape) {
                *count -= 1;
                if *count == 0 {
                    registry.shapes.remove(&shape);
                }
            }
        }
        drop(state);
        drop(registry);
        // Dropping a waker can run arbitrary code, so no lock may be held.
        drop(waker);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests;
