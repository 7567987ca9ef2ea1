//! Limits and intervals of the calls to a provider, and of scaling.
use std::time::Duration;

/// The size of an answer of a cloud provider. 5,000 instances may have 800 bytes each.
pub const CLOUD_GRPC_BYTES_MAX: usize = 4 << 20;
/// The length of the text of a cloud provider's error.
pub const CLOUD_STATUS_CHARS_MAX: usize = 500;
/// Calls of one kind that run at the same time.
pub const CLOUD_CALLS_MAX: usize = 16;
/// The first and the longest pause before a failed call is repeated.
pub const CLOUD_RETRY_PAUSES: (Duration, Duration) =
    (Duration::from_secs(1), Duration::from_secs(60));
/// The longest pause before an eviction is repeated, and after the provider has throttled a call.
pub const CLOUD_SHORT_PAUSE_MAX: Duration = Duration::from_secs(10);
/// How often the leader asks what the cloud offers.
pub const CLOUD_DESCRIBE_EVERY: Duration = Duration::from_secs(60);
/// How often it lists machines and load balancers.
pub const CLOUD_LIST_EVERY: Duration = Duration::from_secs(10);
/// A provider's list may be this much out of date. A machine is missing after twice that time.
pub const CLOUD_LIST_AGE_MAX: Duration = Duration::from_secs(30);
/// Bytes of a provider's message that an Event keeps.
pub const CLOUD_MESSAGE_BYTES_MAX: usize = 1024;
/// Groups of a cloud, and addresses of a machine or a load balancer.
pub const CLOUD_ITEMS_MAX: usize = 64;
/// How long a new machine may take until its node is ready (cluster-autoscaler's
/// `--max-node-provision-time`). After that it counts as idle.
pub const NODE_PROVISION_MAX: Duration = Duration::from_secs(900);
/// Nodes that one round adds, or empty nodes that it removes.
pub const SCALING_STEP_MAX: usize = 8;
/// The shortest and the longest pause between two trials of more nodes for the pending pods.
pub const SCALING_PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));
