//! A session with an identified peer: bidirectional streams, frames and calls. `SessionTransport`
//! is implemented by QUIC, and in memory for tests and simulations.
use crate::error::LinkError;
use crate::limits::{JOIN_FRAME_BYTES_MAX, NODE_FRAME_BYTES_MAX};
use crate::peer::Peer;
use bytes::{Buf, Bytes};
use messages::frame::{FrameBuffer, FrameError, HEAD_BYTES, head};
use messages::limits::FRAME_BYTES_MAX;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};

pub type Reader = Box<dyn AsyncRead + Send + Sync + Unpin>;
pub type Writer = Box<dyn StreamWriter>;
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The sending half of a transport's stream.
pub trait StreamWriter: AsyncWrite + Send + Sync + Unpin {
    /// Aborts the stream (RFC 9000, section 19.4). The peer reads an error instead of an end, and
    /// may lose the bytes that it has not read yet.
    fn reset(&mut self);

    /// Writes all `chunks`, and may empty them. A transport that keeps bytes until they are
    /// acknowledged should not copy them, because thousands of sessions may send the same ones.
    fn write_shared<'a>(&'a mut self, chunks: &'a mut [Bytes]) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(async move { self.write_all(&chunks.concat()).await })
    }
}

/// The connection below a session.
pub trait SessionTransport: Send + Sync {
    /// Opens a stream. Waits while the peer's stream limit is reached.
    fn open(&self) -> BoxFuture<'_, Result<(Writer, Reader), LinkError>>;
    /// The next stream that the peer opened.
    fn accept(&self) -> BoxFuture<'_, Result<(Writer, Reader), LinkError>>;
    /// Waits until the session ends, and returns the reason.
    fn closed(&self) -> BoxFuture<'_, LinkError>;
    /// Closes the session and sends the reason to the peer.
    fn close(&self, why: &str);
    /// A number that grows when packets of the peer arrive, including acknowledgements.
    fn received(&self) -> u64;
}

/// A session. Cloning it clones the handle.
#[derive(Clone)]
pub struct Session {
    peer: Peer,
    remote: Arc<str>,
    certificate: Option<Arc<[u8]>>,
    wire: Arc<dyn SessionTransport>,
}

impl Session {
    /// A session with `peer` at the address `remote`.
    #[must_use]
    pub fn new(peer: Peer, remote: &str, wire: Arc<dyn SessionTransport>) -> Self {
        Self { peer, remote: remote.into(), certificate: None, wire }
    }

    /// Sets the certificate (DER) that the peer has shown.
    #[must_use]
    pub fn with_certificate(self, certificate: &[u8]) -> Self {
        Self { certificate: Some(certificate.into()), ..self }
    }

    /// The peer's certificate (DER). Its signature is verified, but it may have expired. Anonymous
    /// peers and sessions in memory have none.
    #[must_use]
    pub fn certificate(&self) -> Option<&[u8]> {
        self.certificate.as_deref()
    }

    /// Returns the peer's identity.
    #[must_use]
    pub fn peer(&self) -> &Peer {
        &self.peer
    }

    /// Returns the peer's address, for logs and messages.
    #[must_use]
    pub fn remote(&self) -> &str {
        &self.remote
    }

    fn stream(&self, (writer, reader): (Writer, Reader)) -> (Sender, Receiver) {
        let max = match self.peer {
            Peer::Anonymous => JOIN_FRAME_BYTES_MAX,
            Peer::Node(_) => NODE_FRAME_BYTES_MAX,
            Peer::Member(_) => FRAME_BYTES_MAX,
        };
        let sender = Sender { writer, resets_on_drop: false };
        (sender, Receiver { reader, frames: FrameBuffer::default(), max })
    }

    /// Opens a stream. The peer learns of it with the first bytes.
    ///
    /// # Errors
    /// If the session has ended.
    pub async fn open(&self) -> Result<(Sender, Receiver), LinkError> {
        Ok(self.stream(self.wire.open().await?))
    }

    /// The next stream that the peer opened.
    ///
    /// # Errors
    /// If the session has ended.
    pub async fn accept(&self) -> Result<(Sender, Receiver), LinkError> {
        Ok(self.stream(self.wire.accept().await?))
    }

    /// Sends one frame on a new stream and returns the response frame. There is no time limit: use
    /// `rt::timeout`.
    ///
    /// # Errors
    /// If the session ends or the peer does not respond.
    pub async fn call(&self, request: &[u8]) -> Result<Bytes, LinkError> {
        let (mut sender, mut receiver) = self.open().await?;
        // The smaller limit for anonymous peers does not apply to a response.
        receiver.allow_large_frames();
        sender.frame(request).await?;
        sender.finish().await?;
        receiver.frame().await?.ok_or_else(|| LinkError::Closed("the peer gave no answer".into()))
    }

    /// Waits until the session ends, and returns the reason.
    pub async fn closed(&self) -> LinkError {
        self.wire.closed().await
    }

    /// Closes the session and sends the reason to the peer.
    pub fn close(&self, why: &str) {
        self.wire.close(why);
    }

    /// A number that grows when packets of the peer arrive, whether or not their data is read.
    #[must_use]
    pub fn received(&self) -> u64 {
        self.wire.received()
    }

    /// Replaces the transport with one that wraps it.
    #[must_use]
    pub fn wrap(
        self,
        wrap: impl FnOnce(Arc<dyn SessionTransport>) -> Arc<dyn SessionTransport>,
    ) -> Self {
        Self { wire: wrap(self.wire), ..self }
    }
}

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "session with {} at {}", self.peer, self.remote)
    }
}

/// The sending half of a stream. Dropping it ends the stream. `AsyncWrite` writes bytes without
/// framing.
pub struct Sender {
    writer: Writer,
    resets_on_drop: bool,
}

impl Drop for Sender {
    fn drop(&mut self) {
        if self.resets_on_drop {
            self.writer.reset();
        }
    }
}

impl Sender {
    /// Makes the peer read an error if this sender is dropped before it has finished. Bytes without
    /// framing need this, because nothing else tells a part of them from the whole.
    pub fn reset_unless_finished(&mut self) {
        self.resets_on_drop = true;
    }

    /// Sends one frame.
    ///
    /// # Errors
    /// If it is too long or the stream has ended.
    pub async fn frame(&mut self, body: &[u8]) -> Result<(), LinkError> {
        let head = head(body.len(), FRAME_BYTES_MAX)?;
        if body.len() <= SMALL_BYTES {
            let mut both = [0; HEAD_BYTES + SMALL_BYTES];
            both[..HEAD_BYTES].copy_from_slice(&head);
            both[HEAD_BYTES..HEAD_BYTES + body.len()].copy_from_slice(body);
            self.writer.write_all(&both[..HEAD_BYTES + body.len()]).await.map_err(closed_error)?;
        } else {
            self.writer.write_all(&head).await.map_err(closed_error)?;
            self.writer.write_all(body).await.map_err(closed_error)?;
        }
        self.writer.flush().await.map_err(closed_error)
    }

    /// Sends several frames in one write. Long bodies are not copied.
    ///
    /// # Errors
    /// If a frame is too long or the stream has ended.
    pub async fn send_frames(&mut self, bodies: &[Bytes]) -> Result<(), LinkError> {
        let mut chunks = Vec::new();
        let mut copied = Vec::new();
        for body in bodies {
            copied.extend_from_slice(&head(body.len(), FRAME_BYTES_MAX)?);
            if body.len() <= SMALL_BYTES {
                copied.extend_from_slice(body);
            } else {
                chunks.extend([std::mem::take(&mut copied).into(), body.clone()]);
            }
        }
        chunks.extend((!copied.is_empty()).then(|| Bytes::from(copied)));
        self.writer.write_shared(&mut chunks).await.map_err(closed_error)?;
        self.writer.flush().await.map_err(closed_error)
    }

    /// Sends one frame of JSON.
    ///
    /// # Errors
    /// As `frame`.
    pub async fn json(&mut self, body: &impl Serialize) -> Result<(), LinkError> {
        let text =
            serde_json::to_vec(body).map_err(|why| FrameError::Malformed(why.to_string()))?;
        self.frame(&text).await
    }

    /// Ends the stream: the peer reads to its end.
    ///
    /// # Errors
    /// If the session has ended.
    pub async fn finish(&mut self) -> Result<(), LinkError> {
        self.shutdown().await.map_err(closed_error)
    }
}

/// Up to this body size, header and body are copied into one buffer.
const SMALL_BYTES: usize = 1_024;

/// The receiving half of a stream. `AsyncRead` reads the bytes after the last frame, without
/// framing.
pub struct Receiver {
    reader: Reader,
    frames: FrameBuffer,
    max: usize,
}

impl Receiver {
    /// Accepts frames of the size that a member may send.
    pub fn allow_large_frames(&mut self) {
        self.max = FRAME_BYTES_MAX;
    }

    /// Returns the next frame, or `None` at the end of the stream. This is cancel-safe.
    ///
    /// # Errors
    /// If a frame is too long or truncated, or the session has ended.
    pub async fn frame(&mut self) -> Result<Option<Bytes>, LinkError> {
        loop {
            if let Some(body) = self.frames.next(self.max)? {
                return Ok(Some(body));
            }
            if self.reader.read_buf(self.frames.reserve()).await.map_err(closed_error)? == 0 {
                self.frames.end()?;
                return Ok(None);
            }
        }
    }

    /// The next frame, read as JSON; `None` at the end of the stream.
    ///
    /// # Errors
    /// As `frame`, or if it is not what was expected.
    pub async fn json<T: DeserializeOwned>(&mut self) -> Result<Option<T>, LinkError> {
        let Some(body) = self.frame().await? else { return Ok(None) };
        let value =
            serde_json::from_slice(&body).map_err(|why| FrameError::Malformed(why.to_string()))?;
        Ok(Some(value))
    }
}

fn closed_error(why: io::Error) -> LinkError {
    LinkError::Closed(why.to_string())
}

impl AsyncRead for Receiver {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let rest = self.frames.rest();
        if !rest.is_empty() {
            let length = rest.len().min(into.remaining());
            into.put_slice(&rest[..length]);
            rest.advance(length);
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.reader).poll_read(context, into)
    }
}

impl AsyncWrite for Sender {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.writer).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.writer).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.resets_on_drop = false;
        Pin::new(&mut self.writer).poll_shutdown(context)
    }
}
