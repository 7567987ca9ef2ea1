//! The network below QUIC: real UDP sockets, and the `Datagrams` interface that the simulator
//! implements. Datagrams may be lost, duplicated and reordered.
use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, UdpPoller};
use rt::IgnoreError as _;
use std::fmt::Debug;
use std::io::{self, IoSliceMut};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

/// A datagram socket.
pub trait Datagrams: Send + Sync + Debug + 'static {
    /// Returns the local address.
    fn address(&self) -> SocketAddr;
    /// Sends one datagram without waiting. An oversized datagram is silently lost.
    fn send(&self, to: SocketAddr, bytes: &[u8]);
    /// Receives one datagram, and returns its length and sender.
    fn poll_receive(&self, context: &mut Context<'_>, into: &mut [u8])
    -> Poll<(usize, SocketAddr)>;
}

/// Adapts `Datagrams` to quinn's socket interface.
#[derive(Debug)]
pub(crate) struct Socket(pub(crate) Arc<dyn Datagrams>);

#[derive(Debug)]
struct Writable;

impl AsyncUdpSocket for Socket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(Writable)
    }

    fn try_send(&self, transmit: &Transmit) -> io::Result<()> {
        self.0.send(transmit.destination, transmit.contents);
        Ok(())
    }

    fn poll_recv(
        &self,
        context: &mut Context,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let (Some(buffer), Some(meta)) = (buffers.first_mut(), meta.first_mut()) else {
            return Poll::Ready(Ok(0));
        };
        let (len, addr) = ready!(self.0.poll_receive(context, buffer));
        *meta = RecvMeta { addr, len, stride: len, ecn: None, dst_ip: None };
        Poll::Ready(Ok(1))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.0.address())
    }

    fn may_fragment(&self) -> bool {
        false
    }
}

impl UdpPoller for Writable {
    fn poll_writable(self: Pin<&mut Self>, _: &mut Context) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// Binds a UDP socket to `address`.
pub(crate) fn udp(address: SocketAddr) -> io::Result<std::net::UdpSocket> {
    let socket = std::net::UdpSocket::bind(address)?;
    enlarge_receive_buffer(&socket);
    Ok(socket)
}

pub(crate) fn enlarge_receive_buffer(socket: &std::net::UdpSocket) {
    socket2::SockRef::from(socket)
        .set_recv_buffer_size(crate::limits::UDP_RECEIVE_BYTES)
        .ignore_error("a smaller buffer only costs retransmissions");
}

/// Binds a UDP socket to an ephemeral port: dual-stack if the machine has IPv6, otherwise IPv4.
pub(crate) fn any_udp() -> io::Result<std::net::UdpSocket> {
    let both = || {
        let socket = socket2::Socket::new(
            socket2::Domain::IPV6,
            socket2::Type::DGRAM,
            Some(socket2::Protocol::UDP),
        )?;
        socket.set_only_v6(false)?;
        socket.bind(&SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0)).into())?;
        Ok(socket.into())
    };
    both().or_else(|_: io::Error| udp((Ipv4Addr::UNSPECIFIED, 0).into()))
}
