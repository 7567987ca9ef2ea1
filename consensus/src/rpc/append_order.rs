//! Restores the order of AppendEntries requests, which the transport may change. Each request waits
//! a bounded time for its predecessor in the same stream. If a request is lost, the sender starts a
//! new stream.
use crate::limits::{APPEND_ORDER_WAIT_MAX, APPEND_STREAMS_MAX};
use parking_lot::{Mutex, MutexGuard};
use rt::IgnoreError as _;
use std::collections::BTreeMap;
use tokio::sync::oneshot;

/// The newest append stream of each sender. A leader uses one client for replication and another
/// for heartbeats, and their streams are independent.
#[derive(Default)]
pub(crate) struct AppendOrder {
    by_sender: Mutex<BTreeMap<ClientId, AppendStream>>,
}

/// A member id and the number of one of its clients.
type ClientId = (u64, u64);

/// A term and the result of `stream_number`. A client's later streams have greater ids.
pub(crate) type StreamId = (u64, u64);

const CLIENT_SHIFT: u32 = 32;

/// Numbers the `count`-th stream of a client. Both arguments start at 1.
pub(crate) fn stream_number(client: u64, count: u64) -> u64 {
    client << CLIENT_SHIFT | count & ((1 << CLIENT_SHIFT) - 1)
}

fn sender(from: u64, id: StreamId) -> ClientId {
    (from, id.1 >> CLIENT_SHIFT)
}

#[derive(Default)]
struct AppendStream {
    id: StreamId,
    /// The sequence number of the request that may reach Raft next.
    next: u64,
    waiting: BTreeMap<u64, oneshot::Sender<()>>,
}

impl AppendOrder {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<ClientId, AppendStream>> {
        self.by_sender.lock()
    }

    /// Waits until all requests before `sequence` have reached Raft. Returns false after a timeout,
    /// or if a newer stream has begun.
    pub(crate) async fn wait(&self, from: u64, id: StreamId, sequence: u64) -> bool {
        let receiver = {
            let mut streams = self.lock();
            let sender = sender(from, id);
            if !streams.contains_key(&sender) {
                // The member's clients of earlier terms no longer exist.
                streams.retain(|(member, _), stream| *member != from || stream.id.0 >= id.0);
                if streams.len() >= APPEND_STREAMS_MAX {
                    streams.clear();
                }
            }
            let stream = streams.entry(sender).or_default();
            if id < stream.id {
                model::mark!("append-of-replaced-stream-arrived");
                // The sender has abandoned this stream for a newer one.
                return false;
            }
            if stream.id != id {
                *stream = AppendStream { id, ..AppendStream::default() };
            }
            if sequence <= stream.next {
                return true;
            }
            let (sender, receiver) = oneshot::channel();
            stream.waiting.insert(sequence, sender);
            receiver
        };
        matches!(rt::timeout(APPEND_ORDER_WAIT_MAX, receiver).await, Some(Ok(())))
    }

    /// Records that request `sequence` has reached Raft, and wakes the next request.
    pub(crate) fn advance(&self, from: u64, id: StreamId, sequence: u64) {
        let mut streams = self.lock();
        let Some(stream) = streams.get_mut(&sender(from, id)).filter(|stream| stream.id == id)
        else {
            return;
        };
        stream.next = stream.next.max(sequence.saturating_add(1));
        if let Some(next) = stream.waiting.remove(&stream.next) {
            next.send(()).ignore_error("the next request may have timed out");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::AppendOrder;
    use std::sync::Arc;

    #[tokio::test]
    async fn an_append_that_arrives_early_waits_for_its_predecessor() {
        let streams = Arc::new(AppendOrder::default());
        assert!(streams.wait(1, (2, 7), 0).await);
        let second = rt::spawn("second", {
            let streams = streams.clone();
            async move { streams.wait(1, (2, 7), 1).await }
        });
        streams.advance(1, (2, 7), 0);
        assert!(second.await.expect("ends"));
        assert!(!streams.wait(1, (2, 7), 3).await, "its predecessor never arrived");
        assert!(streams.wait(1, (2, 8), 0).await, "another stream begins");
        streams.advance(1, (2, 8), 0);
        assert!(
            !streams.wait(1, (2, 7), 1).await,
            "a late request of the previous stream is refused"
        );
        assert!(streams.wait(1, (2, 8), 1).await, "and does not disturb the new one");
        streams.advance(1, (2, 8), 1);
        assert!(
            streams.wait(1, (2, super::stream_number(1, 1)), 0).await,
            "nor does another client of the same member"
        );
        assert!(streams.wait(1, (2, 8), 2).await);
    }
}
