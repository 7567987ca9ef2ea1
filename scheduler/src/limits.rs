//! Limits and scoring constants of the scheduler.
//!
//! The limits of a decision count work by rule, never by a clock or by cache misses, so all members
//! stop at the same pod.

/// Binds or commands after which a decision ends. The next decision continues with the rest of the
/// queue.
pub const BINDS_MAX: usize = 96;
/// The number of placed pods at which `placeable` stops.
pub const TRIAL_PODS_MAX: usize = 2_000;
/// Pods that one decision marks as unschedulable.
pub const REFUSALS_MAX: usize = 16;
/// Binds of one decision that get a `Scheduled` Event.
pub const SCHEDULED_EVENTS_MAX: usize = 16;
/// Binds of one decision that get an Event while more than `BACKLOG_PODS` are pending. An Event
/// costs about as much as a bind.
pub const SCHEDULED_EVENTS_MAX_IN_BACKLOG: usize = 4;
/// The length of kube-scheduler's queue of Events, beyond which it drops them.
pub const BACKLOG_PODS: u64 = 1_000;
/// Node visits after which a decision starts no further class of pods. Each class counts all of its
/// nodes once.
pub const NODE_VISITS_MAX: usize = 10_000;
/// A class without counters that has bound only one small pod needs no index. It counts one in this
/// many of its nodes.
pub const SINGLE_POD_PARTS: usize = 10;
/// The most classes that are remembered for having had one pod, so that a second pod builds an
/// index.
pub const SINGLE_CLASSES_MAX: usize = 4_096;
/// Bytes of a pod that count as one more visit of each node, because its terms and tolerations are
/// checked there.
pub const VISIT_BYTES: usize = 16 * 1024;
/// Encoded bytes of the writes in one command: half of a log entry.
pub const COMMAND_BYTES_MAX: usize = model::limits::ENTRY_BYTES_MAX / 2;
/// Encoded bytes of one pod's victims and their Events. The rest of the command is left for the pod
/// and the budgets.
pub const VICTIM_BYTES_MAX: usize = COMMAND_BYTES_MAX / 4 * 3;
/// Bytes that each victim counts beside its own, for its new fields and its Event. This also limits
/// the number of writes.
pub const VICTIM_OVERHEAD_BYTES: usize = 4_096;
/// Bytes of a pod that the scheduler binds or preempts. Its writes make a pod larger.
pub const POD_BYTES_MAX: usize = model::limits::OBJECT_BYTES_MAX - 1_024;
/// PersistentVolumeClaims of one pod. Each adds up to two writes to the pod's binding.
pub const CLAIMS_MAX: usize = model::limits::COMMAND_WRITES_MAX / 4;

/// The shortest pause, in milliseconds, before a pod's message is written again when only its
/// counts have changed.
pub const MESSAGE_MILLIS: u64 = 10_000;
/// Milliseconds of that pause for each pending pod.
pub const MESSAGE_MILLIS_PER_POD: u64 = 100;
/// The longest such pause, in milliseconds.
pub const MESSAGE_MILLIS_MAX: u64 = 300_000;

/// About one in this many irrelevant changes of pods and nodes wakes the scheduler. Otherwise its
/// cache would keep old objects in memory, and the next decision would have to read all those
/// changes.
pub const CATCH_UP_CHANGES: u128 = 128;
/// Changes that the journal keeps, plus two for each node. An index that is further behind is
/// cheaper to build again.
pub const JOURNAL_MIN: usize = 32;
/// Estimated bytes of all class indexes.
pub const INDEX_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Estimated bytes of all records of refused nodes.
pub const REFUSAL_RECORD_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Counters of pods that are kept between decisions.
pub const COUNTERS_MAX: usize = 4_096;

/// The best score that a plug-in gives.
pub const SCORE_MAX: i64 = 100;
/// The requests that `NodeResourcesFit` scores for a container without them (upstream:
/// `DefaultMilliCPURequest`).
pub const SCORED_REQUESTS: [(&str, &str); 2] = [("cpu", "100m"), ("memory", "200Mi")];

/// Binds of one namespace that wait for admission. It is half of the keys that may wait for
/// webhooks there, so that the namespace's controllers can still ask.
pub const REVIEWS_PER_NAMESPACE_MAX: usize = 32;
/// Binds that wait for admission, beyond which a namespace may have only one. Each decision reads
/// them all.
pub const REVIEWS_MAX: usize = 512;
/// The shortest pause after a refused bind, in milliseconds. A condition has whole seconds, so at
/// least one second remains.
pub const REFUSED_BIND_MILLIS_MIN: u64 = 2_000;
/// The longest such pause, which is that of controllers.
pub const REFUSED_BIND_MILLIS_MAX: u64 = 30_000;
