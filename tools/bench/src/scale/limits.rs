//! The limits, intervals and goals of the benchmark.
use std::time::Duration;

/// The members' `--state-bytes`. The largest size, with its Events, comes close to the default.
pub(super) const STATE_GIBIBYTES: u64 = 8;
/// The run stops if the machine has less memory left. Members are protected from the OOM killer, so
/// other programs would die.
pub(super) const MEMORY_LEFT_BYTES_MIN: u64 = 768 << 20;

/// Protocol nodes that share a UDP socket and a loopback address.
pub(super) const NODES_PER_SOCKET: usize = 25;
/// Nodes that have started and are not Ready yet.
pub(super) const JOINING_NODES_MAX: usize = 100;
/// The read buffer of a protocol node.
pub(super) const READ_BYTES: usize = 16 * 1024;
/// The usual and the shortest interval between an agent's reports of usage.
pub(super) const USAGE_EVERY: Duration = Duration::from_secs(15);
pub(super) const USAGE_PAUSE_MIN: Duration = Duration::from_secs(2);
/// How long an agent waits for the answer to its hello.
pub(super) const WELCOME_MAX: Duration = Duration::from_secs(10);

/// Pods that the fill has asked for and that are not available yet.
pub(super) const STARTING_PODS_MAX: usize = 1_000;
/// Clients that create the workload. Each waits until its Deployment is complete.
pub(super) const FILL_CLIENTS: usize = 100;
/// Nodes that send statuses in the phase reports, one at a time each.
pub(super) const REPORTING_NODES_MAX: usize = 64;
/// A request is repeated at the next member after this time, or after an error and this pause.
pub(super) const REQUEST_MAX: Duration = Duration::from_secs(60);
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How long the benchmark waits for the members' status, and for its own first objects.
pub(super) const ANSWER_MAX: Duration = Duration::from_secs(60);

/// How often a phase checks whether it has ended.
pub(super) const POLL: Duration = Duration::from_millis(50);
pub(super) const MEMORY_EVERY: Duration = Duration::from_millis(500);
pub(super) const PROGRESS_EVERY: Duration = Duration::from_secs(5);
/// A phase's work has ended when the revision grows by no more than this in this time.
pub(super) const QUIET_REVISIONS_MAX: u64 = 10;
pub(super) const QUIET_WINDOW: Duration = Duration::from_secs(1);
pub(super) const SETTLE_MAX: Duration = Duration::from_secs(60);
/// Nodes without a session are NotReady this long after a leader was killed.
pub(super) const FAILOVER_MIN: Duration = Duration::from_secs(15);
/// The probes continue this long for each node that became NotReady, while the controllers remove
/// its endpoints.
pub(super) const PROBING_PER_LOST_NODE: Duration = Duration::from_millis(80);

/// The pauses between two probes of a kind.
pub(super) const REQUEST_PROBE_PAUSE: Duration = Duration::from_millis(250);
pub(super) const LIST_PROBE_PAUSE: Duration = Duration::from_secs(5);
pub(super) const POD_PROBE_PAUSE: Duration = Duration::from_millis(500);
/// How often the readiness probe looks at the agents and asks the DNS server.
pub(super) const READINESS_POLL: Duration = Duration::from_millis(20);
pub(super) const DNS_ANSWER_MAX: Duration = Duration::from_millis(500);

pub(super) const GOAL_REQUEST: Duration = Duration::from_secs(1);
pub(super) const GOAL_LIST: Duration = Duration::from_secs(30);
pub(super) const GOAL_POD_START: Duration = Duration::from_secs(5);
pub(super) const GOAL_READINESS: Duration = Duration::from_secs(2);
/// A rollout has kept its rate if it ends at most this much later than the rate demands.
pub(super) const GOAL_ROLLOUT_DELAY: Duration = Duration::from_secs(10);
pub(super) const GOAL_MEMBER_MIB: f64 = 2.5 * 1024.0;
pub(super) const GOAL_AGENT_MIB: f64 = 150.0;
pub(super) const GOAL_IDLE_CORES: f64 = 0.095;
pub(super) const GOAL_RECONNECT_SECONDS: f64 = 15.0;
