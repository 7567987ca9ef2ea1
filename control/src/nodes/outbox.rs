//! Queues the frames for a node, and writes them to its stream.
use crate::limits::NODE_WRITE_BYTES;
use bytes::Bytes;
use link::error::LinkError;
use link::session::Sender;
use tokio::sync::mpsc;

/// Waits while the node's queue is full.
pub(super) async fn enqueue(outbox: &mpsc::Sender<Bytes>, frame: Bytes) -> Result<(), LinkError> {
    outbox.send(frame).await.map_err(|_| LinkError::Closed("the node has disconnected".into()))
}

/// Writes the frames of `queue` until the session fails.
pub(super) async fn send(mut sender: Sender, mut queue: mpsc::Receiver<Bytes>) -> LinkError {
    while let Some(first) = queue.recv().await {
        let mut bytes = first.len();
        let mut batch = vec![first];
        while bytes < NODE_WRITE_BYTES
            && let Ok(frame) = queue.try_recv()
        {
            bytes += frame.len();
            batch.push(frame);
        }
        if let Err(error) = sender.send_frames(&batch).await {
            return error;
        }
    }
    LinkError::Closed("the send queue is closed".into())
}
