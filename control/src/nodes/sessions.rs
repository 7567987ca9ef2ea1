//! Tracks which nodes have a session with this member, and when the others disconnected.
use super::stream_slots::StreamSlots;
use crate::limits::{PRESENCE_NODES_MAX, SESSION_END_KEPT};
use crate::member_protocol::PresenceChange;
use bytes::Bytes;
use link::session::Session;
use model::revision::Millis;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::{Notify, mpsc};

/// The sessions of this member.
#[derive(Default)]
pub(super) struct SessionTable {
    inner: Mutex<Inner>,
    /// Signals the beginning and the end of each session.
    pub(super) changed: Notify,
    /// The member has no majority.
    is_suspended: AtomicBool,
    /// The member is about to stop.
    is_draining: AtomicBool,
    /// The remaining nodes are about to move, so new streams wait.
    pub(super) holds_streams: AtomicBool,
    /// The member lacks the newest key of the CA or of Secrets, so others serve nodes better.
    pub(super) lacks_keys: AtomicBool,
}

#[derive(Default)]
struct Inner {
    sessions: BTreeMap<String, Arc<ConnectedNode>>,
    /// The number and the time of the last beginning or end of a session of each node.
    changes: BTreeMap<String, (u64, rt::Instant)>,
    by_number: BTreeMap<u64, String>,
    last_number: u64,
}

/// One node's session.
pub(super) struct ConnectedNode {
    pub(super) session: Session,
    pub(super) began: rt::Instant,
    /// The cluster's time at `began`.
    pub(super) since: Millis,
    pub(super) version: String,
    /// The streams to its pods, by namespace.
    pub(super) streams: StreamSlots,
    pub(super) outbox: mpsc::Sender<Bytes>,
    pub(super) last_report: Mutex<rt::Instant>,
    /// When the node was last asked to move.
    pub(super) asked: Mutex<Option<rt::Instant>>,
}

impl ConnectedNode {
    pub(super) fn new(
        session: Session,
        since: Millis,
        version: String,
        outbox: mpsc::Sender<Bytes>,
    ) -> Self {
        let began = rt::now();
        let streams = StreamSlots::many();
        let last_report = Mutex::new(began);
        Self { session, began, since, version, streams, outbox, last_report, asked: None.into() }
    }

    pub(super) fn was_asked_within(&self, time: std::time::Duration) -> bool {
        self.asked.lock().is_some_and(|asked| rt::now().since(asked) < time)
    }
}

impl Inner {
    fn record_change(&mut self, node: &str) -> u64 {
        self.last_number += 1;
        if let Some((before, _)) = self.changes.insert(node.into(), (self.last_number, rt::now())) {
            self.by_number.remove(&before);
        }
        self.by_number.insert(self.last_number, node.into());
        self.last_number
    }
}

impl SessionTable {
    /// Registers the node's session and closes its previous one. Returns the number for `remove`.
    pub(super) fn insert(&self, node: &str, connected: Arc<ConnectedNode>) -> u64 {
        let mut inner = self.inner.lock();
        let older = inner.sessions.insert(node.to_owned(), connected);
        let number = inner.record_change(node);
        drop(inner);
        self.changed.notify_waiters();
        if let Some(older) = older {
            model::mark!("node-session-replaced-by-newer");
            older.session.close("replaced by a newer session of this node");
        }
        number
    }

    /// Removes the session unless a newer one has replaced it.
    pub(super) fn remove(&self, node: &str, number: u64) {
        let mut inner = self.inner.lock();
        if inner.by_number.contains_key(&number) {
            inner.sessions.remove(node);
            inner.record_change(node);
            self.changed.notify_waiters();
        }
    }

    pub(super) fn get(&self, node: &str) -> Option<Arc<ConnectedNode>> {
        self.inner.lock().sessions.get(node).cloned()
    }

    pub(super) fn all(&self) -> BTreeMap<String, Arc<ConnectedNode>> {
        self.inner.lock().sessions.clone()
    }

    pub(super) fn count(&self) -> usize {
        self.inner.lock().sessions.len()
    }

    /// The last moment at which the node had a session, if that is recent.
    pub(super) fn heard_until(&self, node: &str) -> Option<rt::Instant> {
        let inner = self.inner.lock();
        let (_, changed) = inner.changes.get(node)?;
        Some(if inner.sessions.contains_key(node) { rt::now() } else { *changed })
    }

    /// Returns the next changes after the number `cursor`, and advances it.
    pub(super) fn changes_after(&self, cursor: &mut u64) -> Vec<PresenceChange> {
        let inner = self.inner.lock();
        let mut changes = Vec::new();
        for (number, node) in inner.by_number.range(*cursor + 1..).take(PRESENCE_NODES_MAX) {
            *cursor = *number;
            changes.push(PresenceChange {
                node: node.clone(),
                is_connected: inner.sessions.contains_key(node),
                age_ms: rt::now().since(inner.changes[node].1).as_millis() as u64,
            });
        }
        changes
    }

    pub(super) fn forget_old_ends(&self) {
        let now = rt::now();
        let Inner { sessions, changes, by_number, .. } = &mut *self.inner.lock();
        changes.retain(|node, (_, at)| {
            now.since(*at) < SESSION_END_KEPT || sessions.contains_key(node)
        });
        by_number.retain(|_, node| changes.contains_key(node));
    }

    /// Closes all sessions and refuses new ones until `resume`.
    pub(super) fn suspend(&self, reason: &str) {
        self.is_suspended.store(true, Ordering::Relaxed);
        self.close_all(reason);
    }

    pub(super) fn resume(&self) {
        self.is_suspended.store(false, Ordering::Relaxed);
    }

    /// Refuses new sessions for ever.
    pub(super) fn begin_drain(&self) {
        self.is_draining.store(true, Ordering::Relaxed);
        self.changed.notify_waiters();
    }

    pub(super) fn accepts_sessions(&self) -> bool {
        !self.is_suspended.load(Ordering::Relaxed) && !self.is_draining.load(Ordering::Relaxed)
    }

    pub(super) fn close_all(&self, reason: &str) {
        for connected in self.all().values() {
            connected.session.close(reason);
        }
    }
}
