//! All limits and intervals of the Linux implementations.
pub use node::limits::FORWARD_CONNECT_WAIT;
use std::time::Duration;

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
/// The largest `--max-pods`. A Linux bridge has 1,023 ports, and pods that stop still need theirs.
pub const BRIDGE_PODS_MAX: u64 = 1_000;
/// The entries of the kernel's table of neighbours that are reserved for each pod: one in each
/// direction between it and its node, and between it and 15 other pods.
pub const NEIGHBOURS_PER_POD: u64 = 32;
/// The levels of a tree that the node measures or gives to an `fsGroup`, and the levels that it
/// removes in one pass. Each level needs two open files.
pub const VOLUME_DEPTH_MAX: usize = 256;
pub const REMOVAL_DEPTH_MAX: usize = 32;
/// A volume counts as full if its file system has less than this many bytes, and less than 1 %,
/// free.
pub const VOLUME_FREE_BYTES_MIN: u64 = 16 << 20;
/// Deleted volumes are kept only while this share of their disk's space and inodes is free.
pub const DELETED_VOLUMES_FREE_PERCENT: u64 = 10;
/// This much free space is enough on a large disk.
pub const DELETED_VOLUMES_FREE_BYTES: u64 = 10 << 30;
/// Bytes of one line in a log file before it is written as a partial line (CRI: 16 KiB).
pub const LOG_LINE_MAX: usize = 16 * 1024;
pub use node::limits::LOG_FILE_MAX;
/// Bytes of a manifest, an index or a configuration of an image, and of a token answer.
pub const MANIFEST_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The memory for the manifests and tokens of all pulls, as text and decoded. Registries share it
/// fairly. A pull of an image for twenty platforms needs about 100 KiB.
pub const REGISTRY_DOCUMENTS_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Bytes of one extended header in a tar archive (Go: 1 MiB).
pub const TAR_HEADER_BYTES_MAX: u64 = 1024 * 1024;
/// The layers of an image: the most that overlayfs mounts.
pub const IMAGE_LAYERS_MAX: usize = 500;
/// The `VOLUME`s of an image.
pub const IMAGE_VOLUMES_MAX: usize = 256;
/// The default of `--max-image-gib`.
pub const IMAGE_GIBIBYTES_MAX: u32 = 100;
/// What each file adds to the size of an image. ext4 has one inode for this many bytes.
pub const IMAGE_FILE_COST_BYTES: u64 = 16 * 1024;
/// The symlinks that one path of an image may pass (Linux: 40).
pub const IMAGE_SYMLINKS_MAX: usize = 40;
/// The components of one path of an image, counted once for each layer that is searched.
pub const IMAGE_LOOKUPS_MAX: usize = 20_000;
/// Bytes of an image's `/etc/passwd` or `/etc/group`.
pub const USER_FILE_BYTES_MAX: u64 = 10 * 1024 * 1024;
/// Indexes within each other. Tools write one or two.
pub const INDEX_DEPTH_MAX: usize = 8;
/// Redirects followed for one request to a registry (containerd: 10 requests).
pub const REDIRECTS_MAX: usize = 10;
/// Challenges of one server that are answered for one request. A token that another download has
/// fetched may have expired too, and the second answer replaces it.
pub const REGISTRY_CHALLENGES_MAX: usize = 2;
/// How long a registry may be silent, before its response or within a layer.
pub const REGISTRY_WAIT: Duration = Duration::from_secs(30);
/// The retries of one request to a registry, which wait about 6 s in all (containerd: five attempts
/// without a pause, and only after 408 and 429). One fault should not cost a pod its back-off, but
/// a longer `Retry-After` is left to that back-off.
pub const REGISTRY_RETRIES: https::retry::Policy = https::retry::Policy {
    retries_max: 5,
    pause_first: Duration::from_millis(200),
    pause_max: Duration::from_secs(5),
    retry_after_max: Duration::from_secs(60),
};
/// The layers of one image that are downloaded at once (containerd: `max_concurrent_downloads`).
pub const LAYER_DOWNLOADS_MAX: usize = 3;
/// How long the download of an image may take, and how long its unpacking.
pub const PULL_TIME_MAX: Duration = Duration::from_secs(3_600);
/// Images that are unpacked at the same time: more would only wait for the disk.
pub const UNPACKS_MAX: usize = 4;
/// How long a shim may take to answer.
pub const SHIM_WAIT: Duration = Duration::from_secs(15);
/// How long one call of an OCI runtime program may take.
pub const RUNTIME_CALL_WAIT: Duration = Duration::from_secs(60);
/// How long a shim may take for a request that needs the runtime: `create`, `start` and `delete`.
pub const SHIM_RUNTIME_WAIT: Duration = RUNTIME_CALL_WAIT.saturating_mul(3);
/// Running calls of a pod's runtime beyond which an exec waits. The calls are outside the pod's
/// limits.
pub const RUNTIME_CALLS_MAX: usize = 8;
/// The timeout of a CRI call.
pub const CRI_WAIT: Duration = Duration::from_secs(120);
/// How long a pull by a CRI runtime may take.
pub const CRI_PULL_WAIT: Duration = Duration::from_secs(1_800);
/// How long the command of a probe or a hook may run with a CRI runtime.
pub const CRI_EXEC_MAX: Duration = Duration::from_secs(600);
/// The interval between checks of the size of a CRI runtime's logs (kubelet: 10 s), and the longest
/// one after failures.
pub const CRI_LOG_CHECK_EVERY: Duration = Duration::from_secs(2);
pub const CRI_LOG_CHECK_WAIT_MAX: Duration = Duration::from_secs(10);
/// How often the agent checks that a CRI runtime's network is ready before a sandbox fails, and the
/// interval.
pub const CRI_NETWORK_TRIES: u32 = 20;
pub const CRI_NETWORK_WAIT: Duration = Duration::from_millis(100);
/// Bytes of one CRI response, which may hold the whole output of an exec (kubelet: 16 MiB).
pub const CRI_MESSAGE_MAX: usize = 16 * 1024 * 1024;
/// Bytes of the configuration of one sandbox of a CRI runtime.
pub const CRI_SANDBOX_BYTES_MAX: usize = 64 * 1024;
/// A CRI runtime does not get a larger annotation of a pod.
pub const CRI_ANNOTATION_BYTES_MAX: usize = 8 * 1024;
/// Bytes of one request to a shim.
pub const SHIM_REQUEST_MAX: usize = 1024 * 1024;
/// How long one call of a CNI plug-in may take, and the interval between checks for the exit of a
/// plug-in that an earlier agent has started.
pub const CNI_PLUGIN_WAIT: Duration = Duration::from_secs(60);
pub const CNI_LOCK_CHECK_EVERY: Duration = Duration::from_millis(50);
/// A purge reports a plug-in that takes longer than this.
pub const CNI_PURGE_SILENT: Duration = Duration::from_secs(2);
/// How long systemd may take to say whether the machine shuts down.
pub const SYSTEMD_WAIT: Duration = Duration::from_secs(10);
/// Bytes of each output of a CNI plug-in, and the characters of it that an Event shows.
pub const CNI_OUTPUT_BYTES_MAX: usize = 1024 * 1024;
pub const CNI_MESSAGE_CHARACTERS_MAX: usize = 500;
/// How long a peer may leave pings unanswered before the agent reports it.
pub const ROUTES_SILENT: Duration = Duration::from_secs(5);
/// Up to this many endpoints of a Service get an nftables rule each. A map chooses among more.
pub const SERVICE_CHOICES_BY_RULE: usize = 32;
/// Characters of a Service's name in the names of its chains.
pub const SERVICE_NAME_SHOWN: usize = 100;
/// How long one call of iptables may take, including the wait for its lock.
pub const IPTABLES_WAIT: Duration = Duration::from_secs(120);
/// How long an endpoint may take to accept a forwarded connection before the next is tried.
pub const SERVICE_CONNECT_WAIT: Duration = Duration::from_secs(3);
/// The pause after `accept` failed, for example for lack of file descriptors.
pub const SERVICE_ACCEPT_WAIT: Duration = Duration::from_millis(50);
/// Concurrent connections of the userspace proxy.
pub const SERVICE_FORWARDS_MAX: usize = 4_096;
/// Open connections to all `healthCheckNodePort`s of a node.
pub const SERVICE_HEALTH_CHECKS_MAX: usize = 256;
/// The timeout for one upstream DNS server.
pub const DNS_UPSTREAM_WAIT: Duration = Duration::from_secs(2);
/// The longest time that the answer of an upstream DNS server is cached.
pub const DNS_FRESH_MAX: Duration = Duration::from_secs(30);
/// How long an expired answer is served while no upstream DNS server responds.
pub const DNS_STALE_MAX: Duration = Duration::from_secs(3_600);
/// Upstream answers in the DNS cache.
pub const DNS_KEPT_MAX: usize = 1_000;
/// Concurrent forwarded DNS queries. Each needs a socket. Clients share them fairly.
pub const DNS_ASKED_MAX: usize = 500;
/// Concurrent TCP connections to the DNS server, which clients share fairly, and their idle
/// timeout.
pub const DNS_CONNECTIONS_MAX: usize = 200;
pub const DNS_IDLE_MAX: Duration = Duration::from_secs(10);
/// How often the agent checks that the host has the DNS server's address before it starts the
/// server, and the interval.
pub const DNS_ADDRESS_LOOKS: u32 = 600;
pub const DNS_ADDRESS_EVERY: Duration = Duration::from_millis(5);
/// The DNS server's file is rewritten when the changes at its end exceed both this size and that of
/// the rest.
pub const DNS_CHANGES_BYTES_MIN: usize = 1 << 20;
/// The first and the longest back-off between starts of the DNS server.
pub const DNS_START_WAIT_FIRST: Duration = Duration::from_millis(500);
pub const DNS_START_WAIT_MAX: Duration = Duration::from_secs(10);
/// How long one call of a CSI driver, a flex driver or `mount` may take (kubelet: `csiTimeout`).
pub const VOLUME_PLUGIN_WAIT: Duration = Duration::from_secs(120);
/// Bytes that are read of such a call's answer.
pub const VOLUME_PLUGIN_ANSWER_MAX: usize = 1 << 20;
/// The interval between searches for the sockets of CSI drivers, the time for each call of a
/// registration, and the longest pause after a failed one.
pub const CSI_SEARCH_EVERY: Duration = Duration::from_secs(1);
/// How long each call that registers a CSI driver may take.
pub const CSI_REGISTRATION_WAIT: Duration = Duration::from_secs(10);
pub const CSI_REGISTRATION_PAUSE_MAX: Duration = Duration::from_secs(120);
/// How long `modprobe` may take to load a kernel module.
pub const MODPROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// Connections to the kubelet port, shared fairly between addresses, and the shortest interval
/// between new ones, which limits the CPU time of handshakes.
pub const KUBELET_CONNECTIONS_MAX: usize = 128;
pub const KUBELET_ACCEPT_PAUSE: Duration = Duration::from_millis(2);
/// The time for a handshake, the time for the head of the next request, and the bytes of that head.
pub const KUBELET_HANDSHAKE_WAIT: Duration = Duration::from_secs(10);
pub const KUBELET_IDLE_MAX: Duration = Duration::from_secs(90);
/// Bytes of the head of a request to the kubelet's port.
pub const KUBELET_HEAD_BYTES_MAX: usize = 32 * 1024;
/// The age at which the port's certificate is renewed, and the pause after a failed attempt.
pub const KUBELET_CERTIFICATE_AGE: Duration = Duration::from_secs(24 * 3_600);
pub const KUBELET_CERTIFICATE_PAUSE: Duration = Duration::from_secs(1);
/// How long the port waits for an answer of its member.
pub const KUBELET_MEMBER_WAIT: Duration = Duration::from_secs(5);
/// Reviews of clients in flight, shared fairly between addresses. One that does not allow its
/// client counts for the pause too, which limits their rate.
pub const REVIEWS_MAX: usize = 8;
pub const REVIEW_DENIED_PAUSE: Duration = Duration::from_millis(100);
/// How long an allowed and a denied review are cached, and how many of each.
pub const REVIEW_ALLOWED_FOR: Duration = Duration::from_secs(120);
pub const REVIEW_DENIED_FOR: Duration = Duration::from_secs(10);
pub const REVIEWS_CACHED_MAX: usize = 1_024;
/// How long all pages of metrics share one measurement.
pub const METRICS_REUSE: Duration = Duration::from_secs(1);
/// How long a measurement for the pages of metrics on the kubelet's port may take.
pub const METRICS_WAIT: Duration = Duration::from_secs(10);
/// An older measurement does not start the window of a CPU rate.
pub const METRICS_WINDOW_MAX: Duration = Duration::from_secs(300);
/// Network interfaces of a pod or a machine that get metrics. A pod may create any number.
pub const METRICS_INTERFACES_MAX: usize = 16;
/// How long the machine's addresses may settle after a change, and the longest pause between two
/// checks of the node's address.
pub(crate) const ADDRESS_SETTLE: Duration = Duration::from_millis(200);
pub(crate) const ADDRESS_RETRY_MAX: Duration = Duration::from_secs(60);
/// The time in which the container of a trial pod must exit, and the interval of the checks.
pub const TRIAL_EXIT_WAIT: Duration = Duration::from_secs(30);
pub const TRIAL_EXIT_POLL: Duration = Duration::from_millis(3);
/// The first and the longest pause between failed trial pods. The longest also follows a trial that
/// has passed, because any tenant's pod can fail to start.
pub const TRIAL_PAUSE_MIN: Duration = Duration::from_secs(1);
pub const TRIAL_PAUSE_MAX: Duration = Duration::from_secs(30);
/// A running node becomes NotReady after this many failed trial pods in a row.
pub const TRIAL_FAILURES_MAX: u32 = 3;
/// How long a layer counts as intact after its size was checked.
pub(crate) const LAYER_CHECK_INTERVAL: Duration = Duration::from_secs(300);
/// How many claims a node remembers whose data it has removed.
pub(crate) const RECLAIMED_CLAIMS_MAX: usize = 10_000;

/// How long a device plug-in may take for one call.
pub const DEVICE_PLUGIN_WAIT: Duration = Duration::from_secs(30);
/// The resources of device plug-ins on one node.
pub const DEVICE_RESOURCES_MAX: usize = 256;
/// A file from which a container takes variables.
pub const ENV_FILE_BYTES_MAX: u64 = 256 << 10;
/// How long the metrics wait for the file system of a volume. A slower volume is left out.
pub const VOLUME_METRICS_WAIT: Duration = Duration::from_secs(1);
/// How long the inspection, the formatting or the mount of a local disk may take.
pub const LOCAL_DISK_WAIT: Duration = Duration::from_secs(600);
/// How often a node compares the fingerprint of the machine's packet filters.
pub const FIREWALL_POLL: Duration = Duration::from_secs(2);
/// How often it reads the rules of iptables-legacy although their fingerprint is the same.
pub const FIREWALL_EVERY: Duration = Duration::from_secs(60);
/// How long a firewall's program may take. `firewall-cmd` waits for the end of a reload.
pub const FIREWALL_WAIT: Duration = Duration::from_secs(60);
/// The closed ports, and the chains that may drop packets, that one message names.
pub const FIREWALL_PORTS_SHOWN_MAX: usize = 20;
pub const FIREWALL_SUSPECTS_MAX: usize = 4;
/// The rules of a firewall's chain, with those that it calls, that a node examines.
pub const IPTABLES_CLAUSES_MAX: usize = 100_000;
/// How often a node tries the paths of its pods while the kernel's rules stay the same.
pub const PATHS_EVERY: Duration = Duration::from_secs(30);
/// The pause between tries while the kernel's rules change, and after a first failure.
pub const PATHS_SETTLE: Duration = Duration::from_secs(3);
pub const PATHS_RETRY: Duration = Duration::from_millis(500);
/// How long one call of a probe pod may take. It allows for one lost SYN, which the kernel repeats
/// after a second.
pub const PATH_WAIT: Duration = Duration::from_millis(1_500);
/// How long a path must have failed before the node is NotReady, and how long all must then have
/// worked before it is Ready again.
pub const PATHS_BROKEN_AFTER: Duration = Duration::from_secs(5);
pub const PATHS_WORKING_AFTER: Duration = Duration::from_secs(10);
/// How long a new node's readiness waits for the first updates of its routes and its DNS.
pub const PATHS_FIRST_WAIT: Duration = Duration::from_secs(20);

/// How long a pod may take to pause before its volumes are copied, and the interval of the checks.
pub const FREEZE_WAIT: Duration = Duration::from_secs(10);
pub const FREEZE_POLL: Duration = Duration::from_millis(2);
/// The coarsest clock of a file system. A write this soon after another may leave no trace.
pub(crate) const FILE_CLOCK_STEP: Duration = Duration::from_secs(2);
/// The longest path within a volume that a backup copies. The client puts its own before it.
pub(crate) const VOLUME_PATH_BYTES_MAX: usize = 3_000;
/// About the size of one page of a volume's list.
pub(crate) const VOLUME_PAGE_BYTES: usize = 1 << 20;
/// How long a node keeps the list of a backup that has fallen silent, and its captured files.
pub(crate) const VOLUME_LIST_KEPT: Duration = Duration::from_hours(6);
pub(crate) const CAPTURED_FILES_KEPT: Duration = Duration::from_mins(10);
/// How long a backup may pause pods. A liveness probe with its defaults restarts them after 30 s.
pub(crate) const VOLUME_PAUSE_MAX: Duration = Duration::from_secs(15);
/// How often a volume is copied if its files change meanwhile.
pub const VOLUME_COPY_ATTEMPTS: usize = 3;

/// The manifests that the local registry keeps. It saves their list at each push.
pub const LOCAL_IMAGES_MAX: usize = 1_000;
/// The uploads to that registry that wait for their next request. Each has an open file.
pub const LOCAL_UPLOADS_MAX: usize = 256;
/// After this time without a request, an upload, or a blob without a manifest, counts as abandoned.
pub const LOCAL_UPLOAD_IDLE_MAX: Duration = Duration::from_secs(300);
