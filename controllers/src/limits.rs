//! Batch sizes, delays and defaults of the controllers.
use std::time::Duration;

/// The most nodes whose addresses one load balancer lists. Every node receives the list, so it must
/// not grow with the cluster.
pub const LOAD_BALANCER_NODES: usize = 32;
/// The most ports of one load balancer. The Service's status lists each port for each address.
pub const LOAD_BALANCER_PORTS: usize = 256;
/// The largest size of the ingress routing table, which must fit into a ConfigMap of 1 MiB.
pub const INGRESS_TABLE_BYTES: usize = 1_000_000;
/// The most bytes of one namespace's Ingresses that a decision decodes, and the same for its
/// Services. That is about what a full table is built from.
pub const INGRESS_READ_BYTES: usize = 8 * 1024 * 1024;
/// The largest size of a percent-encoded path. NGINX limits the length of a word in its
/// configuration.
pub const INGRESS_PATH_BYTES: usize = 512;
/// The most Events with one reason about one Ingress at a time.
pub const INGRESS_EVENTS_MAX: usize = 4;
/// The most pods that one decision creates or deletes (Kubernetes' `BurstReplicas`). The next
/// decision continues.
pub const BURST_PODS: usize = 500;
/// The most pods that one decision creates if a webhook or a policy must see each of them. The
/// batch is small because all its pods wait for the last answer.
pub const REVIEWED_PODS_MAX: usize = 64;
/// The size to which the message about a refused write is cut.
pub const REFUSAL_BYTES_MAX: usize = 1_024;
/// Up to this many creations or deletions in one decision get an Event each. More share one Event.
pub const POD_EVENTS_MAX: usize = 16;
/// The most pods that one decision of a DaemonSet creates, and the most that it deletes
/// (Kubernetes' `BurstReplicas` of daemons).
pub const BURST_DAEMONS: usize = 250;
/// The first delay before replacing a pod after repeated failures. Each failure doubles the delay,
/// as for Kubernetes' daemon pods.
pub const FAILED_POD_WAIT_FIRST: Duration = Duration::from_secs(1);
/// The longest delay before replacing a pod after repeated failures.
pub const FAILED_POD_WAIT_MAX: Duration = Duration::from_secs(15 * 60);
/// The most writes in one command of a sweep, which is a decision about many unrelated objects,
/// such as those of a deleted namespace. It is small, so that one conflict repeats little work.
pub const SWEEP_WRITES: usize = 64;
/// The size at which a command takes no more writes. It can exceed this by one object; a log entry
/// may be several times larger.
pub const COMMAND_BYTES: usize = 4 * 1024 * 1024;
/// The size at which any command is cut off. The rest of a log entry is left for quota charges and
/// released allocations.
pub const COMMAND_BYTES_MAX: usize = model::limits::ENTRY_BYTES_MAX / 4 * 3;
/// The number of writes at which any command is cut off. The other half of the log's limit is left
/// for quota charges and released allocations.
pub const COMMAND_WRITES_MAX: usize = model::limits::COMMAND_WRITES_MAX / 2;
/// The most finalizers that the condition of a terminating namespace names.
pub const NAMED_FINALIZERS_MAX: usize = 64;
/// The most commands in one decision of a sweep.
pub const SWEEP_COMMANDS: usize = 32;
/// The most namespaces that are searched for a missing owner, for the Event
/// `OwnerRefInvalidNamespace`.
pub const OWNER_NAMESPACES: usize = 1_000;
/// The most missing owners of one object that are searched for in other namespaces.
pub const OWNER_SEARCHES_MAX: usize = 4;
/// The most endpoints in one EndpointSlice (KEP-752's default).
pub const SLICE_ENDPOINTS: usize = 100;
/// The most addresses in one Endpoints object, as in Kubernetes. The others are left out.
pub const ENDPOINTS_ADDRESSES: usize = 1_000;
/// The number of ports beyond which an Endpoints object cannot be stored, because each takes at
/// least 28 bytes.
pub const ENDPOINTS_PORTS: usize = model::limits::OBJECT_BYTES_MAX / 28;
/// How long a Kubernetes Event is kept after it last happened (Kubernetes' `--event-ttl`).
pub const EVENT_KEPT_MILLIS: u64 = 60 * 60 * 1_000;
/// The time between two sweeps of Kubernetes Events, so that they are deleted in batches.
pub const EVENT_SWEEP_MILLIS: u64 = 60 * 1_000;
/// The most Events that one sweep deletes.
pub const EVENT_SWEEP_WRITES: usize = 4_096;
/// The time until the next sweep if more Events have expired than one sweep deletes.
pub const EVENT_BACKLOG_MILLIS: u64 = 1_000;
/// The most Events that a cluster keeps. Each needs about 2 KB of memory.
pub const EVENTS_MAX: usize = 50_000;
/// The number of Events that a sweep leaves if there are more than [`EVENTS_MAX`].
pub const EVENTS_AFTER_SWEEP: usize = EVENTS_MAX - 2_000;
/// The most finished pods that are kept for their logs and exit codes (Kubernetes'
/// `--terminated-pod-gc-threshold`).
pub const FINISHED_PODS_KEPT: usize = 12_500;
/// How long a pod without a toleration of its own stays on a node that is not ready or unreachable
/// (Kubernetes' `DefaultTolerationSeconds` admission).
pub const EVICTION_SECONDS: i64 = 300;
/// The default of `revisionHistoryLimit`.
pub const REVISION_HISTORY: usize = 10;
/// The default of `progressDeadlineSeconds`.
pub const PROGRESS_SECONDS: i64 = 600;
/// The largest size of the annotation `revision-history` of a ReplicaSet.
pub const REVISION_HISTORY_BYTES: usize = 2_000;
/// The minimum age at which a pod on a missing node is deleted (Kubernetes' pod GC quarantine).
pub const MISSING_NODE_MILLIS: u64 = 40_000;
/// The interval for checking evictions that are paused because no node is ready.
pub const PAUSED_EVICTION_MILLIS: u64 = 60_000;
/// How long a node is lost before it can get its `NoExecute` taint, so that nodes which fail
/// together are judged together (kube-controller-manager: `--node-monitor-period`).
pub const TAINT_DELAY: Duration = Duration::from_secs(5);
/// The time between two `NoExecute` taints in one zone (`--node-eviction-rate`).
pub const TAINT_INTERVAL: Duration = Duration::from_secs(10);
/// The fewest nodes that a zone must have lost to count as disrupted.
pub const DISRUPTED_NODES_MIN: usize = 3;
/// The share of its nodes that a zone must also have lost to count as disrupted
/// (`--unhealthy-zone-threshold`).
pub const DISRUPTED_PERCENT_MIN: usize = 55;
/// A disrupted zone of at most this size gets no taints (`--large-cluster-size-threshold`).
pub const SMALL_ZONE_NODES_MAX: usize = 50;
/// The time between two taints in a larger disrupted zone (`--secondary-node-eviction-rate`).
pub const DISRUPTED_TAINT_INTERVAL: Duration = Duration::from_secs(100);
/// The nodes whose taints one decision removes when all nodes are lost. It bounds the time for
/// which that decision delays others.
pub const UNTAINTED_NODES_AT_ONCE: usize = 256;
/// The minimum age at which an object in a missing namespace is deleted. Bootstrap creates objects
/// and namespaces concurrently.
pub const MISSING_NAMESPACE_MILLIS: u64 = 60_000;
/// The backoff of a Job after its first pod failure. Each further failure doubles it (from
/// Kubernetes' documentation of Jobs).
pub const JOB_WAIT_FIRST: Duration = Duration::from_secs(10);
/// The longest backoff of a Job. Kubernetes' code has ten minutes.
pub const JOB_WAIT_MAX: Duration = Duration::from_secs(6 * 60);
/// How long a granted eviction reduces the budget while its pod is not deleted (Kubernetes'
/// `DeletionTimeout`).
pub const DISRUPTED_MILLIS: u64 = 2 * 60 * 1_000;
/// The longest delay before retrying a create that exceeded a quota.
pub const QUOTA_RETRY_MILLIS: u64 = 10 * 1_000;
/// How long a deleted ServiceCIDR stays, because a member may still allocate from an older view
/// (Kubernetes' `deletionGracePeriod`).
pub const SERVICE_CIDR_GRACE_MILLIS: u64 = 10_000;
/// The delay before a claim of an `Immediate` class looks for a ready node again.
pub const PROVISION_RETRY_MILLIS: u64 = 15_000;
/// The longest delay before retrying a pod that admission rejected.
pub const ADMISSION_RETRY_MILLIS: u64 = 30_000;
/// The longest delay before retrying a decision whose object is invalid or too large.
pub const REFUSED_OBJECT_RETRY_MILLIS: u64 = 60_000;
/// How long an answered CertificateSigningRequest is kept (Kubernetes' `csrcleaner`).
pub const REQUEST_ANSWERED_MILLIS: u64 = 3_600_000;
/// How long an unanswered CertificateSigningRequest is kept (Kubernetes' `csrcleaner`).
pub const REQUEST_OPEN_MILLIS: u64 = 24 * 3_600_000;
/// The delay before retrying to attach a volume whose storage is attached through another
/// PersistentVolume.
pub const ATTACH_RETRY_MILLIS: u64 = 10_000;

/// The age of a new Node at which an Event says that the cloud provider does not list it.
pub const UNINITIALIZED_WARNING_MILLIS: u64 = 45_000;
/// The shortest time that a drain takes. The scheduler may have chosen the node for a pod before it
/// saw the taint.
pub const DRAIN_MILLIS_MIN: u64 = 3_000;
/// The time after which a drain is given up, as in cluster-autoscaler.
pub const DRAIN_MILLIS_MAX: u64 = 600_000;
/// How long after a pod's grace period a drain stops waiting for it, if the node is not ready.
pub const LOST_POD_MILLIS: u64 = 30_000;
/// The most metrics of the types Pods, Object and External that are read for one autoscaler. Each
/// needs a request.
pub(crate) const METRICS_REQUESTS_MAX: usize = 32;

/// The shortest pause of the load balancer after another writer has removed its addresses.
pub const BALANCER_PAUSE_MIN: std::time::Duration = std::time::Duration::from_secs(30);
/// The longest pause of the load balancer after another writer has removed its addresses.
pub const BALANCER_PAUSE_MAX: std::time::Duration = std::time::Duration::from_secs(600);
/// The length of the generated end of the name of a pod, and of its token volume, as with
/// `generateName`.
pub const SUFFIX_BYTES: usize = 5;

/// Earlier Events of one object and millisecond that a decision counts, to list its own after them.
pub const EVENTS_OF_A_MILLISECOND_MAX: usize = 1_000;

/// Charges of single objects to single quotas after which a decision creates no more. Each encodes
/// its quota, and a tenant can have thousands of quotas.
pub const QUOTA_CHARGES_MAX: usize = 2_048;
