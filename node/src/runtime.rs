//! The container runtime interface and its types, modeled on the CRI.
//!
//! Containers must outlive the agent, and `list` must find them after its restart. A call that
//! hangs delays only its own pod, but if listings stop answering, the node becomes NotReady. With
//! every runtime, the agent itself restarts containers, runs their probes and prepares volumes.
//!
//! To add a runtime, implement `Runtime` as `simulation/src/adapters/runtime.rs` does. Add a
//! `RuntimeChoice`, and open it in `node/linux/src/agent.rs`. Then add it to `RuntimeFixture`, and
//! call `check_runtime` for it in `node/linux/tests/runtimes.rs`. `tools/contracts/src/usage.rs`
//! checks its `stats`, from which the agent computes the rates.
pub mod container_log;
pub mod exec_output;

use crate::image::ImageError;
use crate::network::error::NetworkError;
use crate::pod::resources::Limits;
use crate::pod::storage::DiskUsage;
use crate::system_error::SystemError;
use exec_output::ExecOutput;
use model::redaction::KnownCredentials;
use model::revision::Millis;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::future::Future;
use std::net::IpAddr;
use std::path::PathBuf;
use std::pin::Pin;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc::UnboundedReceiver;

pub type RuntimeFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, RuntimeError>> + Send + 'a>>;

/// A bidirectional stream: an exec (channel frames, see `messages::NodeStream`) or a forwarded
/// connection.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}
pub type BoxDuplex = Box<dyn Duplex>;

/// Why a call to the runtime failed. A variant with a text classifies a message that may come from
/// another process: a shim, a CRI runtime or a registry.
#[derive(Debug, thiserror::Error)]
pub enum RuntimeError {
    /// No such sandbox, container or image.
    #[error("{0}")]
    NotFound(String),
    /// The image's name or content is invalid: a retry alone does not help.
    #[error(transparent)]
    InvalidImage(ImageError),
    /// The image could not be downloaded.
    #[error("{0}")]
    Pull(String),
    /// The runtime cannot run this configuration: `CreateContainerConfigError`.
    #[error("{0}")]
    Config(String),
    /// The container is in the wrong state, for example not running for an exec.
    #[error("{0}")]
    State(String),
    /// The local image store cannot be read or changed.
    #[error(transparent)]
    ImageStore(ImageError),
    #[error(transparent)]
    Network(#[from] NetworkError),
    #[error(transparent)]
    System(#[from] SystemError),
    /// Any other failure, such as a timeout.
    #[error("{0}")]
    Failed(String),
}

/// Describes the runtime, for the node's `nodeInfo` and conditions.
#[derive(Clone, Debug, Default)]
pub struct RuntimeInfo {
    /// `oci`, `process` or `cri`. It is only shown: the fields below say what the runtime can do.
    pub name: String,
    pub version: String,
    /// The scheme of container ids.
    pub scheme: String,
    /// Pods have addresses of their own; if not, they share the machine's.
    pub pod_network: bool,
    /// The runtime supports `events`. Otherwise the caller must poll.
    pub events: bool,
    /// The runtime may give pods addresses outside the node's podCIDR.
    pub foreign_addresses: bool,
    /// Containers are plain processes of the machine, so they have no mounts and cannot use cluster
    /// IPs.
    pub plain_processes: bool,
    /// The user and the group of all plain processes, if the agent is not root.
    pub fixed_user: Option<(u32, u32)>,
    /// No operator has chosen plain processes, so they run only approved commands.
    pub needs_approval: bool,
    /// Containers run no programs, so probes pass, hooks are skipped, and nothing connects to them.
    pub hollow: bool,
    /// The runtime accepts mounts with `recursiveReadOnly`.
    pub recursive_read_only: bool,
    /// The runtime applies `supplementalGroupsPolicy`.
    pub groups_policy: bool,
    /// The names of the runtime handlers, if the runtime lists them.
    pub handlers: Vec<String>,
    /// The machine enforces SELinux labels.
    pub se_linux: bool,
    /// The kernel enforces AppArmor profiles, and the runtime can apply them.
    pub app_armor: bool,
    /// The handlers that accept `hostUsers: false`; the default one has the empty name.
    pub user_namespaces: Vec<String>,
    /// Where images and writable layers are stored, if not in the agent's directory.
    pub image_dir: Option<PathBuf>,
    /// The runtime's limitations on this host, as sentences for the operator.
    pub limitations: Vec<String>,
}

impl RuntimeInfo {
    /// Returns the Node's `containerRuntimeVersion`. Programs look there for `containerd://`, so a
    /// CRI runtime appears under its own name.
    pub(crate) fn name_and_version(&self) -> String {
        let name = if self.name == "cri" { &self.scheme } else { &self.name };
        let suffix =
            if self.needs_approval { api::admission::approval::FALLBACK_SUFFIX } else { "" };
        format!("{name}://{}{suffix}", self.version)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImageInfo {
    /// The `imageID` of the container status.
    pub id: String,
    pub names: Vec<String>,
    pub bytes: u64,
    /// Numeric user of the image, if it names one.
    pub user: Option<u32>,
    /// The image is never collected, because a pull might not bring it back.
    pub pinned: bool,
}

/// Name and password for a registry.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    pub user: String,
    pub password: String,
}

impl Credentials {
    /// The forms in which a registry gets the password, and may repeat it in an error.
    #[must_use]
    pub fn sent_forms(&self) -> KnownCredentials {
        let mut sent = KnownCredentials::new();
        sent.add(&self.password);
        sent.add(&self.basic_header());
        sent
    }

    /// The value of the header `Authorization` (RFC 7617).
    #[must_use]
    pub fn basic_header(&self) -> String {
        let pair = format!("{}:{}", self.user, self.password);
        format!("Basic {}", api::format::base64::encode(pair.as_bytes()))
    }
}

/// Shows neither field, because some registries take a token as the user's name.
impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Credentials").finish_non_exhaustive()
    }
}

/// The most processes and threads of a pod (kubelet: `podPidsLimit`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PidLimit {
    Unlimited,
    AtMost(u32),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SandboxSpec {
    pub uid: String,
    pub name: String,
    pub namespace: String,
    pub attempt: u32,
    /// The address that the pod gets if it is free. A CRI runtime ignores it.
    #[serde(default)]
    pub address: Option<IpAddr>,
    /// Empty with `host_network`: the machine's own name stays.
    pub hostname: String,
    /// Names of the pod's addresses in `/etc/hosts`, the full one first.
    #[serde(default)]
    pub names: Vec<String>,
    /// Further lines of `/etc/hosts`: an address and its names.
    #[serde(default)]
    pub host_aliases: Vec<(String, Vec<String>)>,
    pub host_network: bool,
    pub host_pid: bool,
    pub host_ipc: bool,
    /// `hostUsers: false`.
    #[serde(default)]
    pub own_users: bool,
    /// The machine's id for the root of such a pod. The runtime chooses it.
    #[serde(default)]
    pub first_host_id: Option<u32>,
    /// `shareProcessNamespace`.
    #[serde(default)]
    pub share_processes: bool,
    /// The pod has a privileged container. containerd must know this when it creates the sandbox.
    #[serde(default)]
    pub privileged: bool,
    pub log_dir: PathBuf,
    pub dns: Dns,
    /// Below the runtime's own cgroup root: `pod<uid>`.
    pub cgroup: String,
    /// Pod-level limits with the overhead. If CPU shares are 0, the sum over the containers and
    /// `overhead_cpu_shares` is used.
    #[serde(default)]
    pub limits: Limits,
    #[serde(default)]
    pub overhead_cpu_shares: u64,
    /// The limits for a runtime that can only limit a pod as a whole.
    #[serde(default)]
    pub total_limits: Limits,
    /// The limits for all pods of the node together.
    #[serde(default)]
    pub node_limits: Option<Limits>,
    /// `None` gives each container the runtime's default, and the pod no limit.
    #[serde(default)]
    pub pids: Option<PidLimit>,
    /// The handler of the pod's RuntimeClass; `None` for the runtime's default.
    #[serde(default)]
    pub runtime_handler: Option<String>,
    pub ports: Vec<HostPort>,
    /// Names with dots as separators, and values.
    pub sysctls: Vec<(String, String)>,
    pub labels: BTreeMap<String, String>,
    pub annotations: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dns {
    pub servers: Vec<String>,
    pub searches: Vec<String>,
    pub options: Vec<String>,
}

impl Dns {
    /// Adds an option such as `ndots:5`, in place of an earlier one with the same name.
    pub(crate) fn set_option(&mut self, option: String) {
        let name = option.split(':').next();
        self.options.retain(|known| known.split(':').next() != name);
        self.options.push(option);
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostPort {
    pub host: u16,
    pub container: u16,
    /// `tcp`, `udp` or `sctp`.
    pub protocol: String,
    /// The node's address on which the port is open; empty: all.
    #[serde(default)]
    pub address: String,
}

/// A profile of seccomp or AppArmor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Confinement {
    Unconfined,
    RuntimeDefault,
    /// A file below the kubelet's directory for seccomp, or the name of a loaded AppArmor profile.
    Localhost(String),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerSpec {
    pub name: String,
    pub attempt: u32,
    /// Consecutive exits before this attempt, for the back-off. The runtime only stores it.
    pub level: u32,
    /// How often all containers of the pod were restarted before this attempt. The runtime only
    /// stores it.
    #[serde(default)]
    pub round: u32,
    pub image: String,
    /// The container's `resources`, for its status. The runtime only stores them and applies the
    /// limits below.
    #[serde(default)]
    pub resources: serde_json::Value,
    /// Replaces the image's entrypoint if not empty.
    pub command: Vec<String>,
    /// Replaces the image's arguments if not empty.
    pub args: Vec<String>,
    pub working_dir: String,
    pub env: Vec<(String, String)>,
    pub mounts: Vec<Mount>,
    pub user: Option<u32>,
    pub group: Option<u32>,
    pub groups: Vec<u32>,
    /// Only these groups, not also those of the user in the image's `/etc/group`
    /// (`supplementalGroupsPolicy: Strict`).
    #[serde(default)]
    pub groups_strict: bool,
    /// The container whose PID namespace this one joins (`targetContainerName`), or empty.
    #[serde(default)]
    pub target: String,
    pub must_not_be_root: bool,
    pub privileged: bool,
    pub read_only_root: bool,
    pub no_new_privileges: bool,
    pub capabilities_add: Vec<String>,
    pub capabilities_drop: Vec<String>,
    #[serde(default)]
    pub seccomp: Option<Confinement>,
    #[serde(default)]
    pub app_armor: Option<Confinement>,
    /// `procMount: Unmasked`, which only a pod with a user namespace gets.
    #[serde(default)]
    pub unmasked: bool,
    /// The container's devices. Their variables and mounts are in `env` and `mounts` too.
    #[serde(default)]
    pub devices: Vec<DeviceGrant>,
    pub cpu_shares: u64,
    /// The CPU time in microseconds that the container may use in 100 ms.
    pub cpu_quota: Option<i64>,
    pub memory_bytes: Option<i64>,
    pub oom_score: i32,
    /// The size at which the log is rotated; `None` for the default.
    #[serde(default)]
    pub log_file_bytes: Option<u64>,
    pub tty: bool,
    pub stdin: bool,
    pub stdin_once: bool,
    /// The name of the stop signal. If empty, the image's stop signal or SIGTERM.
    #[serde(default)]
    pub stop_signal: String,
    /// `terminationMessagePath`, or empty for none.
    pub termination_path: String,
    /// Use the end of the log if a failed container has no termination message
    /// (`FallbackToLogsOnError`).
    #[serde(default)]
    pub termination_log: bool,
    /// Relative to the sandbox's log directory: `NAME/ATTEMPT.log`.
    pub log_path: PathBuf,
}

impl ContainerSpec {
    /// Finds the target container in the sandbox, if one is set.
    ///
    /// # Errors
    /// `Config` if it is not running.
    pub fn target_in<'a>(
        &self,
        view: &'a SandboxView,
    ) -> Result<Option<&'a ContainerView>, RuntimeError> {
        if self.target.is_empty() {
            return Ok(None);
        }
        let runs = |container: &&ContainerView| {
            container.name == self.target && container.started.is_some() && container.end.is_none()
        };
        let error = || {
            RuntimeError::Config(format!(
                "unable to find target container {:?}: it is not running",
                self.target
            ))
        };
        view.containers.iter().find(runs).map(Some).ok_or_else(error)
    }

    #[must_use]
    pub fn limits(&self) -> Limits {
        Limits {
            cpu_shares: self.cpu_shares,
            cpu_quota: self.cpu_quota,
            memory_bytes: self.memory_bytes,
        }
    }

    pub fn set_limits(&mut self, limits: Limits) {
        self.cpu_shares = limits.cpu_shares;
        self.cpu_quota = limits.cpu_quota;
        self.memory_bytes = limits.memory_bytes;
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    pub source: PathBuf,
    pub target: String,
    pub read_only: bool,
    /// Submounts are read-only too.
    #[serde(default)]
    pub recursive_read_only: bool,
    #[serde(default)]
    pub propagation: Propagation,
    /// The source is a block device that the container may open (`volumeDevices`).
    #[serde(default)]
    pub device: bool,
}

impl Mount {
    /// Returns the target as an absolute path without `.` and `..`.
    #[must_use]
    pub fn clean_target(&self) -> PathBuf {
        let mut path = PathBuf::from("/");
        for name in self.target.split('/') {
            match name {
                "" | "." => {}
                ".." => {
                    path.pop();
                }
                name => path.push(name),
            }
        }
        path
    }

    /// Returns the number of components of the target. A mount must precede the deeper ones.
    #[must_use]
    pub fn depth(&self) -> usize {
        self.clean_target().iter().count()
    }
}

/// What one device plug-in adds to a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceGrant {
    pub env: BTreeMap<String, String>,
    pub mounts: Vec<Mount>,
    pub files: Vec<DeviceFile>,
    pub annotations: BTreeMap<String, String>,
    /// Names of the Container Device Interface, such as `example.com/gpu=0`.
    pub cdi_names: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceFile {
    pub source: PathBuf,
    pub target: String,
    /// Any of `r`, `w` and `m` (mknod).
    pub permissions: String,
}

/// `mountPropagation`: whether later submounts propagate between host and container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Propagation {
    #[default]
    None,
    HostToContainer,
    Bidirectional,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SandboxView {
    pub id: String,
    pub uid: String,
    pub name: String,
    pub namespace: String,
    pub attempt: u32,
    pub ready: bool,
    /// The sandbox is not ready, but may hold an address until it is stopped, even if `ips` is
    /// empty.
    pub needs_stop: bool,
    pub ips: Vec<String>,
    pub created: Millis,
    pub containers: Vec<ContainerView>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContainerView {
    pub id: String,
    pub name: String,
    pub attempt: u32,
    pub level: u32,
    pub round: u32,
    pub image: String,
    pub image_id: String,
    /// The current limits; `None` if this runtime sets no limits.
    pub limits: Option<Limits>,
    pub log: PathBuf,
    /// Copied from the `ContainerSpec`.
    pub resources: serde_json::Value,
    /// `None` if the runtime does not report it.
    pub user: Option<User>,
    pub started: Option<Millis>,
    pub end: Option<ContainerExit>,
}

/// The resource counters of a container or a machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// The CPU time since the start, summed over all cores.
    pub cpu_nanos: u64,
    /// The working set: used memory without the file cache that the kernel can easily reclaim.
    pub memory_bytes: u64,
}

/// The counters of one running container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerStats {
    pub id: String,
    pub pod_uid: String,
    pub name: String,
    pub counters: Counters,
}

/// The user and groups of a container's first process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct User {
    pub uid: i64,
    pub gid: i64,
    pub groups: Vec<i64>,
}

/// How a container ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerExit {
    pub code: i32,
    pub signal: i32,
    pub reason: String,
    pub message: String,
    pub finished: Millis,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExecSpec {
    pub command: Vec<String>,
    pub stdin: bool,
    pub tty: bool,
    /// The exec lasts until the command's children have closed its output too. A client needs that
    /// to get all bytes, whereas a probe or a hook needs only the exit code. A terminal always ends
    /// with its command, and a CRI runtime decides for itself.
    #[serde(default)]
    pub awaits_output: bool,
}

/// The `start_problem` of a runtime that does not know yet whether pods can start.
pub const TRIAL_RUNS: &str = "the trial pod has not ended yet";

/// Runs sandboxes and containers. Every call may be retried, and removing something that does not
/// exist succeeds.
pub trait Runtime: Send + Sync {
    fn info(&self) -> RuntimeInfo;
    /// Returns why no pod can start, although the runtime answers. The node is then not Ready.
    fn start_problem(&self) -> Option<String> {
        None
    }
    /// Ends when that may have changed. The agent also asks again from time to time.
    fn start_problem_changed(&self) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(std::future::pending())
    }
    /// Looks up a local image.
    fn image<'a>(&'a self, name: &'a str) -> RuntimeFuture<'a, Option<ImageInfo>>;
    fn images(&self) -> RuntimeFuture<'_, Vec<ImageInfo>>;
    /// Returns the image's layer directories, top first, for an image volume.
    fn layers<'a>(&'a self, name: &'a str) -> RuntimeFuture<'a, Vec<PathBuf>> {
        let error =
            format!("the runtime {} cannot mount the image {name} as a volume", self.info().name);
        Box::pin(std::future::ready(Err(RuntimeError::Config(error))))
    }
    fn pull<'a>(
        &'a self,
        name: &'a str,
        credentials: Option<Credentials>,
    ) -> RuntimeFuture<'a, ImageInfo>;
    /// Removes an image, and frees the space that no container needs.
    fn remove_image<'a>(&'a self, name: &'a str) -> RuntimeFuture<'a, ()>;
    /// Frees the layers of failed pulls, and of removed images whose containers are gone.
    fn remove_unused_layers(&self) -> RuntimeFuture<'_, ()> {
        Box::pin(std::future::ready(Ok(())))
    }
    /// Returns whether removing an image would free nothing now, for example during a pull. May
    /// block.
    fn is_image_store_busy(&self) -> bool {
        false
    }
    /// Creates and starts a sandbox, and returns its ID.
    fn run_sandbox(&self, spec: SandboxSpec) -> RuntimeFuture<'_, String>;
    /// Stops all containers and releases the addresses. Their exit status stays readable.
    fn stop_sandbox<'a>(&'a self, id: &'a str) -> RuntimeFuture<'a, ()>;
    fn remove_sandbox<'a>(&'a self, id: &'a str) -> RuntimeFuture<'a, ()>;
    fn create<'a>(&'a self, sandbox: &'a str, spec: ContainerSpec) -> RuntimeFuture<'a, String>;
    /// Starts a created container. A container runs only once, so a second call fails.
    fn start<'a>(&'a self, container: &'a str) -> RuntimeFuture<'a, ()>;
    /// Sends the stop signal, and SIGKILL after `grace`. Returns when the container
    /// has exited.
    fn stop<'a>(&'a self, container: &'a str, grace: Duration) -> RuntimeFuture<'a, ()>;
    /// Opens and closes a connection from the node, for a TCP probe.
    fn probe_tcp<'a>(
        &'a self,
        host: &'a str,
        port: u16,
    ) -> futures::future::BoxFuture<'a, std::io::Result<()>> {
        Box::pin(async move { tokio::net::TcpStream::connect((host, port)).await.map(drop) })
    }
    /// Changes the limits of a running container.
    fn resize<'a>(&'a self, container: &'a str, limits: Limits) -> RuntimeFuture<'a, ()>;
    fn remove<'a>(&'a self, container: &'a str) -> RuntimeFuture<'a, ()>;
    /// Returns the sandboxes of the pod `uid`, or all, sorted by attempt. Their containers are
    /// sorted by name and attempt.
    fn list<'a>(&'a self, uid: Option<&'a str>) -> RuntimeFuture<'a, Vec<SandboxView>>;
    /// Returns the pod's writable layers, and the other files that the runtime lets it write.
    fn disk_usage<'a>(&'a self, _uid: &'a str) -> RuntimeFuture<'a, DiskUsage> {
        Box::pin(std::future::ready(Ok(DiskUsage::default())))
    }
    /// Returns the counters of all running containers, including their child processes. Containers
    /// that cannot be measured are omitted.
    fn stats(&self) -> RuntimeFuture<'_, Vec<ContainerStats>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }
    /// Runs a command in the container. The stream carries channel frames.
    fn exec<'a>(&'a self, container: &'a str, spec: ExecSpec) -> RuntimeFuture<'a, BoxDuplex>;
    /// Runs a command without input to its end, for a probe or a hook. Dropping the future kills
    /// the command.
    fn exec_sync<'a>(
        &'a self,
        container: &'a str,
        command: Vec<String>,
    ) -> RuntimeFuture<'a, ExecOutput> {
        Box::pin(async move {
            let stream = self.exec(container, ExecSpec { command, ..ExecSpec::default() }).await?;
            exec_output::collect(stream).await.map_err(RuntimeError::Failed)
        })
    }
    fn attach<'a>(&'a self, container: &'a str, stdin: bool) -> RuntimeFuture<'a, BoxDuplex>;
    /// Opens a TCP connection to a port of the pod, made from inside it.
    fn forward<'a>(&'a self, sandbox: &'a str, port: u16) -> RuntimeFuture<'a, BoxDuplex>;
    /// Returns the UIDs of pods whose state changed. Only one caller can take the receiver.
    fn events(&self) -> Option<UnboundedReceiver<String>>;
}
