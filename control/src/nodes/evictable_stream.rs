//! A stream to a pod that closes when another namespace takes its slot. It closes even if nobody
//! polls it, because its client may have stopped reading.
use link::session::{Receiver, Sender};
use parking_lot::Mutex;
use rt::fair::Slot;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;

/// Both halves of a stream. After an eviction, each operation fails.
pub(super) struct EvictableStream {
    sender: Half<Sender>,
    receiver: Half<Receiver>,
    /// Dropping it ends the task that holds the slot.
    _open: oneshot::Sender<()>,
}

impl EvictableStream {
    pub(super) fn new(sender: Sender, receiver: Receiver, slot: Slot<String>) -> Self {
        let sender = Half::new(sender);
        let receiver = Half::new(receiver);
        let (open, dropped) = oneshot::channel();
        let halves = (Half(sender.0.clone()), Half(receiver.0.clone()));
        rt::spawn("pod stream", async move {
            slot.run(dropped).await;
            halves.0.close();
            halves.1.close();
        });
        Self { sender, receiver, _open: open }
    }
}

/// One half, with the task that polled it last; `None` if it is closed.
struct Half<T>(Arc<Mutex<Option<(T, Waker)>>>);

impl<T: Unpin> Half<T> {
    fn new(half: T) -> Self {
        Self(Arc::new(Mutex::new(Some((half, Waker::noop().clone())))))
    }

    fn close(&self) {
        let open = self.0.lock().take();
        if let Some((_, waker)) = open {
            waker.wake();
        }
    }

    fn poll<R>(
        &self,
        context: &mut Context<'_>,
        operation: impl FnOnce(Pin<&mut T>, &mut Context<'_>) -> Poll<io::Result<R>>,
    ) -> Poll<io::Result<R>> {
        let mut open = self.0.lock();
        let Some((half, waker)) = &mut *open else {
            return Poll::Ready(Err(io::Error::other("this namespace has too many open streams")));
        };
        waker.clone_from(context.waker());
        operation(Pin::new(half), context)
    }
}

impl AsyncRead for EvictableStream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.receiver.poll(context, |receiver, context| receiver.poll_read(context, into))
    }
}

impl AsyncWrite for EvictableStream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.sender.poll(context, |sender, context| sender.poll_write(context, bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.sender.poll(context, AsyncWrite::poll_flush)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.sender.poll(context, AsyncWrite::poll_shutdown)
    }
}
