//! Limits and timeouts of sessions.
use std::time::Duration;

/// How long a joining machine begins new attempts, and the pause between them. A member opens its
/// firewall only when a token exists, which takes a busy firewalld several seconds.
pub const JOIN_WAIT: Duration = Duration::from_secs(15);
pub const JOIN_RETRY: Duration = Duration::from_millis(500);
/// Bytes of a frame from a peer without a certificate. A join request is short.
pub const JOIN_FRAME_BYTES_MAX: usize = 16 * 1024;
/// Bytes of a node's frame, unless its reader allows more: a hello, a request or a reply.
pub const NODE_FRAME_BYTES_MAX: usize = 64 * 1024;
/// Streams that a node may have open at once on a member.
pub const NODE_STREAMS_MAX: u32 = 16;
/// Streams that a member may have open at once on another member: its calls, and the logs, execs
/// and port-forwards that the other one relays.
pub const MEMBER_STREAMS_MAX: u32 = 256;
/// Streams that a member may have open at once on a node. Most are for the logs that a collector
/// follows.
pub const STREAMS_TO_NODE_MAX: u32 = 1_024;
/// Flow control windows of a stream and of a session. They limit the memory that a peer can use
/// here.
pub const STREAM_WINDOW_BYTES: u32 = 256 * 1024;
pub const SESSION_WINDOW_BYTES: u32 = 1024 * 1024;
/// The window of a session that may carry clients' streams. Those that nobody reads must not fill
/// it, because they would block Raft or a node's reports.
pub(crate) const ALL_STREAMS_WINDOW_BYTES: u32 = 4 * STREAMS_TO_NODE_MAX * STREAM_WINDOW_BYTES;
/// The keep-alive interval of the connecting side, and the idle timeout.
pub const KEEP_ALIVE: Duration = Duration::from_secs(3);
pub const IDLE_MAX: Duration = Duration::from_secs(7);
/// How long connecting to one address, handshake included, may take.
pub const CONNECT_MAX: Duration = Duration::from_secs(5);
/// Incoming sessions whose handshake is in progress, shared fairly between addresses.
pub const HANDSHAKES_MAX: usize = 1_024;
/// Above this number of handshakes, new peers must pass address validation first.
pub const UNVALIDATED_HANDSHAKES_MAX: usize = 64;
/// Handshakes on the members' socket: first for anyone, and then for each validated address.
pub(crate) const UNCOUNTED_HANDSHAKES_A_SECOND: usize = 32;
pub(crate) const ADDRESS_HANDSHAKES_A_SECOND: usize = 16;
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
