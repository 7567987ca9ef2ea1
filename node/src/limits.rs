//! All limits and intervals of the agent.
use api::facts::Thresholds;
use std::time::Duration;

/// The first and the longest back-off before a container restarts (kubelet: `MaxContainerBackOff`).
pub const RESTART_WAIT_FIRST: Duration = Duration::from_secs(10);
pub const RESTART_WAIT_MAX: Duration = Duration::from_secs(300);
/// The back-off is reset for a container that ran this long (kubelet: twice the maximum).
pub const RESTART_BACKOFF_RESET: Duration = Duration::from_secs(600);
/// The first and the longest back-off after a failed pull.
pub const PULL_WAIT_FIRST: Duration = Duration::from_secs(10);
pub const PULL_WAIT_MAX: Duration = Duration::from_secs(300);
/// The first and the longest back-off after any other failed action, report or network update.
pub const MAKE_WAIT_FIRST: Duration = Duration::from_secs(1);
pub const MAKE_WAIT_MAX: Duration = Duration::from_secs(60);
/// The longest back-off after a sandbox could not be created, as in the kubelet. Nothing tells the
/// agent when the daemon of a network plug-in has become ready.
pub const SANDBOX_WAIT_MAX: Duration = Duration::from_secs(10);
/// The bytes of termination messages that the containers of a pod share equally, as in the kubelet.
pub const POD_TERMINATION_MESSAGE_BYTES: usize = 12 * 1_024;
/// The priority of the class `system-node-critical`.
pub const NODE_CRITICAL_PRIORITY: i64 = 2_000_001_000;
/// The time between two searches for orphans while pods may be waiting for the result.
pub(crate) const ORPHAN_SEARCH_SOON: Duration = Duration::from_secs(1);
/// The default termination grace period.
pub const GRACE_PERIOD_DEFAULT: Duration = Duration::from_secs(30);
/// The minimum time between a container's stop signal and SIGKILL (kubelet:
/// `minimumGracePeriodInSeconds`).
pub const STOP_GRACE_MIN: Duration = Duration::from_secs(2);
/// Runs of one container that are kept, so that `logs --previous` works.
pub const ATTEMPTS_KEPT: usize = 2;
/// The setup of a pod's volumes gets an Event if this many checks find it unfinished. They are
/// `MEASURE_EVERY` apart.
pub const SLOW_MOUNT_CHECKS: u32 = 4;
/// Bytes of a config map or secret file tree in one volume.
pub const VOLUME_BYTES_MAX: usize = 32 * 1024 * 1024;
/// The bounds of the bytes in all generated volumes of a pod. Between them, the pod's memory limit
/// applies. Each volume gets at most an equal share.
pub const POD_VOLUMES_BYTES_MIN: usize = 16 * 1024 * 1024;
/// The upper bound of the bytes in all generated volumes of a pod.
pub const POD_VOLUMES_BYTES_MAX: usize = 256 * 1024 * 1024;
/// Bytes of a container's variables, and of its expanded command. Linux usually accepts 2 MiB.
pub const EXPANDED_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The bytes of variables or commands for all containers of a pod. Each container gets at most an
/// equal share.
pub const POD_EXPANDED_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Bytes of the expanded command of a probe.
pub const PROBE_COMMAND_BYTES_MAX: usize = 256 * 1024;
/// The first and the longest back-off for one attempt at each member. A node must reach one before
/// the leader counts it as silent (10 s).
pub const RECONNECT_WAIT_FIRST: Duration = Duration::from_millis(200);
pub const RECONNECT_WAIT_MAX: Duration = Duration::from_secs(5);
/// Checks in a row without a packet of the member, after which a node looks for another.
pub(crate) const SILENT_CHECKS_MAX: u32 = 4;
/// The longest interval of checks at which the node sends pings. With longer intervals, the answers
/// to QUIC's keep-alives suffice, and cost the member less.
pub(crate) const PING_INTERVAL_MAX: Duration = Duration::from_millis(1_200);
/// The delay before the agent also tries the next member (RFC 8305 recommends 250 ms for TCP; a
/// QUIC handshake takes two round trips more on a bad network).
pub const CONNECT_STAGGER: Duration = Duration::from_millis(500);
/// How long a starting agent waits for a session before it uses its state file: if no member
/// answers, and if one does.
pub const MEMBER_WAIT: Duration = Duration::from_secs(10);
pub const ELECTION_WAIT: Duration = Duration::from_secs(30);
/// The step in which the wait for a session is counted, so that neither a jump of the clock nor a
/// pause of the process shortens the wait.
pub const MEMBER_WAIT_STEP: Duration = Duration::from_secs(1);
/// Changes are collected for at least this long before the state file is written.
pub const SAVE_PAUSE_MIN: Duration = Duration::from_secs(1);
/// A large state file is written less often, to stay below this rate. Only the end of a pod is
/// saved at once.
pub const SAVE_BYTES_PER_SECOND: u64 = 256 * 1024;
/// Services, slices and routes of more than this size get their own state file, so that a change of
/// a pod does not write them. A route counts as `ROUTE_BYTES`.
pub const SAVE_TOGETHER_BYTES_MAX: usize = 128 * 1024;
pub const ROUTE_BYTES: usize = 80;
/// A save that takes longer is reported.
pub const SAVE_SLOW: Duration = Duration::from_secs(30);
/// A status report that is not acknowledged within this time is sent again.
pub const REPORT_AGAIN_AFTER: Duration = Duration::from_secs(10);
/// How long a status waits that tells only of progress before a pod's first container. A pod that
/// starts quickly then causes two writes instead of five.
pub const PREPARATION_REPORT_DELAY: Duration = Duration::from_secs(1);
/// The delay before a refused service account token is requested again.
pub const TOKEN_ASK_AGAIN: Duration = Duration::from_secs(5);
/// A service account token is renewed after this time, even if it is valid for longer.
pub const TOKEN_AGE_MAX: Duration = Duration::from_secs(24 * 3_600);
/// A token whose expiry does not fit the node's clock, give or take the tolerance, is renewed after
/// this time.
pub const TOKEN_AGE_MIN: Duration = Duration::from_secs(30);
pub const TOKEN_CLOCK_TOLERANCE: Duration = Duration::from_secs(60);
/// The burst of Events for one object, and the interval between further Events (client-go:
/// `EventSourceObjectSpamFilter`).
pub const EVENTS_BURST: u32 = 25;
pub const EVENT_EVERY: Duration = Duration::from_secs(300);
/// The interval between listings of a pod's containers if nothing changes. Each probe begins with a
/// listing too, so a pod with the default period of ten seconds needs no other.
pub const RELIST_EVERY: Duration = Duration::from_secs(12);
/// The interval between listings if the runtime does not send events.
pub const RELIST_WITHOUT_EVENTS: Duration = Duration::from_secs(1);
/// The time after which a listing of containers or images is cancelled.
pub const LIST_TIMEOUT: Duration = Duration::from_secs(60);
/// The pause between checks of the runtime, and how long a check waits for it.
pub const HEALTH_CHECK_EVERY: Duration = Duration::from_secs(10);
/// How long one check of the runtime may take.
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
/// The interval between measurements of the free resources (kubelet: 10 s). A pod can write a
/// gibibyte in a few seconds.
pub const PRESSURE_CHECK_EVERY: Duration = Duration::from_secs(1);
/// A pod is not evicted if its share of a resource is at most the largest share divided by this. No
/// pod is if all shares together are at most the threshold divided by this.
pub const EVICTION_SHARE_MIN: u64 = 10;
/// A pod causes a shortage if its growth is more than the loss of free space divided by this.
pub const EVICTION_GROWTH_SHARE_MIN: u64 = 4;
/// An eviction waits this long for each halving of the pod's part of all that the machine uses. So
/// of several agents on one machine, the one with the largest pod acts first.
pub const EVICTION_WAIT_STEP: Duration = Duration::from_secs(10);
/// How long the next eviction waits for the removal of the last pod (kubelet: `podCleanupTimeout`).
pub const EVICTION_CLEANUP_WAIT: Duration = Duration::from_secs(30);
/// The longest pause between searches that find no pod to evict.
pub const EVICTION_SEARCH_WAIT_MAX: Duration = Duration::from_secs(16);
/// The free space at which the collection of images starts and ends: a percentage (kubelet:
/// `imageGCHighThresholdPercent` and `imageGCLowThresholdPercent`) or bytes, whichever is less.
pub const IMAGE_COLLECTION_START: (u64, u64) = (15, 4 << 30);
pub const IMAGE_COLLECTION_TARGET: (u64, u64) = (20, 6 << 30);
/// The pause between collections while the disk stays low.
pub const IMAGE_COLLECTION_EVERY: Duration = Duration::from_secs(60);
/// An image stays this long after its last use (kubelet: `imageMinimumGCAge`).
pub const IMAGE_AGE_MIN: Duration = Duration::from_secs(120);
/// The memory that is reserved for the system, the agent and a member, with its bounds.
pub const MEMORY_RESERVED_PERCENT: u64 = 10;
pub const MEMORY_RESERVED_BYTES: (u64, u64) = (128 << 20, 1 << 30);
/// The time for pods to stop when the machine shuts down, and the critical pods' part of it. An
/// ordinary pod gets the default grace period after `SHUTDOWN_UNREADY_WAIT`.
pub const SHUTDOWN_GRACE: Duration = Duration::from_secs(45);
pub const SHUTDOWN_GRACE_CRITICAL: Duration = Duration::from_secs(10);
/// How long a pod's stop waits until the member has stored that it is not ready, and after that.
pub const SHUTDOWN_UNREADY_WAIT: Duration = Duration::from_secs(5);
pub const SHUTDOWN_PROXIES_WAIT: Duration = Duration::from_secs(1);
/// The time after each grace period in which pods are killed and their end is reported.
pub const SHUTDOWN_GROUP_SLACK: Duration = Duration::from_secs(5);
pub const SHUTDOWN_CHECK_EVERY: Duration = Duration::from_millis(500);
/// A new timestamp may precede the previous listing by this much: listings take time, and a status
/// has only whole seconds.
pub const TIMESTAMP_AGE_SLACK: Duration = Duration::from_secs(2);
/// The interval between disk usage measurements of pods that have a storage limit.
pub const MEASURE_EVERY: Duration = Duration::from_secs(10);
/// The interval between updates of the Node's status.
pub const NODE_STATUS_EVERY: Duration = Duration::from_secs(60);
/// The Node updates in which a starting agent sends a changed zone, region or instance type. An
/// update may be lost, but a cloud-controller-manager may also undo each one.
pub const NODE_LABEL_REPORTS_MAX: u32 = 3;
/// The delay of a Node update after the send queue was full or a health check found a change.
pub const REGISTER_AGAIN: Duration = Duration::from_secs(1);
/// Images that a Node lists, and names of each (kubelet: `nodeStatusMaxImages`,
/// `MaxNamesPerImageInNodeStatus`).
pub const NODE_IMAGES_MAX: usize = 50;
pub const NODE_IMAGE_NAMES_MAX: usize = 5;
/// The delay of a session's first certificate check, and the interval between later checks.
pub const CERTIFICATE_ASK_FIRST: Duration = Duration::from_secs(5);
pub const CERTIFICATE_ASK_EVERY: Duration = Duration::from_secs(600);
/// The interval after a failed renewal, and while a renewed certificate does not fit the clock.
pub const CERTIFICATE_ASK_AGAIN: Duration = Duration::from_secs(30);
/// How often a refused node tries its token. After a recovery, an earlier machine's Node may keep
/// the name until it becomes NotReady.
pub(crate) const REJOIN_ATTEMPTS_MAX: u32 = 6;
/// The default of `--max-pods`.
pub const PODS_MAX: u64 = 110;
/// Bytes of one frame of an exec stream.
pub const STREAM_FRAME_MAX: usize = 64 * 1024;
/// The least time from one update of a part of the network to the next, in which changes collect.
pub const SERVICE_SETTLE: Duration = Duration::from_millis(50);
/// After a quiet time, a change waits only this long for those that were written with it.
pub(crate) const FIRST_CHANGE_SETTLE: Duration = Duration::from_millis(3);
/// The longest time for which changes of routes are collected.
pub const ROUTES_SETTLE_MAX: Duration = Duration::from_secs(1);
/// Routes are changed one by one if there are at least this many for each changed one.
pub const ROUTES_PER_CHANGE_MIN: usize = 16;
/// The interval at which routes to other nodes are checked and a few peers are pinged.
pub const ROUTES_EVERY: Duration = Duration::from_secs(30);
/// Policies over a limit that the Node's condition names.
pub const POLICIES_NAMED_MAX: usize = 3;
/// The interval between checks whether another program has deleted the rules of NetworkPolicies.
pub const POLICIES_EVERY: Duration = Duration::from_secs(30);
/// How long a failed pull is shown as `ErrImagePull` before it is shown as `ImagePullBackOff`.
pub const ERROR_SHOWN: Duration = Duration::from_secs(2);
/// Bytes of an HTTP probe's response that are read.
pub const PROBE_BODY_MAX: usize = 10 * 1024;
/// Requests of one HTTP probe or hook that follows redirects, as in the kubelet.
pub const PROBE_REQUESTS_MAX: usize = 10;
/// Messages in each of the queues to and from the member.
pub const MESSAGE_QUEUE_MAX: usize = 1_024;
/// The default timeout of session affinity (Kubernetes: three hours).
pub const SERVICE_AFFINITY_SECONDS: u64 = 10_800;
/// A Service needs rules for each pair of a port and an endpoint or address. This many ports always
/// get all pairs. The Services of a namespace that have more ports share the further pairs.
pub const SERVICE_PORTS_COMPLETE: usize = 8;
/// The further pairs of a port and an endpoint that a namespace's Services share.
pub const SERVICE_PAIRS_SHARED: usize = 8_192;
/// A pair with session affinity has a set of its own, and counts as this many of the shared pairs.
pub const SERVICE_AFFINITY_PAIRS: usize = 32;
/// The interval between checks whether a process has taken or released the port of a load balancer.
pub const SERVICE_PORTS_EVERY: Duration = Duration::from_secs(30);
/// Concurrent streams from members. A session allows a few more, so that the agent can send a
/// refusal.
pub const STREAMS_MAX: usize = link::limits::STREAMS_TO_NODE_MAX as usize - 16;
/// The timeout for receiving a stream's header, and for sending a refusal.
pub const STREAM_HEAD_WAIT: Duration = Duration::from_secs(10);
/// A stream on which no byte moves for this long is ended (kubelet's
/// `streamingConnectionIdleTimeout`).
pub const STREAM_IDLE_MAX: Duration = Duration::from_secs(4 * 3_600);
/// How long a port of a pod may take to accept a forwarded connection.
pub const FORWARD_CONNECT_WAIT: Duration = Duration::from_secs(5);
/// How long a client may keep sending after a forwarded port has closed its side.
pub const STREAM_LINGER: Duration = Duration::from_secs(10);
/// How long the node tries to connect to a further member for its streams. A client waits
/// meanwhile. QUIC repeats a lost first packet after one second, so this allows for one loss.
pub const STREAM_CONNECT_WAIT: Duration = Duration::from_secs(3);
/// How often the node checks that the peer of such a connection is still a member.
pub const STREAM_CONNECTION_CHECK_EVERY: Duration = Duration::from_secs(1);
/// The pause before a stream whose source has failed is reset. A reset discards what the member has
/// not read, so this lets the last bytes arrive first.
pub const STREAM_RESET_DELAY: Duration = Duration::from_millis(500);
/// The default and the minimum of `--container-log-max-size`. One older file is kept.
pub const LOG_FILE_MAX: u64 = 10 * 1024 * 1024;
/// The files that a followed log keeps open for a slow client. They stay on the disk meanwhile. A
/// client that falls further behind gets an error.
pub const LOG_OPEN_FILES_MAX: usize = 3;
/// The intervals at which a followed log is polled for new lines, and its container for its state.
pub const LOG_FOLLOW_EVERY: Duration = Duration::from_millis(100);
pub const LOG_STATE_EVERY: Duration = Duration::from_secs(1);
/// A followed log is read this often even if its file seems unchanged, because a runtime may still
/// write to a file that was rotated.
pub const LOG_REREAD_EVERY: Duration = Duration::from_secs(5);
/// Bytes of a partial log line that are buffered. A longer line is sent in pieces.
pub const LOG_JOIN_MAX: usize = 1024 * 1024;
/// The keys in the record of one private image. Each credential has two (kubelet: 100 Secrets).
pub const PULL_RECORD_KEYS_MAX: usize = 200;
/// Beyond this many records of private images, those of removed images are dropped.
pub const PULL_RECORDS_UNCHECKED_MAX: usize = 1_000;
/// A pod waits this long for an attachment or a driver's token before it gets an Event.
pub const ATTACH_WAIT_SILENT: Duration = Duration::from_secs(30);
/// The longest pause after a failed expansion or republishing of a volume.
pub const VOLUME_UPKEEP_WAIT_MAX: Duration = Duration::from_secs(300);
/// Characters of a plug-in's message that an error repeats.
pub const PLUGIN_MESSAGE_MAX: usize = 1_000;
/// How long a new session waits until the cluster's generation is saved.
pub(crate) const GENERATION_SAVE_MAX: Duration = Duration::from_secs(2);
/// How far a node's clock may be behind the time of its join.
pub(crate) const JOIN_CLOCK_ERROR_MAX: Duration = Duration::from_secs(60);

/// The lowest priority of a pod that the system needs (`system-cluster-critical`).
pub(crate) const CRITICAL_PRIORITY: i64 = 2_000_000_000;

/// The delay of a rare branch in the simulator. It lets the pod change in the meantime.
pub(crate) const RARE_DELAY: Duration = Duration::from_millis(200);

/// How often containers are compared with their limits. A steady leak that takes more than 35
/// seconds to reach the limit is then seen above `MEMORY_THRESHOLDS`.
pub(crate) const FACT_SAMPLE_EVERY: Duration = Duration::from_secs(5);
/// The newest output of a container that is read for one sample. That is about 200 lines a second,
/// and of a busier container only this much counts.
pub(crate) const FACT_OUTPUT_BYTES_MAX: u64 = 128 << 10;
/// The age of the output that a new agent reads again, to learn what is usual.
pub(crate) const FACT_OUTPUT_REREAD: Duration = Duration::from_mins(10);
/// The containers of workloads whose usual output a node remembers for their successors.
pub(crate) const FACT_PREDECESSORS_MAX: usize = 1_000;
/// The earlier samples of a container that are kept. Throttling is averaged over them.
pub(crate) const FACT_SAMPLES_KEPT: usize = 3;
/// The shares of a limit at which a fact begins and ends. They leave time for a sample before the
/// limit is reached.
pub(crate) const MEMORY_THRESHOLDS: Thresholds = Thresholds { begin_percent: 85, end_percent: 75 };
pub(crate) const STORAGE_THRESHOLDS: Thresholds = Thresholds { begin_percent: 85, end_percent: 75 };
pub(crate) const PIDS_THRESHOLDS: Thresholds = Thresholds { begin_percent: 90, end_percent: 75 };
pub(crate) const CONNTRACK_THRESHOLDS: Thresholds =
    Thresholds { begin_percent: 90, end_percent: 75 };
/// The shares of all periods in which a container has used up its CPU quota.
pub(crate) const THROTTLING_THRESHOLDS: Thresholds =
    Thresholds { begin_percent: 50, end_percent: 20 };
