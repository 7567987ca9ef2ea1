//! Charges a connection for input that waits inside a library, where no reader can count it.
//!
//! A request reads its body only after it is authorized and has a seat. Until then, HTTP/2 queues
//! its DATA frames, and each frame keeps its whole read buffer alive. Flow control does not limit
//! that memory, because a client can fill the buffers with frames that flow control ignores.
//!
//! Those buffers can only hold what the connection has received since the oldest waiting request
//! began. So that number of bytes counts against the budget, until the request starts to read.
//!
//! After an upgrade, the buffers of WebSocket and SPDY hold incomplete messages, and they never
//! shrink. So the first `UPGRADED_BYTES_CHARGED` that arrive then count until the connection ends.
use crate::http::request::Duplex;
use crate::limits::UPGRADED_BYTES_CHARGED;
use crate::limits::holder::Holder;
use https::body::Share;
use parking_lot::Mutex;
use rt::fair::Charge;
use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The requests of one connection that have not started to read their bodies. Clones share them.
#[derive(Clone)]
pub(super) struct UnreadBodies(Arc<Mutex<Waiting>>);

/// Counts a body as unread until it is dropped.
pub(super) struct UnreadBody {
    all: UnreadBodies,
    number: u64,
}

/// A connection that reports what it receives.
pub(super) struct Metered {
    stream: Box<dyn Duplex>,
    unread: UnreadBodies,
}

struct Waiting {
    share: Share<Holder>,
    /// All bytes that the connection has received.
    received: u64,
    next_number: u64,
    /// The value of `received` when each waiting request began, in the order of their arrival.
    starts: BTreeMap<u64, u64>,
    /// The value of `received` when the connection was upgraded.
    upgraded_at: Option<u64>,
    charged_bytes: u64,
    charge: Option<Charge<Holder>>,
}

impl UnreadBodies {
    pub(super) fn new(share: Share<Holder>) -> Self {
        let waiting = Waiting {
            share,
            received: 0,
            next_number: 0,
            starts: BTreeMap::new(),
            upgraded_at: None,
            charged_bytes: 0,
            charge: None,
        };
        Self(Arc::new(Mutex::new(waiting)))
    }

    pub(super) fn meter(&self, stream: Box<dyn Duplex>) -> Metered {
        Metered { stream, unread: self.clone() }
    }

    /// Notes that the connection carries another protocol from now on.
    pub(super) fn note_upgrade(&self) {
        let mut waiting = self.0.lock();
        waiting.upgraded_at = Some(waiting.received);
    }

    /// Registers a request whose body may arrive from now on.
    pub(super) fn add(&self) -> UnreadBody {
        let mut waiting = self.0.lock();
        let number = waiting.next_number;
        waiting.next_number += 1;
        let start = waiting.received;
        waiting.starts.insert(number, start);
        UnreadBody { all: self.clone(), number }
    }
}

impl Drop for UnreadBody {
    fn drop(&mut self) {
        let mut waiting = self.all.0.lock();
        waiting.starts.remove(&self.number);
        waiting.update_charge();
    }
}

impl Waiting {
    fn update_charge(&mut self) {
        let bytes = match (self.upgraded_at, self.starts.first_key_value()) {
            (Some(start), _) => (self.received - start).min(UPGRADED_BYTES_CHARGED),
            (None, Some((_, oldest))) => self.received - oldest,
            (None, None) => 0,
        };
        // All connections share the lock of the budget, and most calls change nothing.
        if bytes == self.charged_bytes {
            return;
        }

        self.charged_bytes = bytes;
        // The old charge ends first, because its bytes would otherwise count twice.
        self.charge = None;
        // An eviction needs no handling here, because it ends the connection's task.
        self.charge = self.share.charge(usize::try_from(bytes).unwrap_or(usize::MAX)).ok();
    }
}

impl AsyncRead for Metered {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = into.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, into))?;

        let mut waiting = self.unread.0.lock();
        waiting.received += (into.filled().len() - before) as u64;
        waiting.update_charge();
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Metered {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
