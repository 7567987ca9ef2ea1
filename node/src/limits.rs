//! All limits and intervals of a node. Durations are in milliseconds unless the name or type says
//! otherwise.
use std::time::Duration;

/// The first and the longest back-off before a container restarts (kubelet: `MaxContainerBackOff`).
pub const RESTART_WAIT_FIRST: u64 = 10_000;
pub const RESTART_WAIT_MAX: u64 = 300_000;
/// The back-off is reset for a container that ran this long (kubelet: twice the maximum).
pub const RESTART_BACKOFF_RESET: u64 = 600_000;
/// The first and the longest back-off after a failed pull.
pub const PULL_WAIT_FIRST: u64 = 10_000;
pub const PULL_WAIT_MAX: u64 = 300_000;
/// The first and the longest back-off after any other failed action, report or network update.
pub const MAKE_WAIT_FIRST: u64 = 1_000;
pub const MAKE_WAIT_MAX: u64 = 60_000;
/// The default termination grace period.
pub const GRACE_SECONDS: u64 = 30;
/// The minimum time between a container's stop signal and SIGKILL (kubelet:
/// `minimumGracePeriodInSeconds`).
pub const STOP_GRACE_MIN: u64 = 2_000;
/// Runs of one container that are kept, so that `logs --previous` works.
pub const ATTEMPTS_KEPT: usize = 2;
/// Bytes of a termination message (kubelet: 4096).
pub const TERMINATION_MESSAGE_BYTES: usize = 4_096;
/// Bytes and lines of a log that serve as a termination message (kubelet: 2048 and 80), and bytes
/// of a log line's prefix.
pub const TERMINATION_LOG_BYTES: usize = 2_048;
pub const TERMINATION_LOG_LINES: usize = 80;
pub const TERMINATION_LOG_RECORD_MAX: usize = 64;
/// Processes and threads of one container (OpenShift's default). It keeps a fork bomb from using
/// all PIDs of the host.
pub const CONTAINER_PROCESSES_MAX: i64 = 4_096;
/// The levels of a PersistentVolume that the node gives to an `fsGroup`, or deletes in one pass.
/// Each level needs two open files.
pub const VOLUME_DEPTH_MAX: usize = 256;
/// A volume counts as full if its file system has less than this many bytes, and less than 1 %,
/// free.
pub const VOLUME_FREE_BYTES_MIN: u64 = 16 << 20;
/// The setup of a pod's volumes gets an Event if this many checks find it unfinished. They are
/// `MEASURE_EVERY` apart.
pub const SLOW_MOUNT_CHECKS: u64 = 4;
/// Bytes of a config map or secret file tree in one volume.
pub const VOLUME_BYTES_MAX: usize = 8 * 1024 * 1024;
/// The first and the longest back-off between connection attempts. A node must reach a new leader
/// before that counts it as silent (10 s).
pub const RECONNECT_WAIT_FIRST: u64 = 200;
pub const RECONNECT_WAIT_MAX: u64 = 5_000;
/// The first and the longest back-off after a member redirects the agent to the leader.
pub const REDIRECT_WAIT_FIRST: u64 = 50;
pub const REDIRECT_WAIT_MAX: u64 = 2_000;
/// The delay before the agent also tries the next member (RFC 8305 recommends 250 ms for TCP; a
/// QUIC handshake takes two round trips more on a bad network).
pub const CONNECT_STAGGER: Duration = Duration::from_millis(500);
/// How long a starting agent waits for a leader before it uses its state file: if no member
/// answers, and if one does.
pub const LEADER_WAIT_SECONDS: u32 = 10;
pub const ELECTION_WAIT_SECONDS: u32 = 30;
/// Changes are collected for at least this long before the state file is written.
pub const SAVE_PAUSE_MIN: u64 = 1_000;
/// A large state file is written less often, to stay below this rate. Only the end of a pod is
/// saved at once.
pub const SAVE_BYTES_PER_SECOND: u64 = 256 * 1024;
/// A save that takes longer is reported.
pub const SAVE_SLOW: Duration = Duration::from_secs(30);
/// A status report that is not acknowledged within this time is sent again.
pub const REPORT_AGAIN_AFTER: u64 = 10_000;
/// The delay before a refused service account token is requested again.
pub const TOKEN_ASK_AGAIN: u64 = 5_000;
/// A service account token is renewed after this time, even if it is valid for longer.
pub const TOKEN_AGE_MAX: u64 = 24 * 3_600_000;
/// The burst of Events for one object, and the interval between further Events (client-go:
/// `EventSourceObjectSpamFilter`).
pub const EVENTS_BURST: u64 = 25;
pub const EVENT_EVERY: u64 = 300_000;
/// The interval between listings of a pod's containers if nothing changes.
pub const RELIST_EVERY: u64 = 10_000;
/// The interval between listings if the runtime does not send events.
pub const RELIST_WITHOUT_EVENTS: u64 = 1_000;
/// The time after which a listing of containers or images is cancelled.
pub const LIST_TIMEOUT: Duration = Duration::from_secs(60);
/// The pause between checks of the runtime and of resource pressure, and how long a check waits for
/// the runtime.
pub const HEALTH_CHECK_EVERY: Duration = Duration::from_secs(10);
pub const HEALTH_CHECK_WAIT: Duration = Duration::from_secs(5);
/// Consecutive failed runtime checks that make the node NotReady. They take 45 s at most.
pub const HEALTH_FAILURES_MAX: u32 = 3;
/// The thresholds of `MemoryPressure` and `DiskPressure` (kubelet: the defaults of `evictionHard`
/// for memory and `nodefs`).
pub const MEMORY_FREE_BYTES_MIN: u64 = 100 << 20;
pub const DISK_FREE_PERCENT_MIN: u64 = 10;
pub const INODES_FREE_PERCENT_MIN: u64 = 5;
/// A disk with this much free is never under pressure. Unlike with a kubelet, a large disk that is
/// 90 % full stays usable.
pub const DISK_FREE_BYTES_ENOUGH: u64 = 1 << 30;
pub const INODES_FREE_ENOUGH: u64 = 100_000;
/// The threshold of `PIDPressure`. The kubelet has no default for it.
pub const PIDS_FREE_PERCENT_MIN: u64 = 5;
/// How long a pressure condition stays true after its cause has ended (kubelet:
/// `evictionPressureTransitionPeriod`).
pub const PRESSURE_TRANSITION_PERIOD: Duration = Duration::from_secs(300);
/// The interval between disk usage measurements of pods that have a storage limit.
pub const MEASURE_EVERY: u64 = 10_000;
/// The interval between updates of the Node's status.
pub const NODE_STATUS_EVERY: u64 = 60_000;
/// The delay of a Node update after the send queue was full or a health check found a change.
pub const REGISTER_AGAIN: u64 = 1_000;
/// Images that a Node lists, and names of each (kubelet: `nodeStatusMaxImages`,
/// `MaxNamesPerImageInNodeStatus`).
pub const NODE_IMAGES_MAX: usize = 50;
pub const NODE_IMAGE_NAMES_MAX: usize = 5;
/// The delay of a session's first certificate check, and the interval between later checks.
pub const CERTIFICATE_ASK_FIRST: u64 = 5_000;
pub const CERTIFICATE_ASK_EVERY: u64 = 600_000;
/// The node's capacity of pods.
pub const PODS_MAX: u64 = 110;
/// Bytes of one frame of an exec stream.
pub const STREAM_FRAME_MAX: usize = 64 * 1024;
/// Bytes of one line in a log file before it is written as a partial line (CRI: 16 KiB).
pub const LOG_LINE_MAX: usize = 16 * 1024;
/// A log file is rotated beyond this size; one older file is kept (kubelet: 10 MiB).
pub const LOG_FILE_MAX: u64 = 10 * 1024 * 1024;
/// Bytes of a manifest or index of an image, and of a token answer.
pub const MANIFEST_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Bytes of one layer and of one unpacked image, and files in an image. They bound the cost of a
/// hostile image.
pub const LAYER_BYTES_MAX: u64 = 16 * 1024 * 1024 * 1024;
pub const IMAGE_FILES_MAX: u64 = 2_000_000;
/// Redirects followed for one blob.
pub const REDIRECTS_MAX: usize = 5;
/// The timeout for the start of a registry's HTTP response.
pub const REGISTRY_WAIT: u64 = 30_000;
/// How long a whole pull may take.
pub const PULL_TIME_MAX: u64 = 3_600_000;
/// Images that are unpacked at the same time: more would only wait for the disk.
pub const UNPACKS_MAX: usize = 4;
/// How long a shim may take to answer.
pub const SHIM_WAIT: u64 = 15_000;
/// How long a port of a pod may take to accept a forwarded connection.
pub const FORWARD_CONNECT_WAIT: u64 = 5_000;
/// The timeouts of a CRI call, a CRI pull and a CRI exec. An exec returns only when its command has
/// exited.
pub const CRI_WAIT: u64 = 120_000;
pub const CRI_PULL_WAIT: u64 = 1_800_000;
pub const CRI_EXEC_MAX: u64 = 600_000;
/// How often the agent checks that a CRI runtime's network is ready before a sandbox fails, and the
/// interval.
pub const CRI_NETWORK_TRIES: u32 = 20;
pub const CRI_NETWORK_WAIT: u64 = 100;
/// Bytes of one CRI response, which may hold the whole output of an exec (kubelet: 16 MiB).
pub const CRI_MESSAGE_MAX: usize = 16 * 1024 * 1024;
/// Bytes of one request to a shim.
pub const SHIM_REQUEST_MAX: usize = 1024 * 1024;
/// Changes of Services are collected for this long and then applied together.
pub const SERVICE_SETTLE: u64 = 50;
/// The longest time for which changes of routes are collected.
pub const ROUTES_SETTLE_MAX: u64 = 1_000;
/// The interval at which routes to other nodes are checked and a few peers are pinged.
pub const ROUTES_EVERY: u64 = 30_000;
/// How long a peer may leave pings unanswered before the agent reports it.
pub const ROUTES_SILENT: u64 = 5_000;
/// How long a failed pull is shown as `ErrImagePull` before it is shown as `ImagePullBackOff`.
pub const ERROR_SHOWN: u64 = 2_000;
/// Bytes of an HTTP probe's response that are read.
pub const PROBE_BODY_MAX: usize = 10 * 1024;
/// Messages in each of the queues to and from the leader.
pub const MESSAGE_QUEUE_MAX: usize = 1_024;
/// The default timeout of session affinity (Kubernetes: three hours).
pub const SERVICE_AFFINITY_SECONDS: u64 = 10_800;
/// Up to this many endpoints of a Service get an nftables rule each. A map chooses among more.
pub const SERVICE_CHOICES_BY_RULE: usize = 32;
/// Characters of a Service's name in the names of its chains.
pub const SERVICE_NAME_SHOWN: usize = 100;
/// UDP conntrack flows that are deleted after one change of Services. Each deletion starts a
/// process.
pub const SERVICE_FLOWS_CUT_MAX: usize = 256;
/// How long an endpoint may take to accept a forwarded connection before the next is tried.
pub const SERVICE_CONNECT_WAIT: u64 = 3_000;
/// The pause after `accept` failed, for example for lack of file descriptors.
pub const SERVICE_ACCEPT_WAIT: u64 = 50;
/// Concurrent connections of the userspace proxy.
pub const SERVICE_FORWARDS_MAX: usize = 4_096;
/// Open connections to all `healthCheckNodePort`s of a node.
pub const SERVICE_HEALTH_CHECKS_MAX: usize = 256;
/// Milliseconds between checks whether a process has taken or released the port of a load balancer.
pub const SERVICE_PORTS_EVERY: u64 = 30_000;
/// Concurrent streams from members. A session allows a few more, so that the agent can send a
/// refusal.
pub const STREAMS_MAX: usize = 240;
/// The timeout for receiving a stream's header, and for sending a refusal.
pub const STREAM_HEAD_WAIT: u64 = 10_000;
/// A stream on which no byte moves for this long is ended (kubelet's
/// `streamingConnectionIdleTimeout`).
pub const STREAM_IDLE_MAX: u64 = 4 * 3_600_000;
/// How long a client may keep sending after a forwarded port has closed its side.
pub const STREAM_LINGER: u64 = 10_000;
/// The intervals at which a followed log is polled for new lines, and its container for its state.
pub const LOG_FOLLOW_EVERY: u64 = 100;
pub const LOG_STATE_EVERY: u64 = 1_000;
/// Bytes of a partial log line that are buffered. A longer line is sent in pieces.
pub const LOG_JOIN_MAX: usize = 1024 * 1024;
/// The timeout for one upstream DNS server; the longest time that its answer is cached; and how
/// long a stale answer is used while no server responds.
pub const DNS_UPSTREAM_WAIT: u64 = 2_000;
pub const DNS_FRESH_MAX: u64 = 30_000;
pub const DNS_STALE_MAX: u64 = 3_600_000;
/// Upstream answers in the DNS cache.
pub const DNS_KEPT_MAX: usize = 1_000;
/// Concurrent forwarded DNS queries, of all clients and of one client.
pub const DNS_ASKED_MAX: usize = 1_000;
pub const DNS_ASKED_BY_ONE_MAX: usize = 200;
/// Concurrent TCP connections to the DNS server, and their idle timeout.
pub const DNS_CONNECTIONS_MAX: usize = 200;
pub const DNS_IDLE_MAX: u64 = 10_000;
/// How often the agent checks that the host has the DNS server's address before it starts the
/// server, and the interval.
pub const DNS_ADDRESS_LOOKS: u32 = 30;
pub const DNS_ADDRESS_EVERY: u64 = 100;
/// The first and the longest back-off between starts of the DNS server.
pub const DNS_START_WAIT_FIRST: u64 = 500;
pub const DNS_START_WAIT_MAX: u64 = 10_000;
