//! The interface for opening streams to node agents. `control` implements it over `link`.
use crate::http::request::Duplex;
use api::status::Status;
use bytes::Bytes;
use futures::future::BoxFuture;

/// A stream request for a pod. Mirrors `messages::NodeStream`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodStream {
    pub namespace: String,
    pub pod: String,
    pub uid: String,
    pub what: StreamKind,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamKind {
    /// The text of a container's log.
    Logs {
        container: String,
        follow: bool,
        previous: bool,
        timestamps: bool,
        tail_lines: Option<u64>,
        since_seconds: Option<u64>,
        /// Milliseconds since the epoch.
        since_time: Option<u64>,
        limit_bytes: Option<u64>,
    },
    /// Channel frames both ways: channel (u8: 0 stdin, 1 stdout, 2 stderr, 3 exit, 4 resize, 255
    /// end of a channel), length (u32, big endian), bytes. Channel 3 carries
    /// `{"code": i32, "error": string}` once, at the end.
    Exec { container: String, command: Vec<String>, stdin: bool, tty: bool },
    /// As `Exec`, but connected to the container's main process.
    Attach { container: String, stdin: bool, tty: bool },
    /// The bytes of one TCP connection to the pod's port, both ways.
    Forward { port: u16 },
    /// As `Forward`, but to the pod's address and never to its loopback address.
    Proxy { port: u16 },
}

pub trait Nodes: Send + Sync {
    /// Opens a stream to `node` and waits until its `StreamReply` reports success.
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
