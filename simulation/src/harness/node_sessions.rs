//! Collects the evidence about the sessions of nodes from their frames.
use super::Harness;
use crate::adapters::sessions::tap::{FrameObserver, SessionObserver};
use crate::evidence::{HeardNode, SessionEvidence, SessionStart};
use crate::faults::FaultTarget as _;
use crate::world::clock::Nanos;
use crate::world::trace::Node;
use link::peer::Peer;
use messages::ToNode;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};

/// The time in which the leader learns of a new session, and the longest gap between two pings of a
/// node that counts as heard.
const NOTICE: Nanos = 3_000_000_000;
const GAP_MAX: Nanos = 5_000_000_000;

impl Harness {
    pub(crate) fn session_evidence(&self) -> SessionEvidence {
        std::mem::take(&mut self.lock().sessions)
    }

    /// Drops the members at the end of a run. They refer to the harness through their observers,
    /// and that cycle would keep the run's memory.
    pub(crate) fn forget_processes(&self) {
        let running = std::mem::take(&mut self.lock().running);
        let recovery = std::mem::take(&mut self.lock().recovery);
        drop((running, recovery));
    }

    /// Returns the observer for the process on `host`, whose identity is `own`.
    pub(super) fn session_observer(&self, host: Node, own: &Peer) -> SessionObserver {
        let harness = self.clone();
        let own = own.clone();
        let newest = Arc::<AtomicU64>::default();
        Arc::new(move |peer| match (&own, peer) {
            (Peer::Node(node), _) => Some(harness.clone().bookmarks(node.clone(), newest.clone())),
            (_, Peer::Node(node)) => Some(harness.clone().pings(host, node.clone())),
            _ => None,
        })
    }

    /// Returns an observer that records the first bookmark of an agent's session. `newest` is the
    /// newest view from which the agent has received objects.
    fn bookmarks(self, node: String, newest: Arc<AtomicU64>) -> FrameObserver {
        let mut first = Some(node);
        Box::new(move |frame| {
            if frame.starts_with(br#"{"through""#)
                && let Ok(ToNode::Through { revision: revision @ 1.., position }) =
                    ToNode::decode(frame)
            {
                let before = newest.fetch_max(position.map_or(revision, |at| at.revision), Relaxed);
                let time = self.world.time();
                let start = first.take().map(|node| SessionStart { time, node, before, revision });
                self.lock().sessions.starts.extend(start);
            }
        })
    }

    /// Returns an observer that records the revisions during which the member on `host` hears the
    /// node's pings. A member that hears a node before and after it applies an entry has a
    /// majority.
    fn pings(self, host: Node, node: String) -> FrameObserver {
        let mut first = 0;
        let mut last = 0;
        let mut from = None;
        Box::new(move |frame| {
            let (true, Some(member)) = (frame.starts_with(br#"{"ping""#), self.member(host)) else {
                return;
            };
            let lag = self.lock().lags.get(&host).and_then(Weak::upgrade);
            if let Some(lag) = lag {
                lag.note_session(&node);
            }

            let now = self.world.time();
            if first == 0 || now - last > GAP_MAX {
                first = now;
                from = None;
            }
            last = now;

            let view = member.view();
            let until = view.revision();
            let mut members = self.members().into_iter().filter_map(|other| self.member(other));
            match from {
                Some(after) if after < until => {
                    self.lock().sessions.heard.push(HeardNode { node: node.clone(), after, until });
                    from = Some(until);
                }
                // An entry that waits for a disk may be older than the session.
                None if now - first >= NOTICE
                    && members.all(|other| other.status().last <= view.index()) =>
                {
                    from = Some(until);
                }
                _ => {}
            }
        })
    }
}
