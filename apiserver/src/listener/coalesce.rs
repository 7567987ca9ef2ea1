//! Joins the frames of many HTTP/2 streams into one write to their connection.
//!
//! The HTTP/2 library flushes after each data frame, so one event for a hundred watchers of a
//! connection would cost a hundred TLS records and system calls. Here a flush does nothing. The
//! bytes leave after the other tasks that are ready have run; no timer is involved.
use crate::limits::COALESCED_BYTES_MAX;
use bytes::{Buf as _, BytesMut};
use parking_lot::{Mutex, MutexGuard};
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Runs `serve` over `stream`, and sends what it has written whenever it waits. `serve` must write
/// from its own task, and must shut the stream down if its last bytes matter.
///
/// # Errors
/// If the stream cannot be written.
pub(crate) async fn run<S, F>(stream: S, serve: impl FnOnce(Coalescing<S>) -> F) -> io::Result<()>
where
    S: AsyncWrite + Unpin,
    F: Future<Output = ()>,
{
    let own = Coalescing(Arc::new(Mutex::new(Buffered {
        stream,
        bytes: BytesMut::new(),
        unflushed: false,
    })));
    let mut serving = pin!(serve(Coalescing(own.0.clone())));
    let mut yielded = false;
    std::future::poll_fn(|context| {
        if serving.as_mut().poll(context).is_ready() {
            return Poll::Ready(Ok(()));
        }
        let mut buffered = own.lock();
        if buffered.unflushed {
            if yielded {
                ready!(buffered.poll_flush(context))?;
            } else {
                context.waker().wake_by_ref();
            }
            yielded = !yielded;
        }
        Poll::Pending
    })
    .await
}

/// The stream as `serve` sees it.
pub(crate) struct Coalescing<S>(Arc<Mutex<Buffered<S>>>);

struct Buffered<S> {
    stream: S,
    bytes: BytesMut,
    /// Bytes wait here or in the stream's own buffer.
    unflushed: bool,
}

impl<S> Coalescing<S> {
    fn lock(&self) -> MutexGuard<'_, Buffered<S>> {
        self.0.lock()
    }
}

impl<S: AsyncWrite + Unpin> Buffered<S> {
    fn poll_drain(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.bytes.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(context, &self.bytes))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.bytes.advance(written),
            }
        }
        Poll::Ready(Ok(()))
    }

    fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_drain(context))?;
        // An idle connection holds no buffer.
        self.bytes = BytesMut::new();
        ready!(Pin::new(&mut self.stream).poll_flush(context))?;
        self.unflushed = false;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Coalescing<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.lock().stream).poll_read(context, into)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Coalescing<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut buffered = self.lock();
        if buffered.bytes.len() >= COALESCED_BYTES_MAX {
            ready!(buffered.poll_drain(context))?;
        }
        let before = buffered.bytes.len();
        buffered.bytes.reserve(COALESCED_BYTES_MAX - before);
        for part in parts {
            let free = COALESCED_BYTES_MAX - buffered.bytes.len();
            buffered.bytes.extend_from_slice(&part[..part.len().min(free)]);
        }
        buffered.unflushed = true;
        Poll::Ready(Ok(buffered.bytes.len() - before))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut buffered = self.lock();
        ready!(buffered.poll_flush(context))?;
        Pin::new(&mut buffered.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    #[test]
    fn flushed_frames_leave_together_after_other_tasks_have_run() {
        let (near, mut far) = duplex(1_024);
        let mut running = pin!(run(near, async |mut stream| {
            for frame in [b"a", b"b", b"c"] {
                stream.write_all(frame).await.expect("writes");
                stream.flush().await.expect("flushes");
            }
            std::future::pending().await
        }));
        let mut received = || {
            assert!(running.as_mut().now_or_never().is_none());
            let mut bytes = Vec::new();
            far.read_buf(&mut bytes).now_or_never().map(|_| bytes)
        };
        assert_eq!([received(), received(), received()], [None, Some(b"abc".to_vec()), None]);
    }

    #[tokio::test]
    async fn a_slow_reader_bounds_the_buffer_and_gets_every_byte() {
        let sent: Vec<u8> = (0..=250).cycle().take(5 * COALESCED_BYTES_MAX).collect();
        let (near, mut far) = duplex(700);
        let sending = run(near, async |mut stream| {
            for frame in sent.chunks(9_001) {
                stream.write_all(frame).await.expect("writes");
                assert!(stream.lock().bytes.len() <= COALESCED_BYTES_MAX);
            }
            stream.shutdown().await.expect("ends");
        });
        let mut received = Vec::new();
        futures::future::try_join(sending, far.read_to_end(&mut received)).await.expect("no error");
        assert!(received == sent);
    }

    #[tokio::test]
    async fn a_closed_connection_ends_the_run() {
        let (near, _) = duplex(1);
        let ended = run(near, async |mut stream| {
            stream.write_all(b"a").await.expect("is buffered");
            std::future::pending().await
        });
        assert_eq!(ended.await.map_err(|error| error.kind()), Err(io::ErrorKind::BrokenPipe));
    }
}
