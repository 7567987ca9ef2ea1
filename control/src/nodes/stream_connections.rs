//! The connections that nodes of other members open to this one for its clients' streams. Such a
//! stream passes no second member, so it outlasts the stop of the member with the node's session.
//!
//! These connections are not the nodes' sessions: they carry no objects and no reports, and they do
//! not count as a heartbeat. The member closes one when it is idle or its Node is deleted, and the
//! node closes it when the member is removed.
use super::guard::{self, NodeGuard};
use super::stream_slots::StreamSlots;
use crate::limits::{NODE_POLL, STREAM_CONNECTION_IDLE, STREAM_CONNECTION_RETRY};
use consensus::Member;
use link::error::LinkError;
use link::session::{Sender, Session};
use messages::StreamReply;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use store::view::View;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

/// The connections of one member. The keys of all maps are the names of nodes.
#[derive(Default)]
pub(super) struct StreamConnections {
    /// The connections for new streams. One that was replaced stays open for its own streams.
    newest: Mutex<BTreeMap<String, Arc<StreamConnection>>>,
    /// The locks of the requests for a connection that are in progress.
    requests: Mutex<BTreeMap<String, Weak<AsyncMutex<()>>>>,
    /// When nodes have recently failed to connect.
    failures: Mutex<BTreeMap<String, rt::Instant>>,
}

pub(super) struct StreamConnection {
    pub(super) session: Session,
    /// The streams to the node's pods, by namespace.
    pub(super) streams: StreamSlots,
    guard: NodeGuard,
    last_used: Mutex<rt::Instant>,
}

impl StreamConnections {
    /// Accepts a node's connection, and returns the reason when it has ended or must be closed.
    ///
    /// # Errors
    /// If the node's certificate does not count.
    pub(super) async fn serve(
        &self,
        member: &Member,
        session: &Session,
        node: &str,
        mut reply: Sender,
    ) -> Result<LinkError, LinkError> {
        let connection = Arc::new(StreamConnection {
            session: session.clone(),
            // Every agent that opens such a connection has the feature.
            streams: StreamSlots::many(),
            guard: NodeGuard::new(member, session, node)?,
            last_used: Mutex::new(rt::now()),
        });
        connection.check_certificate(&member.view())?;

        self.newest.lock().insert(node.to_owned(), connection.clone());
        let serving = async {
            reply.json(&StreamReply::Ready).await?;
            while !connection.is_idle() {
                rt::sleep(NODE_POLL).await;
                connection.check_certificate(&member.view())?;
            }
            Ok(LinkError::Closed("the connection has no more streams".into()))
        };
        let end = rt::race(serving, async { Ok(session.closed().await) }).await;
        self.retire(node, &connection);
        end
    }

    /// The connection for a new stream. A machine that has lost its Node gets no more streams.
    pub(super) fn get(&self, node: &str, view: &View) -> Option<Arc<StreamConnection>> {
        let connection = self.newest.lock().get(node).cloned()?;
        *connection.last_used.lock() = rt::now();
        // `serve` reports the refusal when it closes the connection.
        connection.check_certificate(view).is_ok().then_some(connection)
    }

    /// Gives no new streams to `connection`.
    pub(super) fn retire(&self, node: &str, connection: &Arc<StreamConnection>) {
        let mut newest = self.newest.lock();
        if newest.get(node).is_some_and(|current| Arc::ptr_eq(current, connection)) {
            newest.remove(node);
        }
    }

    /// Waits for other requests to this node, so that concurrent streams share one connection.
    pub(super) async fn begin_request(&self, node: &str) -> OwnedMutexGuard<()> {
        let lock = {
            let mut requests = self.requests.lock();
            requests.retain(|_, lock| lock.strong_count() > 0);
            let lock = requests.get(node).and_then(Weak::upgrade).unwrap_or_default();
            requests.insert(node.to_owned(), Arc::downgrade(&lock));
            lock
        };
        lock.lock_owned().await
    }

    pub(super) fn record_failure(&self, node: &str) {
        self.failures.lock().insert(node.to_owned(), rt::now());
    }

    pub(super) fn has_failed_recently(&self, node: &str) -> bool {
        let now = rt::now();
        let mut failures = self.failures.lock();
        failures.retain(|_, failed| now.since(*failed) < STREAM_CONNECTION_RETRY);
        failures.contains_key(node)
    }
}

impl StreamConnection {
    fn check_certificate(&self, view: &View) -> Result<(), LinkError> {
        match self.guard.check(view).map_err(guard::refused)? {
            Some(_) => Ok(()),
            None => Err(LinkError::Refused("the node has not registered".into())),
        }
    }

    fn is_idle(&self) -> bool {
        let mut last_used = self.last_used.lock();
        if !self.streams.are_all_free() {
            *last_used = rt::now();
        }
        rt::now().since(*last_used) >= STREAM_CONNECTION_IDLE
    }
}
