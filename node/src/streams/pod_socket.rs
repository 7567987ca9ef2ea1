//! A TCP connection to a pod, on which a failure does not look like an end in either direction.
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// Resets its connection if it is closed before its shutdown, even if the agent is killed. So a
/// server does not take a broken upload for a complete one.
pub struct PodSocket {
    stream: TcpStream,
    /// A write has found the connection reset. Linux reports that only once, and a later read
    /// would return an ordinary end.
    was_reset: bool,
}

impl PodSocket {
    /// Takes over a new connection.
    ///
    /// # Errors
    /// If the socket's options cannot be set.
    pub fn new(stream: TcpStream) -> io::Result<Self> {
        stream.set_zero_linger()?;
        Ok(Self { stream, was_reset: false })
    }
}

impl AsyncRead for PodSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = into.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, into))?;
        if self.was_reset && into.filled().len() == before {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for PodSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write(context, bytes));
        if written.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::ConnectionReset) {
            self.was_reset = true;
        }
        Poll::Ready(written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        #[expect(deprecated, reason = "only a linger time above zero can block the thread")]
        self.stream.set_linger(None)?;
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
