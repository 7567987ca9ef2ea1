//! Every queue, wait and retry of a running member, in one place.
use std::time::Duration;

/// Bytes of audit events that wait for the disk; with more, requests wait too, or events are lost
/// (`AuditFile::blocking`).
pub const AUDIT_BYTES_MAX: usize = 16 * 1024 * 1024;
/// How long audit events are batched before a write.
pub const AUDIT_BATCH_WAIT: Duration = Duration::from_millis(20);
/// How often idle controllers read the wall clock, which may have jumped past a timer.
pub const CLOCK_POLL: Duration = Duration::from_secs(1);
/// The controllers' loop makes a round at least every `CLOCK_POLL`. A round that takes longer than
/// this shows that the member was paused, or has waited for its majority.
pub const CONTROLLER_PAUSE_MAX: Duration = Duration::from_secs(5);
/// How often a member reads the other voters' clocks.
pub const CLOCK_READ_INTERVAL: Duration = Duration::from_secs(5);
/// A reading of a clock that takes longer is not used.
pub const CLOCK_READ_TIMEOUT: Duration = Duration::from_secs(2);
/// Requests that wait to be written to a standing stream. With more, their callers wait.
pub(crate) const STANDING_QUEUE_MAX: usize = 16;
/// Requests of a standing stream that a member serves at once.
pub(crate) const STANDING_REQUESTS_MAX: usize = 256;
/// The pause before a task that needs a leader starts again.
pub const RESTART_PAUSE: Duration = Duration::from_millis(50);
/// Decisions whose commands are in flight at once.
pub const DECISIONS_IN_FLIGHT_MAX: usize = 256;
/// A namespace with at most this many keys that wait for a decision does not wait for busier ones.
pub(crate) const QUIET_KEYS_MAX: usize = 32;
/// The keys that lost nodes have affected wait while this many of their writes are in flight.
pub(crate) const LOST_NODE_WRITES_MAX: usize = 128;
/// The number of other keys between two keys of lost nodes, which so get every eighth decision.
pub(crate) const KEYS_PER_LOST_NODE_KEY: usize = 7;
/// Decisions in a row before the task yields.
pub const DECISIONS_BURST: usize = 32;
/// The time for decisions and for finding the keys of events, within `SLOW_WINDOW`, that makes a
/// namespace slow. It also ends a turn of a slow lane.
pub const SLOW_WORK: Duration = Duration::from_millis(100);
/// The period over which the work of a namespace is added up.
pub const SLOW_WINDOW: Duration = Duration::from_secs(1);
/// The shortest work that counts towards `SLOW_WORK` or a rest. Shorter work costs about as much as
/// the write that caused it.
pub const COUNTED_WORK_MIN: Duration = Duration::from_millis(2);
/// How long a namespace stays slow.
pub const SLOW_FOR: Duration = Duration::from_secs(300);
/// Threads that work for slow namespaces at once.
pub const SLOW_THREADS_MAX: usize = 2;
/// Waiting work of one slow namespace, beyond which its lane takes no more events.
pub const SLOW_BACKLOG_MAX: usize = 10_000;
/// Bounds of the exponential back-off after a refused or failed decision.
pub const RETRY_MIN: Duration = Duration::from_millis(10);
pub const RETRY_MAX: Duration = Duration::from_secs(10);
/// Bounds of the exponential back-off for a key whose decision hit a bug in its controller.
pub const DEFECT_REST_MIN: Duration = Duration::from_secs(1);
pub const DEFECT_REST_MAX: Duration = Duration::from_secs(300);
/// Decisions per second for one key. A controller above this rate may be triggering itself, and is
/// throttled and logged.
pub const DECISIONS_PER_SECOND_MAX: u32 = 200;
/// The pause before each decision above that rate, in milliseconds. It is short, because a stream
/// of changes also drives a key above the rate.
pub const THROTTLE_PAUSE_MS: u64 = 20;
/// Decisions with writes in one second, from which the controllers are busy. Each key then rests
/// after a decision, one millisecond for each of them, up to `BUSY_REST_MAX`.
pub(crate) const BUSY_DECISIONS_MIN: u64 = 50;
pub(crate) const BUSY_REST_MAX: Duration = Duration::from_millis(250);
/// A key also rests this many times as long as its decision took, from `COUNTED_WORK_MIN` on.
pub(crate) const REST_PER_WORK: u32 = 10;
/// The longest rest of a key.
pub(crate) const REST_MAX: Duration = Duration::from_secs(1);
/// A decision with this many writes needs no rest: its cost follows them, and more may be left.
pub(crate) const BATCH_WRITES_MIN: usize = 64;
/// With this many pods, a follower updates the scheduler's cache at this interval.
pub(crate) const STANDBY_PODS_MIN: usize = 20_000;
pub(crate) const STANDBY_EVERY: Duration = Duration::from_secs(5);
/// Decisions of the scheduler whose durations are kept.
pub const DECISION_TIMINGS_KEPT: usize = 4_096;
/// How long a node may be without a session before it stops being Ready.
pub const NODE_GRACE: Duration = Duration::from_secs(10);
/// The nodes of a lost member get this much time beyond the grace for a lost majority, and more for
/// each of them, because all of them reconnect at once.
pub(crate) const RECONNECT_MIN: Duration = Duration::from_secs(2);
pub(crate) const RECONNECT_PER_NODE: Duration = Duration::from_millis(8);
/// The duration of a kubelet's Lease if it names none, which is the kubelet's own default. Its node
/// stops being Ready `NODE_GRACE` later.
pub const NODE_LEASE_DEFAULT: Duration = Duration::from_secs(40);
/// The longest duration of a Lease that counts.
pub const NODE_LEASE_MAX: Duration = Duration::from_secs(600);
/// How long a member may be without a majority before it closes its nodes' sessions: at least this
/// time, and at least this many election timeouts.
pub(crate) const MAJORITY_GRACE: Duration = Duration::from_secs(4);
pub(crate) const MAJORITY_GRACE_ELECTIONS: u32 = 6;
/// How long a new session waits for a linearizable read, before its node tries another member.
pub(crate) const WELCOME_READ_MAX: Duration = Duration::from_secs(3);
/// The shortest and the longest pause between two reports of presence.
pub(crate) const PRESENCE_PAUSE_MIN: Duration = Duration::from_millis(20);
pub(crate) const PRESENCE_PAUSE_MAX: Duration = Duration::from_secs(1);
/// The most nodes that one report of presence names.
pub(crate) const PRESENCE_NODES_MAX: usize = 10_000;
/// How long a member's last report is recent, and after how long its sessions count as lost.
pub(crate) const PRESENCE_RECENT: Duration = Duration::from_secs(2);
pub(crate) const PRESENCE_SILENCE_MAX: Duration = Duration::from_secs(4);
/// How long the end of a session is remembered at least.
pub(crate) const SESSION_END_KEPT: Duration = Duration::from_secs(60);
/// The interval at which a node checks that it hears its member grows by this much for each node of
/// the cluster, because the members must answer all these checks.
pub(crate) const CHECK_PER_NODE_MS: u64 = 4;
/// The bounds of that interval, which clusters of 100 and of 350 nodes reach.
pub(crate) const CHECK_MS_MIN: u64 = 400;
pub(crate) const CHECK_MS_MAX: u64 = 1_400;
/// How often a session adapts that interval to the size of the cluster.
pub(crate) const CHECK_ADAPTED_EVERY: Duration = Duration::from_secs(60);
/// Sessions that read all their own objects at the same time.
pub(crate) const FIRST_SYNCS_MAX: usize = 4;
/// Sessions move for balance only to a member that has accepted them for this long.
pub(crate) const MOVE_TARGET_AGE: Duration = Duration::from_secs(10);
/// A member may exceed its share of the sessions by one in this many before it moves nodes.
pub(crate) const SHARE_TOLERANCE_PARTS: usize = 20;
/// Nodes that a member asks at once to move, and how long each has been without a report.
pub(crate) const MOVES_AT_ONCE: usize = 50;
pub(crate) const MOVE_QUIET_MIN: Duration = Duration::from_secs(2);
/// How long new streams wait after a node was asked to move, and when it is asked again.
pub(crate) const MOVE_WAIT: Duration = messages::limits::MOVE_MAX.saturating_add(NODE_POLL);
pub(crate) const MOVE_AGAIN: Duration = Duration::from_secs(120);
/// The pause between two groups of nodes that a stopping member asks to move.
pub(crate) const DRAIN_PAUSE: Duration = Duration::from_millis(100);
/// How long a stopping member waits for a node's open streams before it asks the node to move.
pub(crate) const DRAIN_STREAMS_WAIT: Duration = Duration::from_secs(5);
/// How long a stopping member waits for all its nodes to move.
pub(crate) const DRAIN_MAX: Duration = Duration::from_secs(20);
/// A node's connection for streams stays open this long after its last stream, so that a series of
/// requests needs one handshake.
pub(crate) const STREAM_CONNECTION_IDLE: Duration = Duration::from_secs(30);
/// The wait for an answer on such a connection, before a new one is requested. A node leaves a
/// silent member after the same time.
pub(crate) const STREAM_CONNECTION_CHECK_MAX: Duration = Duration::from_secs(2);
/// After a node could not connect, its streams are relayed for this long without another attempt.
pub(crate) const STREAM_CONNECTION_RETRY: Duration = Duration::from_secs(60);
/// A new stream waits for a node's next session until the node has not been heard for this long.
pub(crate) const SESSION_GAP_MAX: Duration = Duration::from_secs(3);
/// The longest time for which a new stream waits for a session.
pub(crate) const SESSION_WAIT_MAX: Duration = Duration::from_secs(20);
/// The pause between two attempts to open such a stream.
pub(crate) const SESSION_WAIT_POLL: Duration = Duration::from_millis(50);
/// The writes of one session that are remembered until its node has received their revisions.
pub(crate) const OWN_WRITES_KEPT: usize = 256;
/// Nodes without a session whose conditions are written at the same time.
pub(crate) const SILENT_NODES_AT_ONCE: usize = 256;
/// How often nodes without a session are checked.
pub const NODE_POLL: Duration = Duration::from_secs(1);
/// The timeout for a peer's first message in a session.
pub const HELLO_TIMEOUT: Duration = Duration::from_secs(5);
/// Bytes of the version that a node reports.
pub const VERSION_BYTES_MAX: usize = 128;
/// Messages queued for one node. Further updates wait in the log.
pub const NODE_QUEUE_MAX: usize = 256;
/// Bytes of the reports of one node that wait. Only a status may be larger alone, and is refused.
pub const NODE_QUEUE_BYTES_MAX: usize = 2 * 1024 * 1024;
/// How often the certificate of a node that does not read is checked.
pub const BLOCKED_SESSION_CHECK: Duration = Duration::from_secs(1);
/// Sessions of one machine on one member, including refused ones.
pub const MACHINE_SESSIONS_MAX: usize = 32;
/// Attempts to write a node's report after write conflicts.
pub const REPORT_RETRIES: u32 = 10;
/// The timeout of a request to another member, and of opening a stream.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// How long joining, or a change of membership, may take.
pub const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a request to join keeps a rotation of the CA from beginning, if it adds no member. It
/// covers `JOIN_TIMEOUT` and the steps before the change of membership.
pub(crate) const JOIN_RESERVATION: Duration = Duration::from_secs(90);
/// How long new joins wait after a join has kept a rotation from beginning. The operator has the
/// time beyond `JOIN_RESERVATION` to ask again.
pub(crate) const ROTATION_RESERVATION: Duration = Duration::from_secs(180);
/// Sessions that one member serves.
pub const SESSIONS_MAX: usize = 100_000;
/// Sessions of peers without a certificate, shared fairly between addresses.
pub const JOINS_MAX: usize = 1_024;
/// Logs, execs and port-forwards on one session, shared fairly between namespaces. The session's
/// other streams stay free for Raft, and for streams that are closing.
pub const POD_STREAMS_MAX: usize = link::limits::MEMBER_STREAMS_MAX as usize * 3 / 4;
/// Followed logs on one connection with a node, besides its `POD_STREAMS_MAX`. That is about seven
/// containers for each of 110 pods.
pub const FOLLOWED_LOGS_MAX: usize = link::limits::STREAMS_TO_NODE_MAX as usize * 3 / 4;
/// A stream from a pod is backlogged if its client has not caught up with it for this long.
pub const STREAM_BACKLOG_AFTER: Duration = Duration::from_secs(10);
/// The backlogged streams of a member, shared fairly between namespaces. Each can hold a full QUIC
/// window, so together they hold 512 MiB.
pub const BACKLOGGED_STREAMS_MAX: usize = 2_048;
/// Requests to connect for streams that a member has under way. Another member relays each, so they
/// must stay far below `POD_STREAMS_MAX` when a collector starts on all nodes at once.
pub(crate) const CONNECT_REQUESTS_MAX: usize = 64;
/// Default lifetimes of join tokens in milliseconds. A member's is shorter, because it grants
/// control of the cluster.
pub const NODE_TOKEN_MS: u64 = 24 * 3_600 * 1_000;
pub const MEMBER_TOKEN_MS: u64 = 3_600 * 1_000;
/// How often the administrator's certificate is checked, and the remaining lifetime at which it is
/// renewed.
pub const CERTIFICATE_POLL: Duration = Duration::from_secs(10);
pub const KUBECONFIG_LEFT_MIN: Duration = Duration::from_secs(10 * 24 * 3_600);
/// The API's certificate is renewed when less than this is left of it.
pub const SERVING_LEFT_MIN: Duration = Duration::from_secs(90 * 24 * 3_600);
/// How often the CA's expiry is checked, and the longest pause after a failure to follow the CA.
pub const AUTHORITY_POLL: Duration = Duration::from_secs(30);
/// After a rotation has ended, API connections are closed so much later, so that its answer
/// arrives. New members are admitted only when no request of such a connection can still run.
pub const OLD_CONNECTIONS_GRACE: Duration = Duration::from_secs(1);
pub const OLD_REQUESTS_GRACE: Duration = Duration::from_secs(3);
/// How long after its join a node may create its Node if its token no longer exists.
pub const REGISTRATION_MAX: Duration = Duration::from_secs(600);
/// How long the session of a refused node stays open. The agent asks about its certificate after
/// 5 s, and gives up waiting for a welcome after 10 s.
pub const REFUSED_SESSION_MAX: Duration = Duration::from_secs(8);
/// How long startup waits for the administrators' role binding.
pub const ADMINISTRATORS_MAX: Duration = Duration::from_secs(10);
/// Log entries returned by one call.
pub const LOG_LINES_MAX: u64 = 1_000;
/// How often an idle node is sent the current revision, from which it can resume.
pub const THROUGH_EVERY: Duration = Duration::from_secs(10);
/// How long a member that starts at a new address waits for a copy of itself at the old one.
pub const COPY_WAIT: Duration = Duration::from_secs(3);
/// How long a member that has moved waits for an address at which no member may be any more.
pub const SEARCH_WAIT: Duration = Duration::from_secs(1);
/// The first and the longest pause before a member that has moved asks again that its addresses be
/// recorded.
pub const MOVE_RETRY_PAUSES: (Duration, Duration) =
    (Duration::from_millis(100), Duration::from_secs(10));
/// How often the leader resolves the host names of members, and how long it waits for one.
pub const RESOLVE_EVERY: Duration = Duration::from_secs(30);
pub const RESOLVE_WAIT: Duration = Duration::from_secs(2);
/// The delay between attempts to join, to bootstrap, and to sign certificates.
pub const SETUP_RETRY_PAUSE: Duration = Duration::from_millis(300);
/// The minimum size of a log segment, whatever the retention limit is.
pub const SEGMENT_BYTES_MIN: u64 = 64 * 1024;
/// The minimum number of segments into which the retained log is divided.
pub const KEPT_SEGMENTS_MIN: u64 = 8;
/// How often a member checks its own health.
pub const HEALTH_POLL: Duration = Duration::from_millis(500);
/// How long and how often a starting member retries while its previous process holds the port or
/// directory.
pub const RELEASE_WAIT_MAX: Duration = Duration::from_secs(3);
pub const RELEASE_POLL: Duration = Duration::from_millis(20);
/// Each session sends the shared feed once in a round, which lasts this long for each session. So
/// sending takes at most a fixed share of a core.
pub(crate) const ROUND_PER_SESSION: Duration = Duration::from_millis(1);
/// A round lasts at most this long, unless less than the minimum would be left for a session.
pub(crate) const ROUND_USUAL_MAX: Duration = Duration::from_secs(1);
pub(crate) const ROUND_PER_SESSION_MIN: Duration = Duration::from_micros(200);
/// An idle node is sent the current revision at most once in this many rounds.
pub(crate) const ROUNDS_PER_IDLE_THROUGH: u32 = 60;
/// A session reads how far its watches are once in this many rounds.
pub(crate) const ROUNDS_PER_WATCH_POSITION: u32 = 8;
/// Steps of the shared feed in a round.
pub(crate) const SHARED_STEPS_PER_ROUND: u32 = 4;
/// The shortest pause between two steps of the shared feed, and the pause without sessions.
pub(crate) const SHARED_PAUSE_MIN: Duration = Duration::from_millis(10);
pub(crate) const SHARED_IDLE_PAUSE: Duration = Duration::from_millis(100);
/// The steps that are kept for slow sessions, and their bytes. A session that is further behind
/// gets the changed objects whole.
pub(crate) const SHARED_STEPS_KEPT: usize = 64;
pub(crate) const SHARED_BYTES_KEPT: usize = 8 * 1024 * 1024;
/// A returning node gets exactly the objects that it has missed if they are no more than this.
pub(crate) const CATCH_UP_EXACT_MAX: usize = 32;
/// A snapshot of the shared feed is used while it is this many times as large as the later steps.
pub(crate) const SNAPSHOT_REUSE_RATIO: usize = 10;
/// Queued messages for a node are sent in one write until it has this many bytes.
pub const NODE_WRITE_BYTES: usize = 16 * 1024;
/// A new leader's controllers get this many events from before its term, up to this age.
pub(crate) const EVENTS_BEFORE_TERM_MAX: usize = 1_024;
pub(crate) const EVENTS_BEFORE_TERM_AGE: Duration = Duration::from_secs(10);
/// A new leader takes no member out of the Service `kubernetes` for this long, because it does not
/// yet know which ones serve.
pub(crate) const SERVICE_REPORTS_WAIT: Duration = Duration::from_secs(2);
/// How long a member that shuts down waits to leave that Service.
pub(crate) const WITHDRAWAL_TIMEOUT: Duration = Duration::from_millis(1_500);
/// How long a leader that shuts down tries to transfer its leadership.
pub const TRANSFER_TIMEOUT: Duration = Duration::from_millis(500);

/// How often the leader looks for work that concerns the cloud.
pub const CLOUD_POLL: Duration = Duration::from_millis(500);
/// How long a call of the cloud provider may take.
pub const CLOUD_CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Commands about the cloud that are submitted together.
pub const CLOUD_COMMANDS_MAX: usize = 128;

/// How long a backup's request waits for a majority, and then for the next entry.
pub const BACKUP_QUORUM_WAIT_MAX: Duration = Duration::from_millis(500);
pub const BACKUP_WAIT_MAX: Duration = Duration::from_millis(500);
/// PBKDF2's iterations for a backup's passphrase (OWASP, 2023), and the most that are accepted.
pub const PASSPHRASE_ITERATIONS: std::num::NonZeroU32 =
    std::num::NonZeroU32::new(600_000).expect("it is not zero");
pub const PASSPHRASE_ITERATIONS_MAX: u32 = 20_000_000;
/// How long `rutter recover` and a recovered member wait for a connection to each former member.
/// QUIC sends its first packet again after a second.
pub const PEER_ANSWER_WAIT: Duration = Duration::from_millis(1_500);
/// The member ids that a cluster may have given out without the recovered log knowing it.
pub const UNKNOWN_MEMBER_IDS_MAX: u64 = 1_000;
/// A recovery raises the revision to this many for each millisecond since 1970. No cluster writes
/// so fast.
pub const FLOOR_REVISIONS_A_MILLISECOND: u64 = 100;
/// The objects that one entry of a recovery corrects. Each may have the largest size.
pub(crate) const CORRECTIONS_AN_ENTRY: usize = 4;
/// How often a backup that follows the cluster records that in the log.
pub const BACKUP_RECORD_INTERVAL: Duration = Duration::from_secs(60);
/// The first and the longest pause between two attempts to tell the former members of a recovery,
/// and the time after which the attempts end.
pub const FORMER_MEMBER_PAUSES: (Duration, Duration) =
    (Duration::from_secs(1), Duration::from_secs(60));
pub const FORMER_MEMBERS_TOLD_FOR: Duration = Duration::from_secs(7 * 24 * 3_600);
/// How long a former member may take to answer. It waits up to five seconds for its majority.
pub const FORMER_MEMBER_ANSWER_WAIT: Duration = Duration::from_secs(10);

/// Keys of controllers that wait for admission webhooks or policies: in all, and in one namespace.
/// Further keys are decided again after a growing pause.
pub const WAITING_KEYS_MAX: usize = 1_024;
pub const WAITING_KEYS_PER_NAMESPACE_MAX: usize = 64;
/// Bytes of the objects that the waiting keys ask about: in all, and in one namespace.
pub const WAITING_BYTES_MAX: usize = 64 * 1024 * 1024;
pub const WAITING_BYTES_PER_NAMESPACE_MAX: usize = 8 * 1024 * 1024;
/// Questions that one key asks in one round, and those of one resource that it asks at once.
pub const QUESTIONS_PER_ROUND_MAX: usize = 256;
pub const QUESTIONS_AT_ONCE_MAX: usize = 16;
/// After this many rounds of questions, a key is decided on the view that it has asked about.
pub const REVIEW_ROUNDS_ON_NEWEST_VIEW: u32 = 2;
/// After this many rounds of questions or conflicts, a key's answers are dropped. It is enough for
/// the questions of the largest command.
pub const REVIEW_ROUNDS_MAX: u32 = 16;
/// The first and the longest pause before a refused write is asked about again.
pub const REFUSAL_PAUSE_FIRST: Duration = Duration::from_secs(1);
pub const REFUSAL_PAUSE_MAX: Duration = Duration::from_secs(30);
/// Names that one problem lists.
pub(crate) const NAMES_SHOWN_MAX: usize = 5;
/// A segment takes at most one of this many parts of the disk.
pub(crate) const DISK_SEGMENTS_MIN: u64 = 64;
/// The log's reserve takes one of this many parts of the disk, and at most `RESERVE_BYTES_MAX`.
pub(crate) const RESERVE_PARTS: u64 = 32;
pub(crate) const RESERVE_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// The reserve of a recording, which ends at a full disk and so need not record deletions there.
pub(crate) const RECORDING_RESERVE_BYTES: u64 = 512 * 1024;
/// How long a member that stops waits for its last checkpoint.
pub(crate) const STOP_CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(5);
/// Encryption keys that are not forgotten.
pub(crate) const KEYS_MAX: usize = 256;
/// Keys in a member's file, with those of rotations that did not complete.
pub(crate) const KEYS_HELD_MAX: usize = 1_024;
/// The ids of forgotten keys that the log keeps for members that return.
pub(crate) const KEYS_FORGOTTEN_MAX: usize = 4_096;
/// Bounds of the pause before a failed step of encryption is repeated.
pub(crate) const ENCRYPTION_RETRY_MIN: Duration = Duration::from_millis(50);
pub(crate) const ENCRYPTION_RETRY_MAX: Duration = Duration::from_secs(30);
/// The Secrets that the leader rewrites at once, by number and by bytes.
pub(crate) const REWRITE_SECRETS: usize = 256;
pub(crate) const REWRITE_BYTES: usize = 1024 * 1024;

/// The history that a cluster for tests keeps in memory.
pub(crate) const TEST_LOG_BYTES: u64 = 512 * 1024 * 1024;
/// The writes in one command of a fork's first entry.
pub(crate) const FORK_COMMAND_WRITES_MAX: usize = 1_000;
/// The delay before reconnecting to a member after a failure.
pub const RECONNECT_PAUSE: Duration = Duration::from_millis(200);

/// Log lines about failed handshakes and refused joins, which anyone can cause.
pub(crate) const STRANGER_LINES_A_MINUTE: usize = 60;
/// Log lines about the Events of one node that were dropped for lack of space.
pub(crate) const DROPPED_EVENT_LINES_A_MINUTE: usize = 1;

/// How long an exec may take to start in a container that is short of CPU. The end of the node's
/// session ends the wait earlier.
pub(crate) const POD_STREAM_START_MAX: Duration = Duration::from_secs(200);
/// The reports of one node that are written at the same time.
pub(crate) const REPORTS_AT_ONCE: usize = 64;

/// The delay of a rare branch in the simulator. It lets several other writes commit first.
pub(crate) const RARE_DELAY: Duration = Duration::from_millis(200);

/// How long the controllers or a session run before a rare branch of the simulator may end them, so
/// that they still make progress.
pub(crate) const RARE_END_AGE_MIN: Duration = Duration::from_secs(3);

/// How often a member lists its manifests. A file must be unchanged for this long to be applied.
pub const MANIFEST_POLL: Duration = Duration::from_secs(1);
/// The bytes of one manifest.
pub const MANIFEST_FILE_BYTES_MAX: usize = 16 << 20;
/// The memory of the decoded objects of one manifest, usually 10 to 30 times its bytes.
pub const MANIFEST_MEMORY_BYTES_MAX: usize = 256 << 20;
/// The manifests and directories below one directory, all of which each poll looks at.
pub const MANIFEST_PATHS_MAX: usize = 50_000;
/// The objects in one part of a manifest that is too large for one command. That leaves four writes
/// for each, as for a Service with its addresses and ports.
pub const MANIFEST_PART_OBJECTS_MAX: usize = 1_000;
/// The bytes of a request that are kept for the record of a manifest: about 100 for each member.
pub const MANIFEST_RECORD_BYTES_MAX: usize = 16 << 10;
/// The warnings of one manifest that `rutter status` shows. The member logs all of them.
pub const MANIFEST_WARNINGS_SHOWN_MAX: usize = 3;
/// How often a manifest may lose a race before that is a problem. Each race has a winner.
pub const MANIFEST_CONFLICTS_UNREPORTED: u32 = 4;
/// An edit that is applied later than this may be older than a change with kubectl.
pub const MANIFEST_PROMPT_WITHIN: Duration = Duration::from_secs(5);
/// The longest pause before a failed manifest is tried again. k3s tries every 15 seconds.
pub const MANIFEST_RETRY_PAUSE_MAX: Duration = Duration::from_secs(15);

/// How long the exporter of traces lets changes gather, so that they share a request.
pub const TRACE_EXPORT_PAUSE: Duration = Duration::from_secs(1);
/// How long a collector may take to answer. This is the default of OpenTelemetry's exporters.
pub const TRACE_EXPORT_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest pause before a failed export is repeated.
pub const TRACE_RETRY_PAUSE_MAX: Duration = Duration::from_secs(15);
/// A failed export is repeated until it succeeds. Only a collector that asks for a pause of more
/// than ten minutes loses the batch.
pub const TRACE_RETRIES: https::retry::Policy = https::retry::Policy {
    retries_max: u32::MAX,
    pause_first: TRACE_EXPORT_PAUSE,
    pause_max: TRACE_RETRY_PAUSE_MAX,
    retry_after_max: Duration::from_secs(600),
};
/// The bytes of a collector's answer, which has at most one message.
pub const TRACE_ANSWER_BYTES_MAX: usize = 64 << 10;
/// The revisions that may wait for a collector. The exporter skips older ones.
pub const TRACE_BACKLOG_MAX: u64 = 100_000;
/// The revisions that a new leader reads again, to continue the traces of its predecessor.
pub const TRACE_TAKEOVER_REVISIONS: u64 = 10_000;
/// A new leader sends the spans of this last period, which its predecessor may not have sent.
pub const TRACE_TAKEOVER_OVERLAP: Duration = Duration::from_secs(5);
/// The characters of a Node's condition that `rutter status` repeats.
pub(crate) const NODE_MESSAGE_SHOWN_MAX: usize = 4_096;
/// The rounds of a migration in one term: one for the format, one for the objects, and two for the
/// commands that have failed or have conflicted with a client's.
pub(crate) const MIGRATION_ROUNDS_MAX: usize = 4;
