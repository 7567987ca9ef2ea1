//! Queues the frames for a node, and writes them to its stream.
use crate::limits::{BLOCKED_SESSION_CHECK, NODE_WRITE_BYTES};
use bytes::Bytes;
use link::error::LinkError;
use link::session::Sender;
use tokio::sync::mpsc;

/// Waits while the node's queue is full.
pub(super) async fn enqueue(outbox: &mpsc::Sender<Bytes>, frame: Bytes) -> Result<(), LinkError> {
    outbox.send(frame).await.map_err(|_| LinkError::Closed("the node has disconnected".into()))
}

/// Writes the frames of `queue` until the session fails. While the node does not read, nothing
/// else notices that it is shut out, so `refusal` is asked here.
pub(super) async fn send(
    mut sender: Sender,
    mut queue: mpsc::Receiver<Bytes>,
    refusal: impl Fn() -> Option<LinkError>,
) -> LinkError {
    while let Some(first) = queue.recv().await {
        let mut bytes = first.len();
        let mut batch = vec![first];
        // The only errors are an empty and a closed queue.
        while bytes < NODE_WRITE_BYTES
            && let Ok(frame) = queue.try_recv()
        {
            bytes += frame.len();
            batch.push(frame);
        }
        let refused = async {
            loop {
                rt::sleep(BLOCKED_SESSION_CHECK).await;
                if let Some(error) = refusal() {
                    return Err(error);
                }
            }
        };
        if let Err(error) = rt::race(sender.send_frames(&batch), refused).await {
            return error;
        }
    }
    LinkError::Closed("the send queue is closed".into())
}
