//! A changing set of watches that one task reads together. They deliver only events that are in
//! memory, because reading the objects again is cheaper than a replay of the log.
use consensus::{Member, Watch};
use futures::task::AtomicWaker;
use model::object::key::Key;
use model::revision::Revision;
use model::watch_event::WatchEvent;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use store::watch::{RevisionTooOld, WatchFilter};

#[derive(Default)]
pub(super) struct Watches {
    list: BTreeMap<Arc<WatchFilter>, Watch>,
    woken: Arc<WokenWatches>,
}

/// The watches that may have events. A node has dozens, and an event concerns one.
#[derive(Default)]
struct WokenWatches {
    filters: Mutex<BTreeSet<Arc<WatchFilter>>>,
    task: AtomicWaker,
}

impl WokenWatches {
    fn filters(&self) -> MutexGuard<'_, BTreeSet<Arc<WatchFilter>>> {
        self.filters.lock()
    }
}

struct WatchWaker(Arc<WatchFilter>, Arc<WokenWatches>);

impl Wake for WatchWaker {
    fn wake(self: Arc<Self>) {
        self.1.filters().insert(self.0.clone());
        self.1.task.wake();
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
        self.list.retain(|filter, _| filters.contains(&**filter));
        for filter in filters {
            if !self.list.contains_key(&filter) {
                let watch = member.watch(filter, from)?;
                self.woken.filters().insert(watch.filter().clone());
                self.list.insert(watch.filter().clone(), watch);
            }
        }
        Ok(())
    }

    /// Waits for events, and returns all that there are. Cancelling loses none.
    pub(super) async fn next(&mut self) -> Result<Vec<Arc<WatchEvent>>, RevisionTooOld> {
        std::future::poll_fn(|task| {
            self.woken.task.register(task.waker());
            match self.take_events() {
                Ok(events) if events.is_empty() => Poll::Pending,
                taken => Poll::Ready(taken),
            }
        })
        .await
    }

    /// Polls only the watches that were woken. Each gets its own waker, which marks it again.
    fn take_events(&mut self) -> Result<Vec<Arc<WatchEvent>>, RevisionTooOld> {
        let woken = std::mem::take(&mut *self.woken.filters());
        let mut events = Vec::new();
        for filter in woken {
            let Some(watch) = self.list.get_mut(&filter) else { continue };
            let waker = Waker::from(Arc::new(WatchWaker(filter, self.woken.clone())));
            let mut context = Context::from_waker(&waker);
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
