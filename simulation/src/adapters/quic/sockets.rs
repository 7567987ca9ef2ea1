//! Simulated UDP sockets. Datagrams can be delayed, reordered, lost, duplicated, corrupted, or
//! dropped for exceeding the MTU.
use crate::adapters::network::Network;
use crate::world::World;
use crate::world::random::RandomStream;
use crate::world::trace::{Node, hash};
use link::datagrams::Datagrams;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

/// The Ethernet MTU minus the IP and UDP headers.
const DATAGRAM_BYTES_MAX: usize = 1_500 - 28;
/// The size of a socket's receive buffer. Further datagrams are dropped.
const RECEIVE_BUFFER_BYTES: usize = 208 << 10;
/// How many of 1,000 datagrams are duplicated, and how many get a flipped bit.
const DOUBLED: u64 = 5;
const DAMAGED: u64 = 2;

/// A shared handle to all sockets of a run.
#[derive(Clone)]
pub struct Sockets {
    world: World,
    network: Network,
    table: Arc<Mutex<SocketTable>>,
}

struct SocketTable {
    bound: BTreeMap<SocketAddr, Binding>,
    random: RandomStream,
    /// The number of address migrations so far.
    moves: u16,
}

#[derive(Clone)]
struct Binding {
    node: Node,
    incarnation: u32,
    inbox: Arc<Mutex<ReceiveBuffer>>,
}

struct ReceiveBuffer {
    /// The address that others see. The process knows only the one that it bound, as behind NAT.
    seen: SocketAddr,
    waiting: VecDeque<(SocketAddr, Vec<u8>)>,
    bytes: usize,
    waker: Option<Waker>,
}

/// One socket, for as long as its process lives.
pub(super) struct Socket {
    sockets: Sockets,
    address: SocketAddr,
    bound: Binding,
}

impl Sockets {
    #[must_use]
    pub fn new(world: &World, network: &Network) -> Self {
        let table =
            SocketTable { bound: BTreeMap::new(), random: world.stream("datagrams"), moves: 0 };
        Self { world: world.clone(), network: network.clone(), table: Arc::new(Mutex::new(table)) }
    }

    /// Binds a socket for the current process on `node`, replacing an earlier socket at the
    /// address.
    pub(super) fn bind(&self, node: Node, address: SocketAddr) -> Socket {
        // When a connection ends, quinn wakes the tasks of its streams in the order of a hash
        // table. The standard library probes 16 slots at once on x86-64, and 8 on arm64, so that
        // order differs between them even with a fixed hash function.
        self.world.sort_wakeups();
        let inbox =
            ReceiveBuffer { seen: address, waiting: VecDeque::new(), bytes: 0, waker: None };
        let bound = Binding {
            node,
            incarnation: self.world.incarnation(node),
            inbox: Arc::new(Mutex::new(inbox)),
        };
        self.lock().bound.insert(address, bound.clone());
        Socket { sockets: self.clone(), address, bound }
    }

    /// Gives the node a new source address. Datagrams to the old address are lost.
    pub fn migrate(&self, node: Node) {
        let mut table = self.lock();
        let old: Vec<SocketAddr> =
            table.bound.iter().filter(|(_, bound)| bound.node == node).map(|(at, _)| *at).collect();
        for at in old {
            table.moves = table.moves.wrapping_add(1);
            let [high, low] = table.moves.to_be_bytes();
            let new = SocketAddr::from(([10, 200, high, low], at.port()));
            if let Some(bound) = table.bound.remove(&at) {
                bound.lock().seen = new;
                table.bound.insert(new, bound);
            }
        }
    }

    /// Returns how often `migrate` has given a socket a new address.
    pub(crate) fn migrations(&self) -> u64 {
        self.lock().moves.into()
    }

    fn lock(&self) -> MutexGuard<'_, SocketTable> {
        self.table.lock()
    }

    fn is_alive(&self, bound: &Binding) -> bool {
        self.world.incarnation(bound.node) == bound.incarnation && !self.world.dying(bound.node)
    }

    /// Sends one datagram. Delivery continues if the sender dies.
    fn send(&self, from: (Node, SocketAddr), to: SocketAddr, bytes: &[u8]) {
        let there = self.lock().bound.get(&to).map(|bound| bound.node);
        let Some(there) = there.filter(|_| bytes.len() <= DATAGRAM_BYTES_MAX) else { return };
        let doubled = self.lock().random.chance(DOUBLED);
        for _ in 0..=u8::from(doubled) {
            let Some(delay) = self.network.datagram(from.0, there, hash(bytes)) else { continue };
            let sockets = self.clone();
            let bytes = self.maybe_corrupt(bytes);
            self.world.spawn_on(Node::default(), "datagram", async move {
                rt::sleep(delay).await;
                if sockets.network.arrive(from.0, there).await {
                    sockets.arrive(from.1, to, bytes);
                }
            });
        }
    }

    /// Copies a datagram and sometimes flips one bit.
    fn maybe_corrupt(&self, bytes: &[u8]) -> Vec<u8> {
        let mut bytes = bytes.to_vec();
        let mut table = self.lock();
        if table.random.chance(DAMAGED) {
            let at = table.random.below(bytes.len() as u64 * 8);
            if let Some(byte) = usize::try_from(at / 8).ok().and_then(|at| bytes.get_mut(at)) {
                *byte ^= 1 << (at % 8);
            }
        }
        bytes
    }

    fn arrive(&self, from: SocketAddr, to: SocketAddr, bytes: Vec<u8>) {
        let Some(bound) = self.lock().bound.get(&to).cloned().filter(|bound| self.is_alive(bound))
        else {
            return;
        };
        let waker = {
            let mut inbox = bound.lock();
            if inbox.bytes + bytes.len() > RECEIVE_BUFFER_BYTES {
                return;
            }
            inbox.bytes += bytes.len();
            inbox.waiting.push_back((from, bytes));
            inbox.waker.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

impl Binding {
    fn lock(&self) -> MutexGuard<'_, ReceiveBuffer> {
        self.inbox.lock()
    }
}

impl Datagrams for Socket {
    fn address(&self) -> SocketAddr {
        self.address
    }

    fn send(&self, to: SocketAddr, bytes: &[u8]) {
        if self.sockets.is_alive(&self.bound) {
            let seen = self.bound.lock().seen;
            self.sockets.send((self.bound.node, seen), to, bytes);
        }
    }

    fn poll_receive(
        &self,
        context: &mut Context<'_>,
        into: &mut [u8],
    ) -> Poll<(usize, SocketAddr)> {
        let mut inbox = self.bound.lock();
        let Some((from, bytes)) = inbox.waiting.pop_front() else {
            inbox.waker = Some(context.waker().clone());
            return Poll::Pending;
        };
        inbox.bytes -= bytes.len();
        // Truncate the datagram to the buffer, as a real socket does.
        let length = bytes.len().min(into.len());
        into[..length].copy_from_slice(&bytes[..length]);
        Poll::Ready((length, from))
    }
}

impl fmt::Debug for Socket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "socket at {}", self.address)
    }
}
