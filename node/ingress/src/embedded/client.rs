//! The connection of one client, and its timeouts. Requests only set flags, which one slow timer
//! reads.
use crate::limits::{IDLE_TIMEOUT, SILENCE_TIMEOUT};
use hyper::header::HeaderValue;
use rt::fair::{Busy, Slot, Slots, address_holder};
use std::io::{IoSlice, Result};
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::watch;

/// The precision of the timeouts.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct ClientState {
    pub(super) ip: IpAddr,
    /// The IP address as text.
    pub(super) address: HeaderValue,
    pub(super) tls: bool,
    /// Whether the connection should end after its current request.
    pub(super) draining: AtomicBool,
    in_flight: AtomicUsize,
    /// Whether a request has ended since the last check.
    answered: AtomicBool,
    /// Whether bytes were transferred since the last check.
    transferred: AtomicBool,
    /// The connection must close when another client gets this slot.
    pub(super) slot: Slot,
    /// A stopping proxy waits until all receivers are dropped.
    _open: watch::Receiver<()>,
}

/// Counts as a request in flight until it is dropped.
pub(super) struct ActiveRequest {
    pub(super) client: Arc<ClientState>,
    _connection: Busy,
    /// For HTTP/2, the slot of the stream, if there was one.
    stream: Option<Option<Slot>>,
}

impl ClientState {
    pub(super) fn new(ip: IpAddr, tls: bool, slot: Slot, open: watch::Receiver<()>) -> Self {
        let address =
            HeaderValue::try_from(ip.to_string()).expect("an IP address is a valid header value");
        let draining = Default::default();
        let in_flight = Default::default();
        let answered = Default::default();
        let transferred = Default::default();
        Self { ip, address, tls, draining, in_flight, answered, transferred, slot, _open: open }
    }

    /// `streams` limits the requests of a connection that can have many.
    pub(super) fn begin_request(self: &Arc<Self>, streams: Option<&Slots>) -> ActiveRequest {
        self.in_flight.fetch_add(1, Relaxed);
        let stream = streams.map(|streams| streams.acquire_busy(address_holder(self.ip)));
        ActiveRequest { client: self.clone(), _connection: self.slot.busy(), stream }
    }

    /// Completes when the connection has had no request, or has transferred nothing, for too long.
    pub(super) async fn expired(&self) {
        let mut idle = Duration::ZERO;
        let mut silent = Duration::ZERO;
        while idle < IDLE_TIMEOUT && silent < SILENCE_TIMEOUT {
            rt::sleep(CHECK_INTERVAL).await;
            let busy = self.answered.swap(false, Relaxed) || self.in_flight.load(Relaxed) > 0;
            idle = if busy { Duration::ZERO } else { idle + CHECK_INTERVAL };
            silent = if self.transferred.swap(false, Relaxed) {
                Duration::ZERO
            } else {
                silent + CHECK_INTERVAL
            };
        }
    }
}

impl ActiveRequest {
    /// Whether the client's address is within its share of the requests.
    pub(super) fn is_admitted(&self) -> bool {
        self.stream.as_ref().is_none_or(Option::is_some)
    }
}

impl Drop for ActiveRequest {
    fn drop(&mut self) {
        self.client.answered.store(true, Relaxed);
        self.client.in_flight.fetch_sub(1, Relaxed);
    }
}

/// A socket that records its progress.
pub(super) struct ClientStream {
    pub(super) socket: TcpStream,
    pub(super) state: Arc<ClientState>,
}

impl ClientStream {
    fn transfer<T>(&mut self, poll: impl FnOnce(Pin<&mut TcpStream>) -> Poll<T>) -> Poll<T> {
        let result = poll(Pin::new(&mut self.socket));
        if result.is_ready() {
            self.state.transferred.store(true, Relaxed);
        }
        result
    }
}

impl AsyncRead for ClientStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<Result<()>> {
        self.transfer(|socket| socket.poll_read(cx, buffer))
    }
}

impl AsyncWrite for ClientStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<Result<usize>> {
        self.transfer(|socket| socket.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<Result<usize>> {
        self.transfer(|socket| socket.poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
