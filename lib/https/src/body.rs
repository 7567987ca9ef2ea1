//! The one reader of bodies from the network, for servers and for clients.
//!
//! A limit on the length of a body does not limit its memory by itself, for two reasons:
//!
//! - Each piece that hyper returns keeps its whole read buffer alive, so a piece of one byte can
//!   cost 8 KiB. Therefore `pieces` returns copies, and `Buffer` joins them in one allocation.
//! - Many bodies arrive at the same time. Therefore each one counts against a `Share` of a budget.
//!   When the budget is used up, the holder with the most bytes loses its largest shares
//!   (`rt::fair`), so no holder can take the memory that the others need.
//!
//! Memory is allocated only for bytes that have arrived, never for a length that a peer declares.
//! `.clippy.toml` and `tools/tidy` forbid the other ways to read a body.
mod relay;

pub use relay::Relayed;

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use hyper::body::Body;
use rt::fair::{Charge, Slot, Slots};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

/// Why a body was not read. `E` is the error of its connection.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError<E> {
    #[error(transparent)]
    TooLarge(#[from] TooLarge),
    #[error(transparent)]
    Evicted(#[from] Evicted),
    #[error(transparent)]
    Connection(E),
}

/// A body is longer than its limit.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the body is larger than {bytes_max} bytes")]
pub struct TooLarge {
    pub bytes_max: usize,
}

/// A share was taken from its holder.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the memory for bodies is used up, and this peer has the largest part of it")]
pub struct Evicted;

/// The bytes that all bodies of one purpose may use, shared fairly between holders of type `K`.
pub struct Budget<K> {
    slots: Slots<K>,
    bytes_max: usize,
}

impl<K: Ord + Clone> Budget<K> {
    #[must_use]
    pub fn new(bytes_max: usize) -> Self {
        Self { slots: Slots::new(usize::MAX), bytes_max }
    }

    /// Opens a share for one request of `holder`. Its bytes count until the share is dropped.
    #[must_use]
    pub fn share(&self, holder: K) -> Share<K> {
        let slot = self.slots.acquire_busy(holder).expect("the number of shares has no limit");
        Share::of_slot(slot, self.bytes_max)
    }
}

/// The part of a budget that one request or one connection uses.
#[derive(Clone)]
pub struct Share<K: Ord + Clone> {
    slot: Slot<K>,
    budget_bytes: usize,
}

impl<K: Ord + Clone> Share<K> {
    /// Counts bytes for a slot that exists anyway, such as that of a connection. All slots of its
    /// table may have `budget_bytes` together.
    #[must_use]
    pub fn of_slot(slot: Slot<K>, budget_bytes: usize) -> Self {
        Self { slot, budget_bytes }
    }

    /// Counts `bytes` until the result is dropped.
    ///
    /// # Errors
    /// If the share is evicted. The caller must then not allocate these bytes.
    pub fn charge(&self, bytes: usize) -> Result<Charge<K>, Evicted> {
        let charge = self.slot.charge(bytes, self.budget_bytes);
        if self.slot.is_evicted() { Err(Evicted) } else { Ok(charge) }
    }

    /// Runs `work`, which holds charged memory, and drops it if the share is evicted.
    ///
    /// # Errors
    /// If the share is evicted first.
    pub async fn run<T>(&self, work: impl Future<Output = T>) -> Result<T, Evicted> {
        self.slot.run(work).await.ok_or(Evicted)
    }
}

impl<K: Ord + Clone + Send + 'static> Share<K> {
    /// Collects a body. It counts against the share while it arrives, and afterwards until the last
    /// clone of the result is dropped.
    ///
    /// # Errors
    /// If the body is longer than `bytes_max`, the share is evicted, or the connection fails.
    pub async fn read<E>(
        &self,
        pieces: impl Stream<Item = Result<Bytes, E>>,
        bytes_max: usize,
    ) -> Result<Bytes, ReadError<E>> {
        let mut pieces = pin!(pieces);
        let mut buffer = Buffer::new(bytes_max);
        let mut charge = None;
        while let Some(piece) = self.run(pieces.next()).await? {
            let piece = piece.map_err(ReadError::Connection)?;
            let capacity = buffer.capacity_after(&piece)?;
            if capacity > buffer.bytes.capacity() {
                // The old charge ends first, because the buffer would otherwise count twice.
                drop(charge.take());
                charge = Some(self.charge(capacity)?);
            }
            buffer.push(&piece)?;
        }
        Ok(match charge {
            Some(_charge) => Bytes::from_owner(ChargedBody { bytes: buffer.bytes, _charge }),
            None => Bytes::new(),
        })
    }
}

/// Collects a body without a budget. This is only for a program that has a single peer, so that
/// there is nobody to share with.
///
/// # Errors
/// If the body is longer than `bytes_max`, or the connection fails.
pub async fn read_alone<E>(
    pieces: impl Stream<Item = Result<Bytes, E>>,
    bytes_max: usize,
) -> Result<Vec<u8>, ReadError<E>> {
    let mut pieces = pin!(pieces);
    let mut buffer = Buffer::new(bytes_max);
    while let Some(piece) = pieces.next().await {
        buffer.push(&piece.map_err(ReadError::Connection)?)?;
    }
    Ok(buffer.take())
}

/// Joins pieces in one allocation, which is at most twice as large as its content.
pub struct Buffer {
    bytes: Vec<u8>,
    bytes_max: usize,
}

impl Buffer {
    #[must_use]
    pub fn new(bytes_max: usize) -> Self {
        Self { bytes: Vec::new(), bytes_max }
    }

    /// Appends a copy of `piece`.
    ///
    /// # Errors
    /// If the content would exceed the limit. The buffer is then unchanged.
    pub fn push(&mut self, piece: &[u8]) -> Result<(), TooLarge> {
        let capacity = self.capacity_after(piece)?;
        self.bytes.reserve_exact(capacity - self.bytes.len());
        self.bytes.extend_from_slice(piece);
        Ok(())
    }

    /// Returns the content, and leaves the buffer empty.
    pub fn take(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.bytes)
    }

    fn capacity_after(&self, piece: &[u8]) -> Result<usize, TooLarge> {
        let length = self.bytes.len() + piece.len();
        if length > self.bytes_max {
            return Err(TooLarge { bytes_max: self.bytes_max });
        }
        if length <= self.bytes.capacity() {
            return Ok(self.bytes.capacity());
        }
        // Doubling keeps the time for copying linear, however small the pieces are.
        Ok((2 * self.bytes.capacity()).clamp(length, self.bytes_max))
    }
}

/// Returns the data of `body` as it arrives, without trailers. Each piece is a copy, so a caller
/// that keeps it does not keep a read buffer alive.
pub fn pieces<B: Body<Data = Bytes> + Unpin>(
    mut body: B,
) -> impl Stream<Item = Result<Bytes, B::Error>> + Unpin {
    futures::stream::poll_fn(move |context| poll_piece(&mut body, context))
}

fn poll_piece<B: Body<Data = Bytes> + Unpin>(
    body: &mut B,
    context: &mut Context<'_>,
) -> Poll<Option<Result<Bytes, B::Error>>> {
    while let Some(frame) = ready!(Pin::new(&mut *body).poll_frame(context)?) {
        if let Some(data) = frame.data_ref() {
            return Poll::Ready(Some(Ok(Bytes::copy_from_slice(data))));
        }
    }
    Poll::Ready(None)
}

struct ChargedBody<K: Ord + Clone> {
    bytes: Vec<u8>,
    _charge: Charge<K>,
}

impl<K: Ord + Clone> AsRef<[u8]> for ChargedBody<K> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use futures::stream::{iter, pending};

    fn single_bytes(count: usize) -> impl Stream<Item = Result<Bytes, ()>> {
        iter(std::iter::repeat_n(Ok(Bytes::from_static(b"x")), count))
    }

    #[tokio::test]
    async fn the_limit_applies_before_the_body_ends() {
        let share = Budget::new(1_000).share("a");
        assert_eq!(share.read(single_bytes(5), 5).await, Ok("xxxxx".into()));

        let endless = single_bytes(6).chain(pending());
        assert_eq!(share.read(endless, 5).await, Err(TooLarge { bytes_max: 5 }.into()));
        let endless = single_bytes(6).chain(pending());
        assert_eq!(read_alone(endless, 5).await, Err(TooLarge { bytes_max: 5 }.into()));
    }

    #[tokio::test]
    async fn a_stalled_body_of_the_largest_holder_gives_way_to_another_holder() {
        let budget = Budget::new(150);
        let greedy = budget.share("greedy");
        let mut stalled = pin!(greedy.read(single_bytes(128).chain(pending()), 1_000));
        assert!(stalled.as_mut().now_or_never().is_none());

        assert!(budget.share("modest").read(single_bytes(32), 1_000).await.is_ok());
        assert_eq!(stalled.now_or_never(), Some(Err(Evicted.into())));
    }

    #[tokio::test]
    async fn a_complete_body_counts_until_it_is_dropped() {
        let share = Budget::new(100).share("a");
        drop(share.read(single_bytes(64), 64).await.expect("it fits"));
        let _kept = share.read(single_bytes(64), 64).await.expect("the first is gone");
        assert_eq!(share.read(single_bytes(64), 64).await, Err(Evicted.into()));
    }
}
