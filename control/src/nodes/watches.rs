//! A changing set of watches that one task reads together. They deliver only events that are in
//! memory, because reading the objects again is cheaper than a replay of the log.
use consensus::{Member, Watch};
use futures::task::AtomicWaker;
use model::object::key::Key;
use model::revision::Revision;
use model::watch_event::WatchEvent;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use store::watch::{RevisionTooOld, WatchFilter};

#[derive(Default)]
pub(super) struct Watches {
    list: BTreeMap<WatchFilter, Watch>,
    signal: Arc<EventSignal>,
}

/// Records that a watch has events, so that the task's other wake-ups do not poll the watches.
#[derive(Default)]
struct EventSignal {
    is_set: AtomicBool,
    task: AtomicWaker,
}

impl Wake for EventSignal {
    fn wake(self: Arc<Self>) {
        self.is_set.store(true, Ordering::SeqCst);
        self.task.wake();
    }
}

pub(super) fn of_resource(resource: &str) -> WatchFilter {
    WatchFilter { resource: Some(resource.into()), ..WatchFilter::default() }
}

pub(super) fn of_key(key: &Key) -> WatchFilter {
    WatchFilter {
        resource: Some(key.resource.clone()),
        namespace: Some(key.namespace.clone()),
        name: Some(key.name.clone()),
        field: None,
    }
}

impl Watches {
    /// Watches exactly `filters`. The new ones deliver the events after `from`.
    pub(super) fn follow(
        &mut self,
        member: &Member,
        filters: BTreeSet<WatchFilter>,
        from: Revision,
    ) -> Result<(), RevisionTooOld> {
        self.list.retain(|filter, _| filters.contains(filter));
        for filter in filters {
            if !self.list.contains_key(&filter) {
                self.list.insert(filter.clone(), member.watch(filter, from)?);
                self.signal.is_set.store(true, Ordering::SeqCst);
            }
        }
        Ok(())
    }

    /// Waits for events, and returns all that there are. Cancelling loses none.
    pub(super) async fn next(&mut self) -> Result<Vec<Arc<WatchEvent>>, RevisionTooOld> {
        std::future::poll_fn(|task| {
            self.signal.task.register(task.waker());
            if !self.signal.is_set.swap(false, Ordering::SeqCst) {
                return Poll::Pending;
            }
            match self.take_events() {
                Ok(events) if events.is_empty() => Poll::Pending,
                taken => Poll::Ready(taken),
            }
        })
        .await
    }

    fn take_events(&mut self) -> Result<Vec<Arc<WatchEvent>>, RevisionTooOld> {
        let waker = Waker::from(self.signal.clone());
        let (mut context, mut events) = (Context::from_waker(&waker), Vec::new());
        for watch in self.list.values_mut() {
            while watch.in_memory() {
                let Poll::Ready(batch) = std::pin::pin!(watch.next()).poll(&mut context) else {
                    break;
                };
                events.extend(batch?.events);
            }
            if !watch.in_memory() {
                return Err(RevisionTooOld { oldest: watch.cursor() });
            }
        }
        Ok(events)
    }

    /// The revision up to which all events were returned.
    pub(super) fn through(&self) -> Revision {
        self.list.values().map(Watch::cursor).min().unwrap_or_default()
    }
}
