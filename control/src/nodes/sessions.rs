//! Tracks which nodes have a session with this member, and when the others disconnected.
use crate::limits::POD_STREAMS_MAX;
use link::session::Session;
use model::revision::Millis;
use parking_lot::Mutex;
use rt::fair::Slots;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

/// The sessions of this member.
#[derive(Default)]
pub(crate) struct SessionTable {
    inner: Mutex<Inner>,
    /// New sessions are refused.
    suspended: AtomicBool,
}

#[derive(Default)]
struct Inner {
    sessions: BTreeMap<String, ConnectedNode>,
    left: BTreeMap<String, rt::Instant>,
    generations: u64,
}

/// One node's session.
#[derive(Clone)]
pub(crate) struct ConnectedNode {
    pub(crate) session: Session,
    pub(crate) since: Millis,
    pub(crate) version: String,
    /// The streams to its pods, by namespace.
    pub(crate) streams: Slots<String>,
    generation: u64,
}

impl SessionTable {
    /// Registers the node's session and closes its previous one. Returns the generation for
    /// `remove`.
    pub(crate) fn insert(&self, node: &str, session: Session, version: &str) -> u64 {
        let mut inner = self.inner.lock();
        inner.generations += 1;
        let generation = inner.generations;
        let streams = Slots::new(POD_STREAMS_MAX);
        let connected = ConnectedNode {
            session,
            since: rt::wall(),
            version: version.to_owned(),
            streams,
            generation,
        };
        let older = inner.sessions.insert(node.to_owned(), connected);
        inner.left.remove(node);
        drop(inner);
        if let Some(older) = older {
            older.session.close("replaced by a newer session of this node");
        }
        generation
    }

    /// Removes the session unless a newer one has replaced it.
    pub(crate) fn remove(&self, node: &str, generation: u64, now: rt::Instant) {
        let mut inner = self.inner.lock();
        if inner.sessions.get(node).is_some_and(|connected| connected.generation == generation) {
            inner.sessions.remove(node);
            inner.left.insert(node.to_owned(), now);
        }
    }

    pub(crate) fn get(&self, node: &str) -> Option<ConnectedNode> {
        self.inner.lock().sessions.get(node).cloned()
    }

    pub(crate) fn count(&self) -> usize {
        self.inner.lock().sessions.len()
    }

    /// When the node disconnected, but not earlier than `from`. `None` if it has a session.
    pub(crate) fn absent_since(&self, node: &str, from: rt::Instant) -> Option<rt::Instant> {
        let inner = self.inner.lock();
        if inner.sessions.contains_key(node) {
            return None;
        }
        Some(inner.left.get(node).copied().unwrap_or(from).max(from))
    }

    /// Closes all sessions and refuses new ones until `resume`.
    pub(crate) fn suspend(&self, reason: &str) {
        self.suspended.store(true, Ordering::Relaxed);
        self.close_all(reason);
    }

    pub(crate) fn resume(&self) {
        self.suspended.store(false, Ordering::Relaxed);
    }

    pub(crate) fn is_suspended(&self) -> bool {
        self.suspended.load(Ordering::Relaxed)
    }

    pub(crate) fn close_all(&self, reason: &str) {
        let sessions: Vec<Session> = self
            .inner
            .lock()
            .sessions
            .values()
            .map(|connected| connected.session.clone())
            .collect();
        for session in sessions {
            session.close(reason);
        }
    }
}
