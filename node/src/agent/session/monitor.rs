//! Decides when a node leaves its member: if that is silent, or has named another. The session
//! lasts until the next connection stands.
//!
//! To notice silence, an idle node sends a ping, and counts packets instead of messages. So a long
//! message or a full queue is no silence. The nodes of a large cluster send no pings, which would
//! cost the members too much, and rely on QUIC's keep-alive.
use super::dial::{Dialled, dial};
use crate::limits::{PING_INTERVAL_MAX, RECONNECT_WAIT_MAX, SILENT_CHECKS_MAX};
use link::session::Session;
use link::sessions::Sessions;
use messages::limits::MOVE_MAX;
use messages::{FromNode, ToNode};
use model::backoff::doubling;
use parking_lot::Mutex;
use std::time::Duration;
use tokio::sync::Notify;

/// What the member has said about one session.
#[derive(Default)]
pub struct SessionMonitor {
    state: Mutex<MonitorState>,
    has_interval: Notify,
    has_target: Notify,
}

#[derive(Default)]
struct MonitorState {
    interval: Option<Duration>,
    target: Option<String>,
    /// The member's newest revision, until the node has repeated it.
    revision: Option<u64>,
}

impl SessionMonitor {
    /// Records what a message says about the session. The caller passes every message.
    pub fn note(&self, message: &ToNode) {
        match message {
            ToNode::Members { check_ms, .. } => {
                self.state.lock().interval = check_ms.map(Duration::from_millis);
                self.has_interval.notify_one();
            }
            ToNode::Move { to } => {
                self.state.lock().target = Some(to.clone());
                self.has_target.notify_one();
            }
            ToNode::Through { position: Some(position), .. } => {
                self.state.lock().revision = Some(position.revision);
            }
            _ => {}
        }
    }

    /// Returns the message to send before the next report. It saves the member a round trip.
    pub fn receipt(&self) -> Option<FromNode> {
        self.state.lock().revision.take().map(|revision| FromNode::Received { revision })
    }

    /// Waits until the member has named another or has fallen silent, and returns a connection to
    /// another member. The present session goes on meanwhile, so a false alarm does not end it. The
    /// caller must close `current` before it uses the new connection.
    ///
    /// `members` gives the link addresses to try, and `send` queues a message for the present
    /// member.
    pub async fn successor(
        &self,
        sessions: &dyn Sessions,
        current: &Dialled,
        members: &(dyn Fn() -> Vec<String> + Sync),
        send: &(dyn Fn(FromNode) + Sync),
    ) -> Dialled {
        let after_silence = async {
            loop {
                let mut silent = 0;
                while silent < SILENT_CHECKS_MAX {
                    silent = if self.hears(&current.session, send).await { 0 } else { silent + 1 };
                }
                // Look for another member, but give up as soon as this one is heard again.
                let returned = async {
                    while !self.hears(&current.session, send).await {}
                    None
                };
                let searching = async { Some(dial_other_member(sessions, current, members).await) };
                let received = current.session.received();
                // If the node's own network was down, all members answer again at the same moment.
                // The node then stays with its member.
                if let Some(next) = rt::race(returned, searching).await
                    && current.session.received() == received
                {
                    return next;
                }
            }
        };
        rt::race(self.named_member(sessions), after_silence).await
    }

    /// Returns whether a packet arrives in the next interval. If not, it may send a ping.
    async fn hears(&self, session: &Session, send: &(dyn Fn(FromNode) + Sync)) -> bool {
        let Some(interval) = self.state.lock().interval else {
            self.has_interval.notified().await;
            return true;
        };
        let before = session.received();
        rt::sleep(interval).await;
        let hears = session.received() != before;
        if !hears && interval <= PING_INTERVAL_MAX {
            send(FromNode::Ping { sent: 0 });
        }
        hears
    }

    /// Waits until the member names another that answers, and returns the connection to that one.
    async fn named_member(&self, sessions: &dyn Sessions) -> Dialled {
        loop {
            self.has_target.notified().await;
            let target = Vec::from_iter(self.state.lock().target.take());
            if let Some(Ok(next)) = rt::timeout(MOVE_MAX, dial(sessions, &target)).await {
                return next;
            }
        }
    }
}

/// Connects to any member but the silent `current` one, and retries until one answers.
async fn dial_other_member(
    sessions: &dyn Sessions,
    current: &Dialled,
    members: &(dyn Fn() -> Vec<String> + Sync),
) -> Dialled {
    let mut failures = 0;
    loop {
        let mut others = members();
        others.retain(|address| *address != current.address);
        if let Ok(next) = dial(sessions, &others).await {
            tracing::info!(member = current.address, "the member is silent; leaving it");
            return next;
        }
        rt::sleep(doubling(MOVE_MAX, failures, RECONNECT_WAIT_MAX)).await;
        failures += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use link::error::LinkError;
    use link::peer::Peer;
    use link::session::{BoxFuture, Reader, SessionTransport, Writer};
    use std::future::pending;

    struct Silent;

    impl SessionTransport for Silent {
        fn open(&self) -> BoxFuture<'_, Result<(Writer, Reader), LinkError>> {
            Box::pin(pending())
        }

        fn accept(&self) -> BoxFuture<'_, Result<(Writer, Reader), LinkError>> {
            Box::pin(pending())
        }

        fn closed(&self) -> BoxFuture<'_, LinkError> {
            Box::pin(pending())
        }

        fn close(&self, _: &str) {}

        fn received(&self) -> u64 {
            0
        }
    }

    #[tokio::test]
    async fn only_short_checks_send_pings() {
        let (session, _member) =
            link::memory::pair(Peer::Node("n".into()), Peer::Member("m".into()));
        let session = session.wrap(|_| std::sync::Arc::new(Silent));
        let monitor = SessionMonitor::default();
        for (check_ms, expected) in [(10, 1), (1_400, 0)] {
            monitor.note(&ToNode::Members { links: Vec::new(), check_ms: Some(check_ms) });
            let pings = Mutex::new(0);
            assert!(!monitor.hears(&session, &|_| *pings.lock() += 1).await);
            assert_eq!(pings.into_inner(), expected, "{check_ms} ms");
        }
    }
}
