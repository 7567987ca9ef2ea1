//! Gives the sessions between members their own socket on the link port, so that the packets of
//! nodes cannot delay or displace theirs. The kernel chooses the socket by the first bytes of a
//! packet's connection id (`SO_ATTACH_REUSEPORT_CBPF` in socket(7); RFC 9000, section 17).
//!
//! The choice grants no rights: both sockets accept every peer, and check its certificate.
use quinn::{ConnectionId, ConnectionIdGenerator};
use quinn_proto::InvalidCid;
use std::io;
use std::net::UdpSocket;
use std::time::Duration;

/// Bytes of a connection id. A restarted member resets only sessions whose ids have this length.
const ID_BYTES: usize = 8;

/// One of the two sockets, as the first two bytes of its connection ids. The others are random:
/// quinn's default ids are checked with a per-process key, so packets from before a restart would
/// be dropped without a reset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SocketRole {
    /// The socket for nodes and joining machines, or the only one.
    General = 0x5247,
    Members = 0x524d,
}

impl SocketRole {
    fn prefix(self) -> [u8; 2] {
        (self as u16).to_be_bytes()
    }

    /// Returns a client's initial destination connection id, which leads to this socket of the
    /// server. It must be unpredictable (RFC 9000, section 7.2).
    pub(crate) fn initial_connection_id(self) -> ConnectionId {
        let mut id = [rt::random().to_le_bytes(), rt::random().to_le_bytes()];
        id[0][..2].copy_from_slice(&self.prefix());
        ConnectionId::new(id.as_flattened())
    }
}

impl ConnectionIdGenerator for SocketRole {
    fn generate_cid(&mut self) -> ConnectionId {
        let mut id = rt::random().to_le_bytes();
        id[..2].copy_from_slice(&self.prefix());
        ConnectionId::new(&id)
    }

    /// A network card may join packets for both sockets (GRO). The other socket's packet then
    /// counts as lost, because a stateless reset would end its session.
    fn validate(&self, id: &ConnectionId) -> Result<(), InvalidCid> {
        let other = match self {
            Self::General => Self::Members,
            Self::Members => Self::General,
        };
        if id.starts_with(&other.prefix()) { Err(InvalidCid) } else { Ok(()) }
    }

    fn cid_len(&self) -> usize {
        ID_BYTES
    }

    fn cid_lifetime(&self) -> Option<Duration> {
        None
    }
}

/// Binds the members' socket to the address of `general`. That one was bound without
/// `SO_REUSEPORT`, so a second member on the port still fails.
///
/// # Errors
/// If the kernel cannot steer packets. `general` then receives all of them.
#[cfg(target_os = "linux")]
pub(crate) fn bind_for_members(general: &UdpSocket) -> io::Result<UdpSocket> {
    use nix::sys::socket::{setsockopt, sockopt};
    use socket2::{Domain, Protocol, Socket, Type};

    let address = general.local_addr()?;
    let members = Socket::new(Domain::for_address(address), Type::DGRAM, Some(Protocol::UDP))?;
    setsockopt(general, sockopt::ReusePort, &true)?;
    setsockopt(&members, sockopt::ReusePort, &true)?;
    members.bind(&address.into())?;

    let mut instructions = program();
    let len = instructions.len() as u16;
    let program = nix::libc::sock_fprog { len, filter: instructions.as_mut_ptr() };
    setsockopt(&members, sockopt::AttachReusePortCbpf, &program)?;

    let members = members.into();
    crate::datagrams::enlarge_receive_buffer(&members);
    Ok(members)
}

/// Fails, because only Linux can steer packets. The general socket then receives all of them.
#[cfg(not(target_os = "linux"))]
pub(crate) fn bind_for_members(_: &UdpSocket) -> io::Result<UdpSocket> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Returns the index of a packet's socket, in the order of binding. An unknown id in a long header
/// begins a session of an earlier version. In a short header it may be a stateless reset, which
/// only the members' socket needs.
#[cfg(target_os = "linux")]
fn program() -> [nix::libc::sock_filter; 8] {
    use nix::libc::{self, BPF_ABS, BPF_B, BPF_H, BPF_JEQ, BPF_JMP, BPF_JSET, BPF_LD, BPF_RET};
    const LONG_HEADER: u32 = 0x80;
    const LONG_ID_OFFSET: u32 = 6;
    const SHORT_ID_OFFSET: u32 = 1;
    // A jump skips `jt` instructions if its condition holds, and otherwise `jf`.
    let instruction = |code: u32, k, jt, jf| libc::sock_filter { code: code as u16, jt, jf, k };
    [
        instruction(BPF_LD | BPF_B | BPF_ABS, 0, 0, 0),
        instruction(BPF_JMP | BPF_JSET, LONG_HEADER, 0, 2),
        instruction(BPF_LD | BPF_H | BPF_ABS, LONG_ID_OFFSET, 0, 0),
        instruction(BPF_JMP | BPF_JEQ, SocketRole::Members as u32, 3, 2),
        instruction(BPF_LD | BPF_H | BPF_ABS, SHORT_ID_OFFSET, 0, 0),
        instruction(BPF_JMP | BPF_JEQ, SocketRole::General as u32, 0, 1),
        instruction(BPF_RET, 0, 0, 0),
        instruction(BPF_RET, 1, 0, 0),
    ]
}

#[cfg(test)]
mod tests {
    use super::SocketRole::{General, Members};
    use super::*;

    #[test]
    fn the_connection_id_chooses_the_socket() {
        let general = UdpSocket::bind("127.0.0.1:0").expect("binds");
        let members = bind_for_members(&general).expect("binds");
        let address = general.local_addr().expect("an address");
        assert!(UdpSocket::bind(address).is_err(), "the port is taken");

        let long = |id: &[u8]| [&[0xc0, 0, 0, 0, 1, 16], id].concat();
        let short = |id: &[u8]| [&[0x40], id].concat();
        let ids = [General, Members].map(|mut role| role.generate_cid());
        let sender = UdpSocket::bind("127.0.0.1:0").expect("binds");
        for (packet, socket) in [
            (long(&General.initial_connection_id()), &general),
            (long(&Members.initial_connection_id()), &members),
            (long(&[7; 16]), &general),
            (short(&ids[0]), &general),
            (short(&ids[1]), &members),
            (short(&[7; 8]), &members),
        ] {
            sender.send_to(&packet, address).expect("sends");
            socket.set_read_timeout(Some(Duration::from_secs(5))).expect("sets");
            let mut received = [0; 32];
            let length = socket.recv(&mut received).expect("the packet arrives at this socket");
            assert_eq!(received[..length], packet);
        }
    }
}
