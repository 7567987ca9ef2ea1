//! The port to whatever runs containers, shaped as the CRI is. It says what can be asked and in which words; it runs nothing.
pub(crate) mod cgroup;
pub mod container_log;
pub mod cri;
mod devices;
pub mod embedded;
pub mod exec_output;
pub mod oci;
pub mod process;
mod seccomp;
mod termination;
pub mod user;

use crate::pod::resources::Limits;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::future::Future;
use std::path::PathBuf;
use std::pin::Pin;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc::UnboundedReceiver;

pub type Answer<'a, T> = Pin<Box<dyn Future<Output = Result<T, RuntimeError>> + Send + 'a>>;

/// Bytes both ways: of an exec (channel frames, see `link::message::NodeStream`) or of a forwarded connection.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}
pub type BoxDuplex = Box<dyn Duplex>;

/// Why the runtime did not do it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RuntimeError {
    /// No such sandbox, container or image.
    NotFound(String),
    /// The image's name or content is wrong: trying again does not help by itself.
    InvalidImage(String),
    /// The image could not be had.
    Pull(String),
    /// What was asked cannot be done with this pod here: `CreateContainerConfigError`.
    Config(String),
    /// Asked at the wrong moment: an exec in a container that does not run.
    State(String),
    Failed(String),
}

impl std::fmt::Display for RuntimeError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (Self::NotFound(text)
        | Self::InvalidImage(text)
        | Self::Pull(text)
        | Self::Config(text)
        | Self::State(text)
        | Self::Failed(text)) = self;
        f.write_str(text)
    }
}

impl std::error::Error for RuntimeError {}

/// What runtime this is, for the node's `nodeInfo` and conditions.
#[derive(Clone, Debug, Default)]
pub struct About {
    /// `oci`, `process`, `cri`.
    pub name: String,
    pub version: String,
    /// The scheme of container ids.
    pub scheme: String,
    /// Pods have addresses of their own; if not, they share the machine's.
    pub pod_network: bool,
    /// `events` says what changes; if not, the caller must look by itself.
    pub events: bool,
    /// What this runtime cannot do here, in sentences.
    pub lacks: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImageInfo {
    /// What is shown as `imageID`.
    pub id: String,
    pub names: Vec<String>,
    pub bytes: u64,
    /// Numeric user of the image, if it names one.
    pub user: Option<u32>,
}

/// Name and password for a registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credentials {
    pub user: String,
    pub password: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SandboxSpec {
    pub uid: String,
    pub name: String,
    pub namespace: String,
    pub attempt: u32,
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
    /// Its containers see each other's processes.
    #[serde(default)]
    pub share_processes: bool,
    /// One of its containers will be privileged: containerd must know before.
    #[serde(default)]
    pub privileged: bool,
    pub log_dir: PathBuf,
    pub dns: Dns,
    /// Below the runtime's own cgroup root: `pod<uid>`.
    pub cgroup: String,
    /// Of the pod as a whole. No CPU shares: those of its containers together.
    #[serde(default)]
    pub limits: Limits,
    pub ports: Vec<HostPort>,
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

/// A security profile: of seccomp.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Profile {
    Unconfined,
    /// The runtime's own.
    RuntimeDefault,
    /// A file of the machine, relative to the kubelet's directory of profiles.
    Localhost(String),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerSpec {
    pub name: String,
    pub attempt: u32,
    /// Ends in a row before this attempt; the runtime only keeps it.
    pub level: u32,
    pub image: String,
    /// As the pod has them, for the container's status; the runtime only keeps them. The limits themselves follow below.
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
    /// Only these groups, not also those of the user in the image's `/etc/group` (`supplementalGroupsPolicy: Strict`).
    #[serde(default)]
    pub groups_strict: bool,
    /// The container of the same pod whose processes this one sees; empty: none.
    #[serde(default)]
    pub target: String,
    pub must_not_be_root: bool,
    pub privileged: bool,
    pub read_only_root: bool,
    pub no_new_privileges: bool,
    pub capabilities_add: Vec<String>,
    pub capabilities_drop: Vec<String>,
    #[serde(default)]
    pub seccomp: Option<Profile>,
    pub cpu_shares: u64,
    /// Microseconds per 100 ms.
    pub cpu_quota: Option<i64>,
    pub memory_bytes: Option<i64>,
    pub oom_score: i32,
    pub tty: bool,
    pub stdin: bool,
    pub stdin_once: bool,
    /// The name of the signal that asks it to end; empty: the image's, or SIGTERM.
    #[serde(default)]
    pub stop_signal: String,
    /// Where in the container a last word may be left; empty: nowhere.
    pub termination_path: String,
    /// Without a last word the end of its log tells why it failed (`FallbackToLogsOnError`).
    #[serde(default)]
    pub termination_log: bool,
    /// Relative to the sandbox's log directory: `NAME/ATTEMPT.log`.
    pub log_path: PathBuf,
}

impl ContainerSpec {
    /// The container of the sandbox `view` whose processes this one is to see, if it names one.
    ///
    /// # Errors
    /// `Config` if that one does not run.
    pub(crate) fn target_in<'a>(&self, view: &'a SandboxView) -> Result<Option<&'a ContainerView>, RuntimeError> {
        if self.target.is_empty() {
            return Ok(None);
        }
        let runs = |one: &&ContainerView| one.name == self.target && one.started.is_some() && one.end.is_none();
        let why =
            || RuntimeError::Config(format!("unable to find target container {:?}: it does not run", self.target));
        view.containers.iter().find(runs).map(Some).ok_or_else(why)
    }

    #[must_use]
    pub fn limits(&self) -> Limits {
        Limits { cpu_shares: self.cpu_shares, cpu_quota: self.cpu_quota, memory_bytes: self.memory_bytes }
    }

    pub fn set_limits(&mut self, limits: Limits) {
        (self.cpu_shares, self.cpu_quota, self.memory_bytes) =
            (limits.cpu_shares, limits.cpu_quota, limits.memory_bytes);
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    pub source: PathBuf,
    pub target: String,
    pub read_only: bool,
    /// What is mounted in it is read-only too.
    #[serde(default)]
    pub recursive_read_only: bool,
    #[serde(default)]
    pub propagation: Propagation,
}

/// Whether mounts that are made later below a volume are seen on its other side too.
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
    pub ips: Vec<String>,
    /// Milliseconds since the epoch.
    pub created: u64,
    pub containers: Vec<ContainerView>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContainerView {
    pub id: String,
    pub name: String,
    pub attempt: u32,
    pub level: u32,
    pub image: String,
    pub image_id: String,
    /// What it may use now; `None` if this runtime sets no limits.
    pub limits: Option<Limits>,
    pub log: PathBuf,
    /// Those of its `ContainerSpec`.
    pub resources: serde_json::Value,
    /// `None` if the runtime does not say.
    pub user: Option<User>,
    pub started: Option<u64>,
    pub end: Option<End>,
}

/// As whom the first process of a container was started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct User {
    pub uid: i64,
    pub gid: i64,
    pub groups: Vec<i64>,
}

/// How a container ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct End {
    pub code: i32,
    pub signal: i32,
    pub reason: String,
    pub message: String,
    pub finished: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExecSpec {
    pub command: Vec<String>,
    pub stdin: bool,
    pub tty: bool,
}

/// Runs sandboxes and containers. Everything is safe to ask twice; what is gone already is not an error to remove.
pub trait Runtime: Send + Sync {
    fn about(&self) -> About;
    /// The image, if it is here.
    fn image<'a>(&'a self, name: &'a str) -> Answer<'a, Option<ImageInfo>>;
    fn images(&self) -> Answer<'_, Vec<ImageInfo>>;
    /// The directories whose files make up the image, top first, to be mounted as a volume.
    fn layers<'a>(&'a self, name: &'a str) -> Answer<'a, Vec<PathBuf>> {
        let why = format!("the runtime {} cannot mount the image {name} as a volume", self.about().name);
        Box::pin(std::future::ready(Err(RuntimeError::Config(why))))
    }
    fn pull<'a>(&'a self, name: &'a str, credentials: Option<Credentials>) -> Answer<'a, ImageInfo>;
    /// Makes the pod's surroundings; the new sandbox's id.
    fn run_sandbox(&self, spec: SandboxSpec) -> Answer<'_, String>;
    /// Ends everything in it and gives its addresses back. What ended can still be read.
    fn stop_sandbox<'a>(&'a self, id: &'a str) -> Answer<'a, ()>;
    fn remove_sandbox<'a>(&'a self, id: &'a str) -> Answer<'a, ()>;
    fn create<'a>(&'a self, sandbox: &'a str, spec: ContainerSpec) -> Answer<'a, String>;
    fn start<'a>(&'a self, container: &'a str) -> Answer<'a, ()>;
    /// Asks it to end, and kills it after `grace` milliseconds; returns when it has ended.
    fn stop<'a>(&'a self, container: &'a str, grace: u64) -> Answer<'a, ()>;
    /// Changes what a running container may use.
    fn resize<'a>(&'a self, container: &'a str, limits: Limits) -> Answer<'a, ()>;
    fn remove<'a>(&'a self, container: &'a str) -> Answer<'a, ()>;
    /// Sandboxes of the pod `uid`, or all.
    fn list<'a>(&'a self, uid: Option<&'a str>) -> Answer<'a, Vec<SandboxView>>;
    /// Bytes that the containers of the pod `uid` wrote into their roots, by their names; what is not known is not there.
    fn written<'a>(&'a self, _uid: &'a str) -> Answer<'a, BTreeMap<String, u64>> {
        Box::pin(std::future::ready(Ok(BTreeMap::new())))
    }
    /// A process beside the container's own. Channel frames follow.
    fn exec<'a>(&'a self, container: &'a str, spec: ExecSpec) -> Answer<'a, BoxDuplex>;
    fn attach<'a>(&'a self, container: &'a str, stdin: bool) -> Answer<'a, BoxDuplex>;
    /// A TCP connection to a port of the pod, made from inside it.
    fn forward<'a>(&'a self, sandbox: &'a str, port: u16) -> Answer<'a, BoxDuplex>;
    /// Uids of pods in which something changed. One caller.
    fn events(&self) -> Option<UnboundedReceiver<String>>;
}
