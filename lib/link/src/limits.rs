//! Limits and timeouts of sessions, and lifetimes of certificates.
use std::time::Duration;

/// Bytes of one frame. It must fit a log entry (16 MiB at most) and the enclosing message.
pub const FRAME_BYTES_MAX: usize = 24 * 1024 * 1024;
/// Messages are compressed together until they have this many bytes.
pub(crate) const BATCH_BYTES: usize = 64 * 1024;
/// Messages with fewer bytes fit into one packet, and are not compressed.
pub(crate) const BATCH_BYTES_MIN: usize = 1_024;
/// Bytes of a frame from a peer without a certificate. A join request is short.
pub const JOIN_FRAME_BYTES_MAX: usize = 16 * 1024;
/// Streams that a node may have open at once on a member.
pub const NODE_STREAMS_MAX: u32 = 16;
/// Streams that a member may have open at once on a member or on a node: peers' calls, logs, execs,
/// port-forwards.
pub const MEMBER_STREAMS_MAX: u32 = 256;
/// Flow control windows of a stream and of a session. They limit the memory that a peer can use
/// here.
pub const STREAM_WINDOW_BYTES: u32 = 256 * 1024;
pub const SESSION_WINDOW_BYTES: u32 = 1024 * 1024;
/// The keep-alive interval of the connecting side, and the idle timeout.
pub const KEEP_ALIVE: Duration = Duration::from_secs(3);
pub const IDLE_MAX: Duration = Duration::from_secs(7);
/// How long connecting to one address, handshake included, may take.
pub const CONNECT_MAX: Duration = Duration::from_secs(5);
/// Incoming sessions whose handshake is in progress, shared fairly between addresses.
pub const HANDSHAKES_MAX: usize = 1_024;
/// Above this number of handshakes, new peers must pass address validation first.
pub const UNVALIDATED_HANDSHAKES_MAX: usize = 64;
/// A CA certificate is extended when less than this is left of it.
pub(crate) const AUTHORITY_LEFT_MIN: Duration = Duration::from_secs(365 * 24 * 3_600);
/// The certificates of earlier CAs that are remembered. A rotation adds two or three.
pub(crate) const RETIRED_CERTIFICATES_MAX: usize = 64;
/// Lifetime of an API server's certificate.
pub const SERVER_DAYS: u64 = 825;
/// Lifetime of a user's certificate.
pub const PERSON_DAYS: u64 = 30;
/// Lifetime of a node's certificate, the days left when it is renewed, and the lifetime of the
/// first certificate after a join.
pub const NODE_DAYS: u64 = 30;
pub const NODE_RENEWAL_DAYS: u64 = 20;
pub const NEW_NODE_DAYS: u64 = 1;
/// How long a join token may be valid at most.
pub const TOKEN_MAX: Duration = Duration::from_secs(30 * 24 * 3_600);
/// Bytes of a node's or member's name.
pub const NAME_BYTES_MAX: usize = 63;
/// The upper bound for MTU discovery: an Ethernet jumbo frame minus the IP and UDP headers.
pub(crate) const DATAGRAM_BYTES_MAX: u16 = 9_000 - 28;
/// The largest datagram that a node accepts. quinn's send buffer for a session has 13,200 bytes
/// after the handshake, and doubles unless ten datagrams fit into it.
pub(crate) const NODE_DATAGRAM_BYTES_MAX: u16 = 1_320;
/// The receive buffer of a listening socket; Linux caps it at `net.core.rmem_max`. The default of
/// 208 KiB is smaller than a stream's window, so a busy follower would lose packets of a large log
/// entry.
pub const UDP_RECEIVE_BYTES: usize = 4 * 1024 * 1024;
/// quinn reads a socket for 50 µs, and then yields. Behind thousands of busy sessions, the socket's
/// buffer would overflow, so its reader gets up to this many of these turns in a row.
pub(crate) const SOCKET_POLLS_MAX: u32 = 128;
