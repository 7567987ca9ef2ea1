//! A stream to a pod that closes when another namespace takes its slot. It closes even if nobody
//! polls it, because its client may have stopped reading.
//!
//! What a client has not read waits in the stream's QUIC window on this member. The slots of a node
//! bound that memory only for one node, so a stream that stays behind also needs one of the
//! member's slots for backlogs.
use link::session::{Receiver, Sender};
use parking_lot::Mutex;
use rt::fair::{Slot, Slots};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::watch;

/// Both halves of a stream. After an eviction, each operation fails.
pub(super) struct EvictableStream {
    sender: Half<Sender>,
    receiver: Half<Receiver>,
    /// False while the reader waits for the pod. Dropping it ends the task that holds the slots.
    is_behind: watch::Sender<bool>,
}

/// Where a stream counts while its client stays behind.
pub(super) struct Backlog {
    pub(super) slots: Slots<String>,
    pub(super) namespace: String,
    /// How long the client may stay behind without a slot.
    pub(super) grace: Duration,
}

/// Returns when the stream was dropped, or must end because too many streams are backlogged.
async fn watch_backlog(mut is_behind: watch::Receiver<bool>, backlog: Option<Backlog>) {
    loop {
        let was_behind = *is_behind.borrow_and_update();
        let overflow = async {
            let (true, Some(backlog)) = (was_behind, &backlog) else {
                return std::future::pending().await;
            };
            rt::sleep(backlog.grace).await;
            if let Some(slot) = backlog.slots.acquire_busy(backlog.namespace.clone()) {
                slot.evicted().await;
            }
            false
        };
        let goes_on = rt::race(async { is_behind.changed().await.is_ok() }, overflow).await;
        if !goes_on {
            return;
        }
    }
}

impl EvictableStream {
    pub(super) fn new(
        sender: Sender,
        receiver: Receiver,
        slot: Slot<String>,
        backlog: Option<Backlog>,
    ) -> Self {
        let sender = Half::new(sender);
        let receiver = Half::new(receiver);
        let (is_behind, changes) = watch::channel(true);
        let halves = (Half(sender.0.clone()), Half(receiver.0.clone()));
        rt::spawn("pod stream", async move {
            slot.run(watch_backlog(changes, backlog)).await;
            halves.0.close();
            halves.1.close();
        });
        Self { sender, receiver, is_behind }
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
            return Poll::Ready(Err(io::Error::other(
                "this namespace has too many streams that are open or unread",
            )));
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
        let filled = into.filled().len();
        let result =
            self.receiver.poll(context, |receiver, context| receiver.poll_read(context, into));
        // More bytes may be waiting until a read finds none.
        let has_read = into.filled().len() > filled;
        self.is_behind.send_if_modified(|was| std::mem::replace(was, has_read) != has_read);
        result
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

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use link::peer::Peer;
    use testing::eventually_async;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    #[tokio::test]
    async fn only_unread_streams_beyond_the_limit_are_ended() {
        let (session, _node) =
            link::memory::pair(Peer::Member("m1".into()), Peer::Node("n1".into()));
        let slots = Slots::new(3);
        let backlogged = Slots::new(1);
        let open = async || {
            let (sender, receiver) = session.open().await.expect("opens");
            let slot = slots.acquire_busy("a".to_owned()).expect("a slot is free");
            let backlog =
                Backlog { slots: backlogged.clone(), namespace: "a".into(), grace: Duration::ZERO };
            EvictableStream::new(sender, receiver, slot, Some(backlog))
        };

        let mut read = open().await;
        assert!(read.read_u8().now_or_never().is_none());
        let mut unread = open().await;
        eventually_async("one is backlogged", async || (backlogged.taken() == 1).then_some(()))
            .await;
        let mut excess = open().await;
        eventually_async("the second one ends", async || (slots.taken() == 2).then_some(())).await;
        assert!(excess.write_u8(0).await.is_err());
        assert!(read.write_u8(0).await.is_ok() && unread.write_u8(0).await.is_ok());
    }
}
