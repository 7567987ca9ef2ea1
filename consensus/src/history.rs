//! Reads the past: views at an old revision or time, and watches that start before the events in
//! memory. It reads the log on blocking threads, and only up to the applied index, because later
//! entries may still be truncated.
//!
//! A watch must deliver each matching event once and in order, from whichever source. So it has one
//! cursor, and keeps it when it changes between the events in memory and those from the log.
pub(crate) mod entries;
pub(crate) mod fetch;
pub(crate) mod indexing;
pub(crate) mod maintenance;

use crate::limits::{REPLAY_BATCH_EVENTS, REPLAY_STATE_BYTES_MAX, WATCH_BATCH_EVENTS_MAX};
use crate::read_index::Unavailable;
use crate::state::MemberState;
use model::revision::Revision;
use model::watch_event::WatchEvent;
use rt::IgnoreError as _;
use std::cmp::Ordering;
use std::sync::Arc;
use store::history::History;
use store::history::query::{Point, Scope};
use store::log::error::LogError;
use store::log_replay::{HistoryError, LogReplay};
use store::replay::{Line, Lines};
use store::view::View;
use store::watch::{Batch, RevisionTooOld, WatchFilter, Watcher};
use tokio::sync::oneshot;

fn unreadable(error: impl std::fmt::Display) -> Unavailable {
    Unavailable(format!("the past cannot be read: {error}"))
}

/// Runs `read` on a blocking thread. Returns `None` if the requested history is no longer retained,
/// or is damaged.
async fn read<T: Send + 'static>(
    history: &History,
    read: impl FnOnce(&History) -> Result<T, HistoryError> + Send + 'static,
) -> Result<Option<T>, Unavailable> {
    let history = history.clone();
    match rt::blocking("history", move || read(&history)).await {
        Ok(Ok(found)) => Ok(Some(found)),
        // Retention may delete a segment during the read.
        Ok(Err(
            HistoryError::NotRetained { .. } | HistoryError::Log(LogError::NotRetained { .. }),
        )) => Ok(None),
        // The store has logged and recorded damaged bytes, and maintenance replaces them.
        Ok(Err(HistoryError::Log(error))) if error.damaged() => Ok(None),
        Ok(Err(error)) => Err(unreadable(error)),
        Err(_) => Err(unreadable("the task that reads the log was stopped")),
    }
}

/// Like `read`, for work that replays the log from an older state. It waits for a permit, and holds
/// the permit until the work ends, even if the caller cancels.
async fn rebuild<T: Send + 'static>(
    shared: &MemberState,
    history: &History,
    fold: impl FnOnce(&History) -> Result<T, HistoryError> + Send + 'static,
) -> Result<Option<T>, Unavailable> {
    // The semaphore is never closed.
    let permit = shared.rebuilding.clone().acquire_owned().await.ok();
    let work = move |history: &History| {
        let done = fold(history);
        drop(permit);
        done
    };
    read(history, work).await
}

/// Calls `read` with the history on a blocking thread, once a permit for a rebuild is free.
pub(crate) async fn read_history<T: Send + 'static>(
    shared: &MemberState,
    read: impl FnOnce(&History) -> T + Send + 'static,
) -> Result<T, Unavailable> {
    let missing = || unreadable("this member keeps no history");
    let history = shared.history().ok_or_else(missing)?;
    rebuild(shared, history, move |history| Ok(read(history))).await?.ok_or_else(missing)
}

/// Returns the view at `point`, or `None` if that is in the future or cannot be read any more. The
/// present needs neither the log nor a permit.
pub(crate) async fn scoped_view(
    shared: &MemberState,
    point: Point,
    scopes: Vec<Scope>,
) -> Result<Option<Arc<View>>, Unavailable> {
    let now = shared.published.view();
    let order = match point {
        Point::Revision(revision) => revision.cmp(&now.revision()),
        Point::Index(index) => index.cmp(&now.index()),
        // Only a jump lowers the time, so no ordinary entry can change the view of an earlier time.
        Point::Time(time) => time.cmp(&now.time()).min(Ordering::Equal),
    };
    if order.is_ge() {
        return Ok(order.is_eq().then_some(now));
    }
    let Some(history) = shared.history() else { return Ok(None) };
    let found =
        rebuild(shared, history, move |history| history.scoped_view(point, &scopes)).await?;
    Ok(found.flatten().map(Arc::new))
}

/// Returns the first revision whose view and later events can be read.
pub(crate) fn oldest(shared: &MemberState) -> Revision {
    shared.history().map_or_else(|| shared.published.view().revision(), History::oldest)
}

/// Returns at most `most` entries, from the one that created revision `span.0` to the one that
/// created `span.1`. With `after`, starts after that log index instead.
pub(crate) async fn lines(
    shared: &MemberState,
    span: (Revision, Revision),
    after: Option<u64>,
    most: usize,
) -> Result<Option<Vec<Line>>, Unavailable> {
    let Some(history) = shared.history() else { return Ok(Some(Vec::new())) };
    rebuild(shared, history, move |history| {
        let mut lines = Vec::new();
        for line in Lines::new(history.replay_before(span.0)?).skipping_damage()? {
            let line = line?;
            let made = |of: fn((Revision, Revision)) -> Revision| line.revisions.map(of);
            if made(|(first, _)| first).is_some_and(|first| first > span.1) || lines.len() >= most {
                break;
            }
            let begun = match after {
                Some(after) => line.index > after,
                // An entry that created no revision is listed together with its predecessor.
                None => {
                    !lines.is_empty()
                        || span.0 <= Revision(1)
                        || made(|(_, last)| last) >= Some(span.0)
                }
            };
            if begun {
                lines.push(line);
            }
        }
        Ok(lines)
    })
    .await
}

/// The next events of a replay, which reach up to the revision `through`.
struct Replayed {
    events: Vec<Arc<WatchEvent>>,
    through: Revision,
    /// The replay that yields the next events, or `None` if these came from the index.
    replay: Option<Box<LogReplay>>,
}

impl Replayed {
    fn next(mut replay: Box<LogReplay>) -> Result<Self, HistoryError> {
        let (events, through) = replay.events(REPLAY_BATCH_EVENTS)?;
        Ok(Self { events, through, replay: Some(replay) })
    }
}

/// Reads the events after `cursor` in a task, so that the work goes on while nobody polls the
/// watch. Dropping the receiver cancels the task. The channel closes without a value if the events
/// cannot be read.
fn start_replay(
    shared: Arc<MemberState>,
    filter: Arc<WatchFilter>,
    cursor: Revision,
    replay: Option<Box<LogReplay>>,
) -> oneshot::Receiver<Replayed> {
    let (mut sender, receiver) = oneshot::channel();
    let work = Box::pin(next_events(shared, filter, cursor, replay));
    rt::spawn("watch replay", async move {
        let cancelled = async {
            sender.closed().await;
            None
        };
        let Some(found) = rt::race(cancelled, async { Some(work.await) }).await else { return };
        match found {
            Ok(Some(replayed)) => sender.send(replayed).ignore_error("the watch may have ended"),
            Ok(None) => {}
            Err(error) => {
                tracing::warn!(
                    %error,
                    "reading the log for a watch failed; the watch ends and its client must list \
                     again"
                );
            }
        }
    });
    receiver
}

/// Reads one batch of the events after `cursor`. Returns `None` if they are no longer available.
///
/// It continues `replay` if there is one, and otherwise starts a replay. If a replay would hold a
/// second copy of a large state, the events come from the history index instead. While that index
/// is being built, such a watch ends with 410 Expired.
async fn next_events(
    shared: Arc<MemberState>,
    filter: Arc<WatchFilter>,
    cursor: Revision,
    replay: Option<Box<LogReplay>>,
) -> Result<Option<Replayed>, Unavailable> {
    let Some(history) = shared.history() else { return Ok(None) };
    let (Some(mut replay), Ok(())) = (replay, check_replay(&shared, cursor)) else {
        let member = shared.clone();
        return rebuild(&shared, history, move |history| {
            // The state may have left the memory while this task waited for its permit.
            let Err(RevisionTooOld { oldest }) = check_replay(&member, cursor) else {
                return Replayed::next(history.replay_after(cursor)?.into());
            };
            let WatchFilter { resource, namespace, name, .. } = (*filter).clone();
            let batch = history.indexed_events(&Scope { resource, namespace, name }, cursor);
            let Batch { events, through } = batch.ok_or(HistoryError::NotRetained { oldest })?;
            Ok(Replayed { events, through, replay: None })
        })
        .await;
    };

    // This replay has its state already, so it needs no permit for a rebuild.
    replay.extend(history.applied());
    read(history, move |_| Replayed::next(replay)).await
}

/// Refuses a replay that would hold a second copy of a large state.
fn check_replay(shared: &MemberState, cursor: Revision) -> Result<(), RevisionTooOld> {
    if shared.sizes.total_bytes() <= REPLAY_STATE_BYTES_MAX {
        return Ok(());
    }
    match shared.history().map(History::oldest_in_memory) {
        Some(oldest) if cursor < oldest => Err(RevisionTooOld { oldest }),
        _ => Ok(()),
    }
}

/// A watch on one member.
pub struct Watch {
    shared: Arc<MemberState>,
    filter: Arc<WatchFilter>,
    source: EventSource,
}

enum EventSource {
    /// Events come from memory.
    Live(Watcher),
    /// Events come from the log, and all up to this revision were delivered. The first read creates
    /// the replay.
    Past(Revision, Option<Box<LogReplay>>),
    /// A task reads the events after this revision from the log.
    Replaying(Revision, oneshot::Receiver<Replayed>),
}

impl Watch {
    pub(crate) fn new(
        shared: Arc<MemberState>,
        filter: WatchFilter,
        from: Revision,
    ) -> Result<Self, RevisionTooOld> {
        // The client may know objects that a recovery has lost.
        let floor = shared.published.view().cluster().floor;
        if from <= floor && floor > Revision(0) {
            return Err(RevisionTooOld { oldest: floor.next() });
        }
        let (filter, source) = match shared.hub.watch(filter.clone(), from) {
            Ok(watcher) => (watcher.filter().clone(), EventSource::Live(watcher)),
            Err(_) if shared.history().is_some() => (filter.into(), EventSource::Past(from, None)),
            Err(behind) => return Err(behind),
        };
        Ok(Self { shared, filter, source })
    }

    /// Waits for the next events, which arrive in order and without gaps. Cancelling the future
    /// loses neither events nor progress.
    ///
    /// # Errors
    /// `RevisionTooOld` if retention has passed the cursor, if the log cannot be read, or if a
    /// large state would have to be rebuilt.
    pub async fn next(&mut self) -> Result<Batch, RevisionTooOld> {
        // All progress is kept in `self.source` and not in this future, which makes it safe to
        // cancel.
        loop {
            match &mut self.source {
                // The usual case. A watch that has fallen behind the events in memory continues
                // from the log, so that its client need not list again. The replay is `None` until
                // the first read creates it.
                EventSource::Live(watcher) => {
                    let next = std::future::poll_fn(|context| {
                        watcher.poll(context, WATCH_BATCH_EVENTS_MAX)
                    })
                    .await;
                    match next {
                        Ok(batch) => return Ok(batch),
                        Err(behind) if self.shared.history().is_none() => return Err(behind),
                        Err(_) => self.source = EventSource::Past(watcher.cursor(), None),
                    }
                }
                // Before each batch from the log, try to return to the events in memory.
                EventSource::Past(cursor, replay) => {
                    self.source = match self.shared.hub.watch((*self.filter).clone(), *cursor) {
                        Ok(watcher) => EventSource::Live(watcher),
                        Err(_) => {
                            // In a large state, a watch of all resources ends here, because its
                            // caller reads the newest view faster than all changes from the index.
                            if self.filter.resource.is_none() {
                                check_replay(&self.shared, *cursor)?;
                            }
                            let filter = self.filter.clone();
                            let replayed =
                                start_replay(self.shared.clone(), filter, *cursor, replay.take());
                            EventSource::Replaying(*cursor, replayed)
                        }
                    };
                }
                // A batch from the log is not filtered yet. The cursor advances even if no event of
                // it matches.
                EventSource::Replaying(cursor, replayed) => {
                    let Ok(Replayed { mut events, through, replay }) = replayed.await else {
                        self.source = EventSource::Past(*cursor, None);
                        return Err(RevisionTooOld { oldest: oldest(&self.shared) });
                    };
                    let through = through.max(*cursor);
                    self.source = EventSource::Past(through, replay);
                    events.retain(|event| self.filter.matches(event));
                    if !events.is_empty() {
                        return Ok(Batch { events, through });
                    }
                }
            }
        }
    }

    /// Returns the filter, which the watches of one topic share.
    #[must_use]
    pub fn filter(&self) -> &Arc<WatchFilter> {
        &self.filter
    }

    /// Whether the next events are in memory. Otherwise `next` replays the log, which can take
    /// seconds.
    #[must_use]
    pub fn in_memory(&self) -> bool {
        matches!(self.source, EventSource::Live(_))
    }

    /// Returns the revision up to which all matching events were delivered. A bookmark may carry
    /// it.
    #[must_use]
    pub fn cursor(&self) -> Revision {
        match &self.source {
            EventSource::Live(watcher) => watcher.cursor(),
            EventSource::Past(cursor, _) | EventSource::Replaying(cursor, _) => *cursor,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::REBUILDS_MAX;
    use crate::member::standalone::StandaloneMember;
    use futures::FutureExt as _;
    use model::command::{Change, Condition, Write};
    use serde_json::json;

    fn member_with_two_objects() -> Arc<MemberState> {
        let standalone = StandaloneMember::default();
        let shared = MemberState::standalone(standalone.history());
        for name in ["a", "b"] {
            let object = json!({
                "apiVersion": "v1", "kind": "ConfigMap",
                "metadata": {"name": name, "namespace": "n"},
            });
            let body = model::object::Body::new(&object, Default::default()).expect("a body");
            let key = model::object::key::Key::new("configmaps", "n", name);
            let writes =
                vec![Write { key, condition: Condition::Absent, change: Change::Put(body) }];
            standalone
                .submit(&shared, store::testing::command(rt::unique(), writes))
                .expect("it is written");
        }
        Arc::new(shared)
    }

    #[tokio::test]
    async fn a_watch_that_reads_the_log_makes_progress_although_each_call_is_cancelled() {
        let shared = member_with_two_objects();
        shared.hub.skip_to(Revision(2));
        let mut watch = Watch::new(shared.clone(), WatchFilter::default(), Revision(0))
            .expect("the log is kept");
        let places = u32::try_from(REBUILDS_MAX).expect("few");
        for _ in 0..100 {
            // No replay can start during a call.
            let others = shared.rebuilding.acquire_many(places).await.expect("never closed");
            if let Some(batch) = watch.next().now_or_never() {
                assert_eq!(batch.expect("the log is read").events.len(), 2);
                return;
            }
            drop(others);
            rt::sleep(std::time::Duration::from_millis(10)).await;
        }
        panic!("the watch delivered nothing");
    }

    #[tokio::test]
    async fn a_watch_does_not_rebuild_a_large_state() {
        let shared = member_with_two_objects();
        shared.hub.skip_to(Revision(2));
        shared.history().expect("the log is kept").forget();
        let first = async || {
            let watch = Watch::new(shared.clone(), WatchFilter::default(), Revision(0));
            watch.expect("the log is kept").next().await.map(|batch| batch.events)
        };
        let events = first().await.expect("a small state is rebuilt");

        // The creation of an object is counted each time that it is noted.
        while shared.sizes.total_bytes() <= REPLAY_STATE_BYTES_MAX {
            shared.sizes.note(&events);
        }
        assert_eq!(first().await.err(), Some(RevisionTooOld { oldest: Revision(2) }));

        let filter = WatchFilter { resource: Some("configmaps".into()), ..WatchFilter::default() };
        let mut watch = Watch::new(shared.clone(), filter, Revision(1)).expect("the log is kept");
        let batch = watch.next().await.expect("the index answers");
        assert_eq!((batch.events.len(), &batch.events[0].object), (1, &events[1].object));
    }

    #[tokio::test]
    async fn concurrent_rebuilds_of_past_views_are_limited() {
        let shared = member_with_two_objects();
        let places = u32::try_from(REBUILDS_MAX).expect("few");
        let others =
            shared.rebuilding.clone().acquire_many_owned(places).await.expect("never closed");
        let mut past = Box::pin(scoped_view(&shared, Point::Revision(Revision(1)), Vec::new()));
        assert!(past.as_mut().now_or_never().is_none(), "all permits are taken");
        drop(others);
        let found = past.await.expect("the log is read").expect("it is kept");
        assert_eq!(found.revision(), Revision(1));
    }
}
