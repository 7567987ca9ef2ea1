//! The shared feed: the Services, EndpointSlices and routes that all nodes need. One task encodes
//! each step of changes once, and every session sends the same bytes. It also runs without
//! sessions, so that the member knows which objects were deleted while a node was with another.
//!
//! A *step* holds the changes since the previous one, as differences. So a node must get all steps
//! in their order. Only the last steps are kept, and a node that is further behind, or comes from
//! another member, gets the changed objects whole. A stalled node therefore holds bounded memory.
//!
//! A changed object is a splice of its previous text, with a checksum. If that does not fit the
//! node's copy, the node asks for all objects.
#[cfg(test)]
mod tests;

use super::sessions::SessionTable;
use super::watches::Watches;
use crate::limits::{
    CATCH_UP_EXACT_MAX, ROUND_PER_SESSION, ROUND_PER_SESSION_MIN, ROUND_USUAL_MAX,
    SHARED_BYTES_KEPT, SHARED_IDLE_PAUSE, SHARED_PAUSE_MIN, SHARED_STEPS_KEPT,
    SHARED_STEPS_PER_ROUND, SNAPSHOT_REUSE_RATIO,
};
use bytes::Bytes;
use consensus::Member;
use feed::newest_services::NewestServices;
use feed::shared::{SharedChange, SharedObjects};
use messages::pack;
use model::revision::Revision;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use store::view::View;
use store::watch::WatchFilter;
use tokio::sync::Notify;

#[derive(Default)]
pub(super) struct SharedFeed {
    /// The objects. They are locked while frames are encoded, so that sessions which need the same
    /// frames wait for them.
    state: tokio::sync::Mutex<SharedState>,
    /// The last steps, which change only while `state` is locked. A session that keeps up needs
    /// nothing else: behind a lock that is held across a yield, thousands of them would wait for
    /// seconds.
    recent: Mutex<RecentSteps>,
    newest_services: Mutex<NewestServices>,
    /// Signals each change of the newest position.
    advanced: Notify,
    /// Signals each step.
    stepped: Notify,
}

/// What a node has of the shared feed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct SharedPosition {
    /// The number of the last step.
    step: u64,
    /// The node has all changes up to this revision.
    pub(super) through: Revision,
}

/// From where a node continues.
#[derive(Clone, Copy, Debug)]
pub(super) enum SharedStart {
    Nothing,
    /// A revision of an earlier session, perhaps with another member.
    Revision(Revision),
    Position(SharedPosition),
}

#[derive(Default)]
struct RecentSteps {
    position: SharedPosition,
    /// The frames of the last steps; the last has the number `position.step`.
    steps: VecDeque<Vec<Bytes>>,
    bytes: usize,
}

#[derive(Default)]
struct SharedState {
    objects: SharedObjects,
    /// All objects, as of an earlier step.
    snapshot: Option<(u64, Vec<Bytes>)>,
    /// The objects that changed last, by their number. They are valid until the next change.
    catch_ups: BTreeMap<usize, Vec<Bytes>>,
}

/// The time in which each of `sessions` sends the shared feed once.
pub(super) fn round(sessions: usize) -> Duration {
    let sessions = u32::try_from(sessions).unwrap_or(u32::MAX);
    (ROUND_PER_SESSION * sessions).min(ROUND_USUAL_MAX).max(ROUND_PER_SESSION_MIN * sessions)
}

impl SharedFeed {
    /// Follows the log for ever.
    pub(super) async fn publish(&self, member: &Member, table: &SessionTable) {
        loop {
            let view = member.view();
            let mut watches = Watches::default();
            let all = BTreeSet::from([WatchFilter::default()]);
            let watched = watches.follow(member, all, view.revision());
            self.advance(table.count(), view.revision(), |objects| objects.reset(&view)).await;
            drop(view);

            // If the watch falls behind, the outer loop begins again with the newest view.
            while watched.is_ok()
                && let Ok(events) = watches.next().await
            {
                let through = events.last().map_or(Revision(0), |event| event.revision);
                self.advance(table.count(), through, |objects| objects.apply(&events)).await;
                drop(events);
                rt::sleep(match table.count() {
                    0 => SHARED_IDLE_PAUSE,
                    sessions => (round(sessions) / SHARED_STEPS_PER_ROUND).max(SHARED_PAUSE_MIN),
                })
                .await;
            }
            rt::sleep(SHARED_PAUSE_MIN).await;
        }
    }

    /// Applies `change` to the objects, and publishes its differences as one step. Without
    /// sessions, the step is only counted and not encoded.
    async fn advance(
        &self,
        sessions: usize,
        through: Revision,
        change: impl FnOnce(&mut SharedObjects) -> Vec<SharedChange>,
    ) {
        let mut state = self.state.lock().await;
        let step = self.head().step;
        let changes = change(&mut state.objects);
        let mut frames = Some(Vec::new());
        if !changes.is_empty() {
            state.catch_ups.clear();
            frames = if sessions == 0 {
                state.snapshot = None;
                None
            } else {
                Some(encode(changes, |(old, new)| new.message_after(old.as_deref())).await)
            };
        }
        self.recent().advance(frames, through);

        self.advanced.notify_waiters();
        if self.head().step != step {
            self.stepped.notify_waiters();
        }
    }

    fn recent(&self) -> MutexGuard<'_, RecentSteps> {
        self.recent.lock()
    }

    fn head(&self) -> SharedPosition {
        self.recent().position
    }

    /// The same position, with the newest revision for which it holds.
    pub(super) fn refresh(&self, position: SharedPosition) -> SharedPosition {
        let head = self.head();
        if head.step == position.step { head } else { position }
    }

    /// The revision that a node needs before it gets new pods of `namespaces`.
    pub(super) fn needed_by(&self, view: &View, namespaces: &BTreeSet<Arc<str>>) -> Revision {
        if namespaces.is_empty() {
            return Revision(0);
        }
        let mut newest = self.newest_services.lock();
        newest.revision(view, namespaces)
    }

    /// Waits until the feed has the changes up to `revision`.
    pub(super) async fn reached(&self, revision: Revision) {
        wait(&self.advanced, || self.head().through >= revision).await;
    }

    /// Waits until there is a step after `position`.
    pub(super) async fn has_step_after(&self, position: SharedPosition) {
        wait(&self.stepped, || self.head().step > position.step).await;
    }

    /// The frames that bring a node from `start` to the returned position. `None` if the node needs
    /// all objects, because `start` is too old.
    pub(super) async fn read(&self, start: SharedStart) -> Option<(Vec<Bytes>, SharedPosition)> {
        if let SharedStart::Position(position) = start
            && let Some(read) = self.recent().after(position.step)
        {
            return Some(read);
        }

        let mut state = self.state.lock().await;
        let frames = match start {
            SharedStart::Nothing => self.everything(&mut state).await,
            SharedStart::Revision(through)
            | SharedStart::Position(SharedPosition { through, .. }) => {
                state.catch_up(through).await?
            }
        };
        Some((frames, self.head()))
    }

    /// Returns the frames with all objects. An earlier encoding is used again, followed by the
    /// later steps, as long as those are small beside it.
    async fn everything(&self, state: &mut SharedState) -> Vec<Bytes> {
        if let Some((step, frames)) = &state.snapshot
            && let Some((later, _)) = self.recent().after(*step)
            && size(&later) * SNAPSHOT_REUSE_RATIO <= size(frames)
        {
            return [&frames[..], &later].concat();
        }
        let frames = encode(state.objects.all(), |object| object.message_after(None)).await;
        state.snapshot = Some((self.head().step, frames.clone()));
        frames
    }
}

impl RecentSteps {
    /// Adds a step unless `frames` is empty. `None` counts a step that no session needs.
    fn advance(&mut self, frames: Option<Vec<Bytes>>, through: Revision) {
        self.position.through = through;
        match frames {
            Some(frames) if frames.is_empty() => return,
            Some(frames) => {
                self.bytes += size(&frames);
                self.steps.push_back(frames);
            }
            None => {
                self.steps = Default::default();
                self.bytes = Default::default();
            }
        }
        self.position.step += 1;
        while self.steps.len() > SHARED_STEPS_KEPT || self.bytes > SHARED_BYTES_KEPT {
            self.bytes -= size(&self.steps.pop_front().unwrap_or_default());
        }
    }

    /// The frames after `step`, and the position to which they lead. `None` if some are not kept.
    fn after(&self, step: u64) -> Option<(Vec<Bytes>, SharedPosition)> {
        let count = usize::try_from(self.position.step - step).ok()?;
        let steps = self.steps.range(self.steps.len().checked_sub(count)?..);
        Some((steps.flatten().cloned().collect(), self.position))
    }
}

impl SharedState {
    /// The objects that changed after `revision`. A large number is rounded up, so that the nodes
    /// which return after the loss of a member share few encodings.
    async fn catch_up(&mut self, revision: Revision) -> Option<Vec<Bytes>> {
        let count = match self.objects.count_after(revision)? {
            count @ ..=CATCH_UP_EXACT_MAX => count,
            count => count.next_power_of_two(),
        };
        if !self.catch_ups.contains_key(&count) {
            let newest = self.objects.newest(count);
            self.catch_ups.insert(count, encode(newest, |object| Some(object.message())).await);
        }
        self.catch_ups.get(&count).cloned()
    }
}

fn size(frames: &[Bytes]) -> usize {
    frames.iter().map(Bytes::len).sum()
}

/// Packs the items' messages into frames, and lets other tasks run after each batch.
async fn encode<T>(items: Vec<T>, message: fn(T) -> Option<Bytes>) -> Vec<Bytes> {
    let mut frames = Vec::new();
    for batch in pack(items.into_iter().filter_map(message)) {
        if !frames.is_empty() {
            rt::yield_now().await;
        }
        frames.extend(batch);
    }
    frames
}

async fn wait(signal: &Notify, is_done: impl Fn() -> bool) {
    loop {
        // A signal between the check and the wait is not lost, because this comes first.
        let notified = signal.notified();
        if is_done() {
            return;
        }
        notified.await;
    }
}
