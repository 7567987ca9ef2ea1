//! The interface for opening streams to node agents. `control` implements it over `link`.
use crate::http::request::Duplex;
use api::status::Status;
use bytes::Bytes;
use futures::future::BoxFuture;
use messages::PodStream;

pub trait Nodes: Send + Sync {
    /// Opens a stream to `node` and waits until its `StreamReply` reports success.
    ///
    /// A read returns no bytes only if the node has ended its side in order. Dropping the stream
    /// before its `shutdown` tells the node that the input is incomplete.
    ///
    /// # Errors
    /// The node's error, or 503 if the node has no session.
    fn open(
        &self,
        node: &str,
        stream: PodStream,
    ) -> BoxFuture<'static, Result<Box<dyn Duplex>, Status>>;

    /// Returns the page that the node's kubelet port has at `path`, such as `/metrics/resource`.
    ///
    /// # Errors
    /// As `open`.
    fn metrics(&self, node: &str, path: &str) -> BoxFuture<'static, Result<Bytes, Status>>;
}
