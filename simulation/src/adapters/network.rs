//! The simulated network, with delay, loss and one-way partitions.
//!
//! A message in flight still arrives if its sender dies. A request is never delivered twice, as
//! `consensus::Transport` requires.
use crate::world::World;
use crate::world::clock::Nanos;
use crate::world::random::RandomStream;
use crate::world::trace::Node;
use consensus::TransportError;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// A delivered request and the channel for its response.
pub type Message<Q, A> = (Q, oneshot::Sender<A>);
/// Where requests to a node arrive.
pub type Inbox<Q, A> = mpsc::UnboundedSender<Message<Q, A>>;

/// A shared handle to the network.
#[derive(Clone)]
pub struct Network(Arc<Mutex<NetworkState>>);

struct NetworkState {
    world: World,
    /// The number of active faults that block each direction between two nodes.
    cuts: BTreeMap<(Node, Node), u32>,
    /// The time until which the messages of a direction are held.
    holds: BTreeMap<(Node, Node), Nanos>,
    /// A message takes longer by the greater value of its two ends.
    latencies: BTreeMap<Node, Duration>,
    streams: BTreeMap<(Node, Node), RandomStream>,
    /// Messages lost, in thousandths.
    loss: u64,
    mean: Nanos,
}

enum Delivery {
    Arrives(Duration),
    Lost,
    /// The sender gets an error after this delay.
    Refused(Duration),
}

impl Network {
    /// A network on which a message takes about `mean`.
    #[must_use]
    pub fn new(world: &World, mean: Nanos) -> Self {
        Self(Arc::new(Mutex::new(NetworkState {
            world: world.clone(),
            cuts: BTreeMap::new(),
            holds: BTreeMap::new(),
            latencies: BTreeMap::new(),
            streams: BTreeMap::new(),
            loss: 0,
            mean,
        })))
    }

    /// Blocks messages from `from` to `to`. Each cut must be undone separately.
    pub fn cut(&self, from: Node, to: Node) {
        *self.lock().cuts.entry((from, to)).or_insert(0) += 1;
    }

    /// Undoes one cut.
    pub fn restore(&self, from: Node, to: Node) {
        if let Some(count) = self.lock().cuts.get_mut(&(from, to)) {
            *count = count.saturating_sub(1);
        }
    }

    /// Keeps the messages from `from` to `to` until the world's time is `until`.
    pub fn hold(&self, from: Node, to: Node, until: Nanos) {
        let mut state = self.lock();
        let end = state.holds.entry((from, to)).or_default();
        *end = until.max(*end);
    }

    /// Sets the least time that a message from or to `node` takes.
    pub fn set_latency(&self, node: Node, latency: Duration) {
        self.lock().latencies.insert(node, latency);
    }

    /// Removes all cuts and stops message loss.
    pub fn heal(&self) {
        let mut state = self.lock();
        state.cuts.clear();
        state.loss = 0;
    }

    /// Sets how many of 1,000 messages are lost.
    pub fn set_loss(&self, thousandths: u64) {
        self.lock().loss = thousandths;
    }

    /// Sets the mean latency.
    pub fn set_mean(&self, mean: Nanos) {
        self.lock().mean = mean;
    }

    fn lock(&self) -> MutexGuard<'_, NetworkState> {
        self.0.lock()
    }

    /// Waits while one message is in flight. Returns whether it arrived.
    pub(crate) async fn transmit(&self, from: Node, to: Node, fingerprint: u64) -> bool {
        match self.depart(from, to, fingerprint) {
            Delivery::Arrives(delay) => {
                rt::sleep(delay).await;
                self.arrive(from, to).await
            }
            Delivery::Lost | Delivery::Refused(_) => false,
        }
    }

    /// Draws the latency of one datagram, or `None` if it is lost.
    pub(crate) fn datagram(&self, from: Node, to: Node, fingerprint: u64) -> Option<Duration> {
        match self.depart(from, to, fingerprint) {
            Delivery::Arrives(delay) => Some(delay),
            Delivery::Lost | Delivery::Refused(_) => None,
        }
    }

    fn depart(&self, from: Node, to: Node, fingerprint: u64) -> Delivery {
        let mut state = self.lock();
        let loss = state.loss;
        let mean = state.mean;
        let world = state.world.clone();
        let cut = state.cuts.get(&(from, to)).is_some_and(|cuts| *cuts > 0);
        let latency = state.latencies.get(&from).max(state.latencies.get(&to)).copied();
        let stream = state
            .streams
            .entry((from, to))
            .or_insert_with(|| world.stream(&format!("link {} {}", from.0, to.0)));
        let delay = latency.unwrap_or_default() + Duration::from_nanos(stream.around(mean));
        let delivery = match (cut, stream.chance(if cut { 500 } else { loss })) {
            (true, true) => Delivery::Refused(delay),
            (true, false) | (false, true) => Delivery::Lost,
            (false, false) => Delivery::Arrives(delay),
        };
        drop(state);
        world.note_at(from, "message", u64::from(to.0), fingerprint);
        delivery
    }

    /// Whether a message in flight arrives. A cut made since it was sent drops it. Otherwise this
    /// waits while the message is held.
    pub(crate) async fn arrive(&self, from: Node, to: Node) -> bool {
        let held = {
            let state = self.lock();
            if state.cuts.get(&(from, to)).is_some_and(|cuts| *cuts > 0) {
                return false;
            }
            state.holds.get(&(from, to)).and_then(|end| end.checked_sub(state.world.time()))
        };
        if let Some(nanos) = held {
            rt::sleep(Duration::from_nanos(nanos)).await;
        }
        true
    }

    /// Delivers a request to the inbox that `to` has on arrival, and returns the response. Delivery
    /// continues if the caller dies. `fingerprint` identifies the request in the trace.
    pub fn exchange<Q: Send + 'static, A: Send + 'static>(
        &self,
        (from, to): (Node, Node),
        fingerprint: u64,
        request: Q,
        inbox: impl FnOnce() -> Option<Inbox<Q, A>> + Send + 'static,
    ) -> impl Future<Output = Result<A, TransportError>> + Send + 'static {
        let (sender, response) = oneshot::channel();
        let network = self.clone();
        let world = self.lock().world.clone();
        // A node that was just killed sends nothing.
        if !world.dying(from) {
            world.spawn_on(Node::default(), "wire", async move {
                // The caller may have stopped waiting.
                let _ = sender.send(network.deliver(from, to, fingerprint, request, inbox).await);
            });
        }
        async move {
            match response.await {
                Ok(Some(result)) => result,
                // A lost message causes no error. The caller needs a timeout.
                Ok(None) | Err(_) => std::future::pending().await,
            }
        }
    }

    async fn deliver<Q, A>(
        &self,
        from: Node,
        to: Node,
        fingerprint: u64,
        request: Q,
        inbox: impl FnOnce() -> Option<Inbox<Q, A>>,
    ) -> Option<Result<A, TransportError>> {
        let unreachable = |reason: &str| Some(Err(TransportError::Unreachable(reason.into())));
        match self.depart(from, to, fingerprint) {
            Delivery::Lost => return None,
            Delivery::Refused(delay) => {
                rt::sleep(delay).await;
                return unreachable("no route");
            }
            Delivery::Arrives(delay) => rt::sleep(delay).await,
        }
        if !self.arrive(from, to).await {
            return None;
        }
        let (answer, answered) = oneshot::channel();
        let delivered = inbox().is_some_and(|inbox| inbox.send((request, answer)).is_ok());
        let answer = if delivered { answered.await.ok() } else { None };
        if !self.transmit(to, from, fingerprint).await {
            return None;
        }
        match answer {
            Some(answer) => Some(Ok(answer)),
            None if delivered => Some(Err(TransportError::Broken("connection reset".into()))),
            None => unreachable("connection refused"),
        }
    }
}

#[cfg(test)]
mod tests;
