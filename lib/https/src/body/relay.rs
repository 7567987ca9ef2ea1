//! Passes a body from one connection to another, with a limit on the small pieces in between.
//!
//! The send queue of HTTP/2 limits only the bytes of its pieces. If the receiver stops reading, a
//! sender of single bytes could put hundreds of thousands of pieces into that queue.
use bytes::Bytes;
use futures::task::AtomicWaker;
use hyper::body::{Body, Frame, SizeHint};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

/// hyper's smallest read buffer. A larger piece is passed on as it is.
const SMALL_PIECE_BYTES: usize = 8 * 1024;
/// The small pieces of one body that may wait for the receiver.
const WAITING_PIECES_MAX: usize = 64;

/// A body that a proxy forwards, with its trailers. Its consumer must drop each piece after use.
#[derive(Debug)]
pub struct Relayed<B> {
    body: B,
    /// Most bodies are a single piece, and never need this.
    waiting: Option<Arc<WaitingPieces>>,
}

impl<B> Relayed<B> {
    pub fn new(body: B) -> Self {
        Self { body, waiting: None }
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for Relayed<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        if let Some(waiting) = &self.waiting {
            // Register first, so that a piece that is dropped meanwhile still wakes this task.
            waiting.reader.register(context.waker());
            if waiting.count.load(Ordering::Acquire) >= WAITING_PIECES_MAX {
                return Poll::Pending;
            }
        }

        let Some(mut frame) = ready!(Pin::new(&mut self.body).poll_frame(context)?) else {
            return Poll::Ready(None);
        };
        if let Some(data) = frame.data_mut()
            && data.len() < SMALL_PIECE_BYTES
            && !self.body.is_end_stream()
        {
            let waiting = self.waiting.get_or_insert_default().clone();
            waiting.count.fetch_add(1, Ordering::AcqRel);
            *data = Bytes::from_owner(SmallPiece { bytes: data.to_vec(), waiting });
        }
        Poll::Ready(Some(Ok(frame)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[derive(Debug, Default)]
struct WaitingPieces {
    count: AtomicUsize,
    reader: AtomicWaker,
}

struct SmallPiece {
    bytes: Vec<u8>,
    waiting: Arc<WaitingPieces>,
}

impl AsRef<[u8]> for SmallPiece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for SmallPiece {
    fn drop(&mut self) {
        if self.waiting.count.fetch_sub(1, Ordering::AcqRel) == WAITING_PIECES_MAX {
            self.waiting.reader.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::StreamBody;
    use std::task::{Wake, Waker};

    #[derive(Default)]
    struct Wakeups(AtomicUsize);

    impl Wake for Wakeups {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn reading_pauses_until_the_receiver_has_taken_a_small_piece() {
        let source = futures::stream::repeat_with(|| Ok::<_, ()>(Frame::data(Bytes::from("x"))));
        let mut body = Relayed::new(StreamBody::new(source));
        let wakeups = Arc::new(Wakeups::default());
        let waker = Waker::from(wakeups.clone());
        let mut poll = || Pin::new(&mut body).poll_frame(&mut Context::from_waker(&waker));

        let mut queue: Vec<_> = (0..WAITING_PIECES_MAX).map(|_| poll()).collect();
        assert!(queue.iter().all(Poll::is_ready));
        assert!(poll().is_pending());

        queue.truncate(WAITING_PIECES_MAX - 1);
        assert_eq!(wakeups.0.load(Ordering::Relaxed), 1);
        assert!(poll().is_ready());
    }
}
