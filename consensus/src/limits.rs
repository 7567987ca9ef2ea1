//! Limits of queues, batches and timeouts in this crate.
use model::revision::Millis;
use std::time::Duration;

/// Commands that wait for the submit task; more are refused as unavailable.
pub(crate) const QUEUE_COMMANDS_MAX: usize = 65_536;
/// Bytes of one command, so that its entry stays under `model::limits::ENTRY_BYTES_MAX`.
pub(crate) const COMMAND_BYTES_MAX: usize = model::limits::ENTRY_BYTES_MAX - 64 * 1024;
/// Bytes of commands put into one entry, unless one command alone is larger.
pub(crate) const BATCH_BYTES_MAX: usize = 4 * 1024 * 1024;
/// A batch of at least this many bytes is large. The next batch is sent without waiting for a large
/// one.
pub(crate) const BATCH_BYTES_LARGE: usize = 256 * 1024;
/// Large entries (or forwarded batches) in flight at once. Small ones go one at a time.
/// More commands then share an entry, which saves CPU time.
pub(crate) const LARGE_BATCHES_IN_FLIGHT_MAX: usize = 2;
/// The entries that a leader may propose in a burst, before it delays commands that no client waits
/// for.
pub(crate) const PACED_ENTRIES_BURST: u32 = 16;
/// After such a burst, those commands wait until this long after the last entry, unless a client's
/// command joins them.
pub(crate) const PACED_ENTRY_INTERVAL: Duration = Duration::from_millis(10);
/// The number of writes at which delayed commands stop waiting.
pub(crate) const PACED_WRITES_MAX: usize = 64;
/// How long `submit` tries again with the same id before it gives up.
pub(crate) const SUBMIT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a linearizable read waits for a leader and for its own view to catch up.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// Past states that are rebuilt at once. Each needs a thread and its own copy of the state.
pub(crate) const REBUILDS_MAX: usize = 2;
/// How often the history index takes the applied entries. Later ones are folded for a read.
pub(crate) const INDEX_INTERVAL: Duration = Duration::from_millis(250);
/// The longest pause after the history index has failed.
pub(crate) const INDEX_RETRY_PAUSE_MAX: Duration = Duration::from_secs(300);
/// Pause before a retry. A change of leader ends it early.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// Timeout of a batch that is forwarded to the leader.
pub(crate) const FORWARD_WAIT_MAX: Duration = Duration::from_secs(5);
/// How long a leader may take to confirm a read index.
pub(crate) const READ_ROUND_MAX: Duration = Duration::from_secs(2);
/// The next round of reads waits at most this long for the previous one.
pub(crate) const READ_ROUND_INTERVAL_MAX: Duration = Duration::from_millis(50);
/// Base timeout of an append, for the network and the follower's disk. Time for the bytes in flight
/// is added.
pub(crate) const APPEND_WAIT_MAX: Duration = Duration::from_secs(1);
/// The lowest bandwidth, in bytes a second, at which a follower can catch up.
pub(crate) const APPEND_BYTES_A_SECOND_MIN: u64 = 64 * 1024;

/// Interval of the leader's heartbeats, in milliseconds. It does not grow with the election
/// timeout, so a follower with a short timeout can follow a leader with a long one.
/// A heartbeat is sent also just after an append, because leaving it out delays a failover.
pub(crate) const HEARTBEAT_MS: u64 = 60;
/// How often an unanswered heartbeat is repeated. That covers a round trip of 400 ms.
pub(crate) const HEARTBEAT_REPEATS_MAX: u32 = 6;
/// A leader accepts writes for at least this long after it has sent a request that a majority
/// answered. Then it sends nothing for twice as long, so that the others can elect a leader.
pub(crate) const LEADER_LEASE_MIN: Duration = Duration::from_millis(1_200);
/// The range of the random part of the election timeout after one split vote.
pub(crate) const SPLIT_VOTE_SPREAD_MIN: Duration = Duration::from_millis(400);
/// The limit of that range, which doubles with each further split vote.
pub(crate) const SPLIT_VOTE_SPREAD_MAX: Duration = Duration::from_millis(1_600);
/// How often a member tries a consistent read.
pub(crate) const SERVICE_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// How long the leader trusts a member's report of that read.
pub(crate) const SERVICE_REPORT_DURATION: Duration = Duration::from_secs(15);
/// How long a view counts as recent after its confirmation. With one interval of the check, that is
/// less than the ten seconds after which a member without a majority must refuse its clients.
pub(crate) const UNCONFIRMED_MAX: Duration = Duration::from_secs(9);
/// How often a member checks whether its view has become stale.
pub(crate) const FRESHNESS_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A view also counts as recent for this many election timeouts, if that is longer than
/// `UNCONFIRMED_MAX`. An election begins up to 3.6 timeouts after the last heartbeat, and a split
/// vote adds 1.8.
pub(crate) const UNCONFIRMED_ELECTIONS_MAX: u32 = 6;
/// How long a member's requests fail, or a leader is not heard, before it counts as down.
pub(crate) const PEER_SILENCE: Duration = Duration::from_secs(2);
/// How long one sync of the log takes before it is reported as a problem.
pub(crate) const SYNC_STALL: Duration = Duration::from_secs(10);
/// The shortest election timeout, which is the default. With it, writes resume within 500 ms unless
/// the first vote is split.
pub const ELECTION_TIMEOUT_MIN: Duration = Duration::from_millis(100);
/// The longest election timeout.
pub const ELECTION_TIMEOUT_MAX: Duration = Duration::from_secs(5);
/// Entries in one append to a follower.
pub(crate) const APPEND_ENTRIES_MAX: u64 = 512;
/// Appends in flight to one follower.
pub(crate) const APPENDS_IN_FLIGHT_MAX: usize = 8;
/// How long a new commit index waits for the next append to carry it.
pub(crate) const COMMIT_NOTICE_DELAY: Duration = Duration::from_millis(2);
/// How long a follower gets each commit index at once, after it has forwarded commands.
pub(crate) const FORWARDER_DURATION: Duration = Duration::from_millis(100);
/// Bytes of entries that Raft's thread applies at once. More would delay heartbeats.
pub(crate) const INLINE_APPLY_BYTES_MAX: usize = 64 * 1024;
/// The newest entries, which Raft's thread reads itself. Older ones may have to come from the disk.
pub(crate) const INLINE_READ_ENTRIES_MAX: u64 = 8;
/// Append streams that a member tracks, over all senders.
pub(crate) const APPEND_STREAMS_MAX: usize = 1_024;
/// How long an append waits for one that it has overtaken.
pub(crate) const APPEND_ORDER_WAIT_MAX: Duration = Duration::from_millis(200);
/// Bytes of entries in one append to a follower, unless one entry alone is larger.
pub(crate) const APPEND_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Default limit for the bytes of entries that are read at once.
pub(crate) const READ_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Entries between two checkpoints. If the state has more objects than this, their number applies
/// instead.
pub(crate) const SNAPSHOT_ENTRIES: u64 = 50_000;
/// Entries that are applied before the view is published. This bounds the latency of the first of
/// them.
pub(crate) const APPLY_BATCH_ENTRIES_MAX: usize = 64;
/// Entries that Raft keeps before a checkpoint. A follower that lags further receives a snapshot.
pub(crate) const ENTRIES_BEHIND_CHECKPOINT: u64 = 100_000;
/// Checkpoint files that are kept: the newest, and one more in case the newest is damaged.
pub(crate) const CHECKPOINTS_KEPT: usize = 2;
/// In a state with more bytes, a watch does not replay the log from a base snapshot.
pub(crate) const REPLAY_STATE_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// Events read from the history at once for a watch that began in the past.
pub(crate) const REPLAY_BATCH_EVENTS: usize = 1_024;
/// Bytes of a snapshot in one message.
pub(crate) const SNAPSHOT_CHUNK_BYTES: usize = 1024 * 1024;
/// Bytes of a snapshot that a member accepts from another.
pub(crate) const SNAPSHOT_BYTES_MAX: u64 = 16 * 1024 * 1024 * 1024;
/// How long one chunk of a snapshot may take.
pub(crate) const SNAPSHOT_CHUNK_WAIT_MAX: Duration = Duration::from_secs(10);
/// How long a new commit index may stay unwritten.
pub(crate) const COMMIT_FLUSH_DELAY: Duration = Duration::from_secs(1);
/// How long a member that stops waits for its last flush.
pub(crate) const STOP_FLUSH_WAIT: Duration = Duration::from_secs(5);
/// Default retention of the log, by age and by size.
pub(crate) const RETENTION_AGE: Duration = Duration::from_secs(30 * 24 * 3_600);
pub(crate) const RETENTION_BYTES: u64 = 32 * 1024 * 1024 * 1024;
/// How often a member applies the retention policy.
pub(crate) const RETENTION_INTERVAL: Duration = Duration::from_secs(10);
/// How long a jump forward of the log's time must last before retention follows it.
pub(crate) const RETENTION_JUMP_DELAY: Duration = Duration::from_secs(24 * 3_600);
/// How long a jump of the members' clocks must last before the cluster's time follows it.
pub(crate) const JUMP_DELAY: Duration = Duration::from_secs(10);
/// A clock that shows a time before this, the start of 2020, has not been set.
pub(crate) const EARLIEST_TIME: Millis = Millis(1_577_836_800_000);
/// Retention keeps one of this many parts of the disk free, or `RETENTION_FREE_BYTES_MAX` if that
/// is less. A node on the same disk then has no reason to delete images or to evict pods.
pub(crate) const RETENTION_FREE_PARTS: u64 = 5;
pub(crate) const RETENTION_FREE_BYTES_MAX: u64 = 8 * 1024 * 1024 * 1024;
/// The log may always have one of this many parts of the disk, whatever else fills it.
pub(crate) const RETENTION_SHARE_PARTS: u64 = 10;
/// Intervals of retention for which other programs must use space before the log shrinks for them.
/// A pod that fills the disk is evicted sooner.
pub(crate) const RETENTION_SHORTAGE_ROUNDS: u32 = 30;
/// How often a member seals its segment and writes a checkpoint, if it has new entries.
pub(crate) const SEAL_INTERVAL: Duration = Duration::from_secs(3_600);
/// The age at which a checkpoint is replaced, if there are new entries. The newest one keeps the
/// outcomes in memory that have expired since.
pub(crate) const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(600);
/// A checkpoint is also due when the objects that only the newest one keeps in memory have this
/// many bytes, and one of this many parts of the state's.
pub(crate) const REPLACED_BYTES_MIN: u64 = 64 * 1024 * 1024;
pub(crate) const REPLACED_PARTS: u64 = 16;
/// How long a checkpoint waits until the entries of the sealed segment are applied.
pub(crate) const SEAL_WAIT_MAX: Duration = Duration::from_secs(1);
/// A base snapshot is written after the log has grown by this many times its size.
pub(crate) const BASE_INTERVAL_FACTOR: u64 = 8;
/// How often all old files are verified, and the bytes of them in one round of retention.
pub(crate) const VERIFY_INTERVAL: Duration = Duration::from_secs(24 * 3_600);
pub(crate) const VERIFY_ROUND_BYTES: u64 = 32 * 1024 * 1024;
/// Rounds of retention between two requests for history that no member could send.
pub(crate) const FETCH_PAUSE_ROUNDS_MAX: u64 = 256;
/// A disk counts as full if it has no space for a base snapshot. That space is at most one of this
/// many parts of the disk, and at most `BASE_SPACE_BYTES_MAX`.
pub(crate) const BASE_SPACE_PARTS: u64 = 64;
pub(crate) const BASE_SPACE_BYTES_MAX: u64 = 192 * 1024 * 1024;
/// A disk also counts as full without space for one entry. That space is at most one of this many
/// parts of the disk.
pub(crate) const ENTRY_SPACE_PARTS: u64 = 7;
/// How often a member with a full disk measures it again and tells the others.
pub(crate) const ALARM_INTERVAL: Duration = Duration::from_secs(1);
/// How long an alarm holds without being repeated.
pub(crate) const ALARM_DURATION: Duration = Duration::from_secs(4);
/// Pause between the attempts of a leader with a full disk to transfer its leadership.
pub(crate) const FULL_TRANSFER_PAUSE: Duration = Duration::from_secs(10);
/// Pause between the attempts to flush the log while its reserve is used up.
pub(crate) const NO_SPACE_PAUSE: Duration = Duration::from_millis(250);
/// The longest pause between the attempts to save a snapshot on a full disk. It is shorter than
/// `SNAPSHOT_CHUNK_WAIT_MAX`, so that the leader gets the refusal.
pub(crate) const SNAPSHOT_SPACE_PAUSE_MAX: Duration = Duration::from_secs(5);
/// The defaults of `WriteLimits`.
pub(crate) const STATE_BYTES: u64 = 2 * 1024 * 1024 * 1024;
pub(crate) const NAMESPACE_BYTES: u64 = 512 * 1024 * 1024;
pub(crate) const NAMESPACE_DAILY_BYTES: u64 = 8 * 1024 * 1024 * 1024;
/// Bytes that count for each object beside its body.
pub(crate) const OBJECT_OVERHEAD_BYTES: u64 = 128;
/// Upkeep may exceed a limit by one of this many parts.
pub(crate) const UPKEEP_PARTS: u64 = 4;
/// The Events about refused writes may exceed a limit by one of this many parts.
pub(crate) const NOTICE_PARTS: u64 = 8;
/// A node may grow an object's status, and its other fields, to this size at any limit.
pub(crate) const NODE_REPORT_BYTES_MAX: usize = 32 * 1024;
/// Beyond `NODE_REPORT_BYTES_MAX`, a node may add one of this many parts of the state's limit in a
/// day.
pub(crate) const NODE_PARTS: u64 = 16;
/// Bytes by which one step of a deletion may grow an object at a limit.
pub(crate) const DELETION_GROWTH_BYTES_MAX: usize = 4 * 1024;
/// Bytes of a Lease whose renewal counts as upkeep.
pub(crate) const LEASE_BYTES_MAX: usize = 4 * 1024;
/// Revisions between two checkpoints of a backup, or half the number of objects if that is more.
pub(crate) const BACKUP_CHECKPOINT_REVISIONS: u64 = 20_000;
/// A backup writes a base snapshot when its log has grown by this many bytes, and by this multiple
/// of the previous snapshot's size.
pub(crate) const BACKUP_BASE_BYTES_MIN: u64 = 256 * 1024 * 1024;
pub(crate) const BACKUP_BASE_FACTOR: u64 = 4;
/// How often a backup reads each of its files again. Members verify theirs as often.
pub(crate) const BACKUP_VERIFY_EVERY: Duration = Duration::from_secs(24 * 60 * 60);
/// How often a backup reads its last segment, in which damage would cost the newest writes.
pub(crate) const BACKUP_VERIFY_LAST_EVERY: Duration = Duration::from_secs(20);
/// How often a backup repeats a repair that has failed. A member with the entries may have
/// returned.
pub(crate) const BACKUP_REPAIR_EVERY: Duration = Duration::from_secs(10 * 60);
/// State hashes remembered for comparison, one per entry.
pub(crate) const HASHES_KEPT: usize = 4_096;
/// How often the leader compares state hashes with the other members.
pub(crate) const COMPARE_EVERY: Duration = Duration::from_secs(1);
/// Pause before a membership change is retried while another is in progress.
pub(crate) const MEMBERSHIP_RETRY_PAUSE: Duration = Duration::from_millis(50);
/// A joint membership that lasts so long counts as abandoned, and the leader completes its change.
pub(crate) const JOINT_MEMBERSHIP_MAX: Duration = Duration::from_secs(3);
/// Timeout of a membership change. After it the outcome is reported as unknown.
pub(crate) const MEMBERSHIP_WAIT_MAX: Duration = Duration::from_secs(30);
/// Entries that `Member::log` returns at once.
pub(crate) const LOG_LINES_MAX: usize = 10_000;
/// How long `rutter status` names a limit that has refused a write. A pod that fails records an
/// Event at least every five minutes.
pub(crate) const REFUSAL_SHOWN_FOR: Duration = Duration::from_mins(10);

/// Events handed to a watch at once.
pub(crate) const WATCH_BATCH_EVENTS_MAX: usize = 1_024;

/// The delay of a rare branch in the simulator. It is short, because later batches wait behind it.
pub(crate) const RARE_DELAY: Duration = Duration::from_millis(30);

/// The timeout of a rare branch in the simulator. It usually ends while the command is in flight.
pub(crate) const RARE_TIMEOUT: Duration = Duration::from_millis(1);
