//! In-memory sessions, which replace QUIC in tests and simulations.
use crate::error::LinkError;
use crate::limits::STREAM_WINDOW_BYTES;
use crate::peer::Peer;
use crate::session::{BoxFuture, Reader, Session, SessionTransport, StreamWriter, Writer};
use parking_lot::Mutex;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::task::{Context, Poll, Waker};
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf, ReadHalf, WriteHalf};
use tokio::sync::{Mutex as AsyncMutex, Notify, mpsc};

/// Returns both ends of a session between `left` and `right`, in that order.
#[must_use]
pub fn pair(left: Peer, right: Peer) -> (Session, Session) {
    let end = Arc::new(CloseState::default());
    let (to_right, from_left) = mpsc::unbounded_channel();
    let (to_left, from_right) = mpsc::unbounded_channel();
    let wire = |send, receive| {
        Arc::new(MemoryTransport { send, receive: AsyncMutex::new(receive), end: end.clone() })
    };
    let left_end = wire(to_right, from_right);
    let right_end = wire(to_left, from_left);
    (Session::new(right, "memory", left_end), Session::new(left, "memory", right_end))
}

type Halves = (Writer, Reader);

/// The writing or the reading end of one direction of a stream.
struct Half<T> {
    stream: T,
    is_reset: Arc<AtomicBool>,
}

fn direction(writer: WriteHalf<DuplexStream>, reader: ReadHalf<DuplexStream>) -> (Writer, Reader) {
    let is_reset = Arc::new(AtomicBool::new(false));
    let writer = Half { stream: writer, is_reset: is_reset.clone() };
    (Box::new(writer), Box::new(Half { stream: reader, is_reset }))
}

impl StreamWriter for Half<WriteHalf<DuplexStream>> {
    fn reset(&mut self) {
        self.is_reset.store(true, SeqCst);
        // The shutdown wakes the reader.
        let closed = Pin::new(self).poll_shutdown(&mut Context::from_waker(Waker::noop()));
        assert!(closed.is_ready(), "a pipe in memory closes at once");
    }
}

impl AsyncWrite for Half<WriteHalf<DuplexStream>> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

impl AsyncRead for Half<ReadHalf<DuplexStream>> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = into.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(context, into);
        if self.is_reset.load(SeqCst) {
            // As with QUIC, the unread bytes are lost.
            into.set_filled(before);
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        read
    }
}

struct MemoryTransport {
    send: mpsc::UnboundedSender<Halves>,
    receive: AsyncMutex<mpsc::UnboundedReceiver<Halves>>,
    end: Arc<CloseState>,
}

/// The close reason, shared by both ends.
#[derive(Default)]
struct CloseState {
    why: Mutex<Option<String>>,
    notify: Notify,
}

impl CloseState {
    fn why(&self) -> Option<LinkError> {
        self.why.lock().clone().map(LinkError::Closed)
    }

    fn set(&self, why: &str) {
        self.why.lock().get_or_insert_with(|| why.to_owned());
        self.notify.notify_waiters();
    }

    async fn wait(&self) -> LinkError {
        loop {
            let mut notify = std::pin::pin!(self.notify.notified());
            // Register before checking, so that no notification is missed.
            notify.as_mut().enable();
            if let Some(why) = self.why() {
                return why;
            }
            notify.await;
        }
    }
}

impl Drop for MemoryTransport {
    fn drop(&mut self) {
        self.end.set("the peer disconnected");
    }
}

impl SessionTransport for MemoryTransport {
    fn open(&self) -> BoxFuture<'_, Result<Halves, LinkError>> {
        Box::pin(async move {
            if let Some(why) = self.end.why() {
                return Err(why);
            }
            let (ours, theirs) = tokio::io::duplex(STREAM_WINDOW_BYTES as usize);
            let (our_reader, our_writer) = tokio::io::split(ours);
            let (their_reader, their_writer) = tokio::io::split(theirs);
            let (our_writer, their_reader) = direction(our_writer, their_reader);
            let (their_writer, our_reader) = direction(their_writer, our_reader);
            let gone = |_| LinkError::Closed("the peer disconnected".into());
            self.send.send((their_writer, their_reader)).map_err(gone)?;
            Ok((our_writer, our_reader))
        })
    }

    fn accept(&self) -> BoxFuture<'_, Result<Halves, LinkError>> {
        Box::pin(async move {
            let mut receive = self.receive.lock().await;
            let ended = async { Err(self.end.wait().await) };
            let disconnected = || LinkError::Closed("the peer disconnected".into());
            rt::race(ended, async { receive.recv().await.ok_or_else(disconnected) }).await
        })
    }

    fn closed(&self) -> BoxFuture<'_, LinkError> {
        Box::pin(self.end.wait())
    }

    fn close(&self, why: &str) {
        self.end.set(why);
    }

    /// A peer in the same process is never silent.
    fn received(&self) -> u64 {
        rt::now().0
    }
}
