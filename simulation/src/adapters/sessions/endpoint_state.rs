//! The state of one end of a simulated session: keep-alive, close reason, and streams that wait to
//! be accepted.
use super::ordering::{BiStream, Direction, Frame};
use super::routing::{Addresses, PAUSE_POLL_INTERVAL, ProcessEndpoint};
use crate::world::clock::Nanos;
use link::limits::{IDLE_MAX, KEEP_ALIVE};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use std::task::Waker;
use std::time::Duration;
use tokio::sync::Notify;

pub(super) struct SessionEnd {
    pub(super) addresses: Addresses,
    pub(super) here: ProcessEndpoint,
    pub(super) there: ProcessEndpoint,
    other: Mutex<Weak<SessionEnd>>,
    state: Mutex<SessionState>,
    /// Notified when the session closes or a stream arrives.
    pub(super) changed: Notify,
}

#[derive(Default)]
pub(super) struct SessionState {
    pub(super) reason: Option<String>,
    pub(super) last_received: Nanos,
    pub(super) arrived: VecDeque<BiStream>,
    pub(super) streams: u64,
    /// The wakers of blocked stream halves, by number.
    pub(super) waiting: BTreeMap<u64, Waker>,
}

/// Closes the session when it is dropped.
pub(super) struct CloseGuard(pub(super) Arc<SessionEnd>);

impl SessionEnd {
    /// Creates both ends of a session, each with a keep-alive task.
    pub(super) fn pair(
        addresses: &Addresses,
        dialler: ProcessEndpoint,
        listener: ProcessEndpoint,
    ) -> (CloseGuard, CloseGuard) {
        let last_received = addresses.world.time();
        let end = |here, there| {
            Arc::new(Self {
                addresses: addresses.clone(),
                here,
                there,
                other: Mutex::default(),
                state: Mutex::new(SessionState { last_received, ..SessionState::default() }),
                changed: Notify::new(),
            })
        };
        let one = end(dialler, listener);
        let two = end(listener, dialler);
        *one.other.lock() = Arc::downgrade(&two);
        *two.other.lock() = Arc::downgrade(&one);
        for (end, dials) in [(&one, true), (&two, false)] {
            if addresses.is_alive(end.here) {
                addresses.world.spawn_on(
                    end.here.node,
                    "session",
                    keep_alive(Arc::downgrade(end), dials),
                );
            }
        }
        (CloseGuard(one), CloseGuard(two))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, SessionState> {
        self.state.lock()
    }

    pub(super) fn reason(&self) -> Option<String> {
        self.lock().reason.clone()
    }

    /// Registers a waker for the session's close.
    pub(super) fn wait(&self, half: u64, waker: &Waker) {
        self.lock().waiting.insert(half, waker.clone());
    }

    pub(super) fn forget(&self, half: u64) {
        self.lock().waiting.remove(&half);
    }

    /// Closes this end. Returns false if it was already closed.
    fn finish(&self, reason: &str) -> bool {
        let waiting = {
            let mut state = self.lock();
            if state.reason.is_some() {
                return false;
            }
            state.reason = Some(reason.to_owned());
            state.arrived.clear();
            std::mem::take(&mut state.waiting)
        };
        waiting.into_values().for_each(Waker::wake);
        self.changed.notify_waiters();
        true
    }

    /// Closes this end and sends one close packet, which may be lost.
    pub(super) fn close(self: &Arc<Self>, reason: &str) {
        if self.finish(reason) {
            self.send_close(reason.to_owned());
        }
    }

    fn send_close(self: &Arc<Self>, reason: String) {
        let end = self.clone();
        self.addresses.send(self.here, async move {
            if end.addresses.network.transmit(end.here.node, end.there.node, 3).await
                && let Some(other) = end.peer()
            {
                other.finish(&reason);
            }
        });
    }

    /// The other end, if its process lives.
    fn peer(&self) -> Option<Arc<Self>> {
        let other = self.other.lock().upgrade();
        other.filter(|other| self.addresses.is_alive(other.here))
    }

    /// Sends a packet and calls `then` with the other end on arrival.
    pub(super) fn send(
        self: &Arc<Self>,
        fingerprint: u64,
        then: impl FnOnce(&Arc<Self>) + Send + 'static,
    ) {
        if self.reason().is_some() {
            return;
        }
        let end = self.clone();
        self.addresses.send(self.here, async move {
            let wanted = || end.reason().is_none();
            if !end.addresses.deliver(end.here, end.there.node, fingerprint, wanted).await {
                return;
            }
            match end.peer() {
                Some(other) => match other.reason() {
                    None => {
                        other.lock().last_received = end.addresses.world.time();
                        then(&other);
                    }
                    // A closed end repeats its close packet.
                    Some(reason) => other.send_close(reason),
                },
                // A restarted process answers with a reset. A dead one does not answer.
                None if end.addresses.listens(end.there.node) => {
                    let back =
                        end.addresses.network.transmit(end.there.node, end.here.node, 4).await;
                    if back {
                        end.finish("reset by peer");
                    }
                }
                None => {}
            }
        });
    }

    /// Receives a stream frame. The first frame queues the stream for `accept`.
    pub(super) fn arrive(self: &Arc<Self>, direction: &Arc<Direction>, number: u64, frame: Frame) {
        let new = direction.arrive(number, frame);
        if let Some(streams) = new {
            self.lock().arrived.push_back(streams);
            self.changed.notify_waiters();
        }
    }
}

/// Sends keep-alives from the client, and enforces the idle timeout.
async fn keep_alive(end: Weak<SessionEnd>, dials: bool) {
    let mut next = KEEP_ALIVE;
    loop {
        rt::sleep(next).await;
        let Some(end) = end.upgrade() else { return };
        let silent = {
            let state = end.lock();
            if state.reason.is_some() {
                return;
            }
            Duration::from_nanos(end.addresses.world.time().saturating_sub(state.last_received))
        };
        if silent >= IDLE_MAX {
            end.finish(&format!("no packet was received for {} seconds", IDLE_MAX.as_secs()));
            return;
        }
        if dials {
            end.send(5, |other| other.send(6, |_| {}));
        }
        next = KEEP_ALIVE.min(IDLE_MAX.saturating_sub(silent)).max(PAUSE_POLL_INTERVAL);
    }
}

impl Drop for CloseGuard {
    fn drop(&mut self) {
        // A killed process sends no close packet.
        if self.0.addresses.is_alive(self.0.here) {
            self.0.close("the peer is gone");
        } else {
            self.0.finish("the process ended");
        }
    }
}
