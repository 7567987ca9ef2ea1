//! Maps addresses to listeners and delivers packets between processes. A lost packet is
//! retransmitted, and delivery waits while the receiver is paused.
use crate::adapters::network::Network;
use crate::world::World;
use crate::world::trace::Node;
use link::peer::Peer;
use link::sessions::IncomingSession;
use model::backoff::doubling;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// One incarnation of a node's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ProcessEndpoint {
    pub(super) node: Node,
    pub(super) incarnation: u32,
}

/// The first and the maximum retransmission delay.
const RETRANSMIT_MIN: Duration = Duration::from_millis(40);
pub(super) const RETRANSMIT_MAX: Duration = Duration::from_millis(1_000);
/// The interval for checking whether a paused process has resumed.
pub(super) const PAUSE_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A shared handle to all listeners of a run.
#[derive(Clone)]
pub struct Addresses {
    pub world: World,
    pub network: Network,
    open: Arc<Mutex<BTreeMap<String, Listener>>>,
}

/// A process that accepts sessions.
#[derive(Clone)]
pub(super) struct Listener {
    pub(super) process: ProcessEndpoint,
    pub(super) peer: Peer,
    pub(super) accept_queue: mpsc::UnboundedSender<IncomingSession>,
}

impl Addresses {
    #[must_use]
    pub fn new(world: &World, network: &Network) -> Self {
        Self { world: world.clone(), network: network.clone(), open: Arc::default() }
    }

    /// Registers the listener at `address`, replacing the previous one.
    pub(super) fn open(&self, address: &str, listener: Listener) {
        self.open.lock().insert(address.to_owned(), listener);
    }

    /// Returns the last listener at `address`, even if its process is dead.
    pub(super) fn at(&self, address: &str) -> Option<Listener> {
        self.open.lock().get(address).cloned()
    }

    /// Whether the process is still alive.
    pub(super) fn is_alive(&self, process: ProcessEndpoint) -> bool {
        self.world.incarnation(process.node) == process.incarnation
            && !self.world.dying(process.node)
    }

    /// Whether a live process listens on the node. It resets the sessions of earlier processes.
    pub(super) fn listens(&self, node: Node) -> bool {
        self.open
            .lock()
            .values()
            .any(|listener| listener.process.node == node && self.is_alive(listener.process))
    }

    /// Delivers one packet. Retransmits it while the sender is alive and `wanted` returns true.
    pub(super) async fn deliver(
        &self,
        from: ProcessEndpoint,
        to: Node,
        fingerprint: u64,
        wanted: impl Fn() -> bool,
    ) -> bool {
        for retransmissions in 0.. {
            if self.network.transmit(from.node, to, fingerprint).await {
                break;
            }
            rt::sleep(doubling(RETRANSMIT_MIN, retransmissions, RETRANSMIT_MAX)).await;
            while self.world.paused(from.node) {
                rt::sleep(PAUSE_POLL_INTERVAL).await;
            }
            if !self.is_alive(from) || !wanted() {
                return false;
            }
        }
        while self.world.paused(to) {
            rt::sleep(PAUSE_POLL_INTERVAL).await;
        }
        true
    }

    /// Spawns the delivery of a packet, which continues if the sender dies.
    pub(super) fn send<F>(&self, from: ProcessEndpoint, task: F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        if self.is_alive(from) {
            self.world.spawn_on(Node::default(), "packet", task);
        }
    }
}
