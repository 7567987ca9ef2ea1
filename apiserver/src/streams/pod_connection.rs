//! Relays one port-forward connection between a pod and a multiplexed client stream.
use crate::http::request::Duplex;
use crate::limits::{CHUNK_BYTES, FORWARD_PIECE_BYTES};
use bytes::Bytes;
use futures::future::{Either, select};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::mpsc;

/// Waits until all of `data` is in the queue of a connection. The queue limits only the number of
/// its pieces, so each is a copy of bounded size that does not keep a larger message alive.
pub(super) async fn enqueue(queue: &mpsc::Sender<Bytes>, data: &[u8]) {
    for piece in data.chunks(FORWARD_PIECE_BYTES) {
        if queue.send(Bytes::copy_from_slice(piece)).await.is_err() {
            // Data for a closed connection is dropped.
            return;
        }
    }
}

/// Copies client data to the node, and the node's data through `frame` to `outgoing`, until the pod
/// closes. If the client closes first, the pod can still finish sending.
pub(super) async fn relay(
    node: Box<dyn Duplex>,
    mut chunks: mpsc::Receiver<Bytes>,
    outgoing: &mpsc::Sender<Bytes>,
    frame: impl Fn(&[u8]) -> Bytes,
) {
    let (mut from_node, mut to_node) = tokio::io::split(node);
    let inward = async {
        while let Some(chunk) = chunks.recv().await {
            if to_node.write_all(&chunk).await.is_err() || to_node.flush().await.is_err() {
                return;
            }
        }
        let _ = to_node.shutdown().await;
    };
    let outward = async {
        let mut buffer = vec![0; CHUNK_BYTES / 4];
        while let Ok(length @ 1..) = from_node.read(&mut buffer).await {
            if outgoing.send(frame(&buffer[..length])).await.is_err() {
                return;
            }
        }
    };
    match select(std::pin::pin!(outward), std::pin::pin!(inward)).await {
        Either::Left(_) => {}
        Either::Right(((), outward)) => outward.await,
    }
}
