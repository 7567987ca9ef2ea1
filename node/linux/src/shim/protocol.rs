//! The messages between agent and shim on the pod's socket, and the files that both use.
use crate::context::Context as _;
use crate::runtime::handler::Handler;
use crate::tree;
use model::revision::Millis;
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use node::pod::resources::Limits;
use node::runtime::{ContainerExit, ContainerSpec, ExecSpec, SandboxSpec};
use node::system_error::SystemError;
use rt::durable::{self, Readers};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt as _;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

pub const SANDBOX_FILE: &str = "sandbox.json";
pub const LOCK_FILE: &str = "shim.lock";
pub const SOCKET: &str = "shim.sock";
/// A container's record without its variables and arguments.
pub const CONTAINER_FILE: &str = "record.json";
/// The whole record, from which the shim starts the container. It is a symlink into memory.
pub const START_FILE: &str = "container.json";
/// Where the OCI runtime keeps its own state, relative to the sandbox's directory.
pub const RUNTIME_STATE: &str = "oci";
pub const STATE_FILE: &str = "state.json";
/// Created when the agent first finds a container whose shim died without recording its exit.
pub const LOST_FILE: &str = "lost";
/// The subdirectory of a sandbox that holds its containers.
pub const CONTAINERS: &str = "c";

/// How containers are run in this sandbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Engine {
    /// OCI bundles in namespaces.
    Oci,
    /// Plain child processes.
    Process,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SandboxRecord {
    pub id: String,
    pub engine: Engine,
    /// The OCI runtime. It is `None` for plain processes.
    #[serde(default)]
    pub handler: Option<Handler>,
    pub spec: SandboxSpec,
    pub created: Millis,
    pub ips: Vec<String>,
    /// The pod's network namespace; `None` for the host's.
    pub netns: Option<PathBuf>,
    /// The sandbox was stopped, and no container may start in it again.
    pub stopped: bool,
    /// A container cannot exceed its memory limit by swapping. This is false if the kernel does not
    /// count swap, and for a shim of version 0.1.0, which could not resize such a container.
    #[serde(default)]
    pub limits_swap: bool,
}

impl SandboxRecord {
    pub(crate) fn is_gvisor(&self) -> bool {
        self.handler.as_ref().is_some_and(|handler| handler.gvisor)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ContainerRecord {
    pub id: String,
    pub spec: ContainerSpec,
    pub image_id: String,
    pub created: Millis,
    pub log: PathBuf,
    pub run: ProcessSpec,
}

/// A container's process with all defaults from the image resolved.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ProcessSpec {
    pub args: Vec<String>,
    pub env: Vec<(String, String)>,
    pub cwd: String,
    pub user: u32,
    pub group: u32,
    pub groups: Vec<u32>,
    /// Lower directories of the root, top first; empty: the machine's own root.
    pub lowers: Vec<PathBuf>,
    /// The process namespace of another container, which this one joins.
    #[serde(default)]
    pub processes: Option<PathBuf>,
    /// The root directory for the process engine, entered by chroot if that is allowed.
    pub root: Option<PathBuf>,
    pub chroot: bool,
    pub stop_signal: i32,
}

/// A container's state. The shim first writes it when it starts the container.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct StateRecord {
    pub pid: i32,
    /// The process's start time (see `start_ticks`), to detect PID reuse.
    #[serde(default)]
    pub ticks: Option<u64>,
    pub started: Millis,
    pub end: Option<ContainerExit>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ShimRequest {
    Start {
        id: String,
    },
    Signal {
        id: String,
        signal: i32,
    },
    Update {
        id: String,
        limits: Limits,
    },
    /// Channel frames follow the reply.
    Exec {
        id: String,
        exec: ExecSpec,
    },
    Attach {
        id: String,
        stdin: bool,
    },
    /// A line with a container's id follows for each change.
    Events,
    Discard {
        id: String,
    },
    /// Kill all containers and exit.
    End,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ShimReply {
    Done,
    NotFound(String),
    State(String),
    Failed(String),
}

/// The process's start time in clock ticks since boot (proc(5), field 22 of `stat`); `None` if it
/// does not exist.
#[must_use]
pub fn start_ticks(pid: i32) -> Option<u64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The name, in parentheses, may hold spaces; what follows it begins with field 3.
    stat.rsplit_once(')')?.1.split_whitespace().nth(19)?.parse().ok()
}

/// Reads a JSON file.
///
/// # Errors
/// If it cannot be read or parsed.
pub fn read_file<T: DeserializeOwned>(path: &Path) -> io::Result<T> {
    Ok(serde_json::from_slice(&std::fs::read(path)?)?)
}

/// Reads a JSON file that may be missing. A damaged one counts as missing, because no retry repairs
/// it, and its pod could never be removed.
pub(crate) fn read_record<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, SystemError> {
    match read_file(path) {
        Err(error) if tree::is_lost(error.kind()) => Ok(None),
        result => result.map(Some).cannot_on("read", path),
    }
}

/// Replaces a JSON file durably. On a full disk it overwrites the file instead, which needs no
/// new block, so that containers can still be stopped.
///
/// # Errors
/// On an I/O error.
pub fn write_file<T: Serialize>(path: &Path, value: &T) -> io::Result<()> {
    let mut text = serde_json::to_vec(value)?;
    match durable::write(path, &text, Readers::Owner) {
        Err(full) if full.kind() == io::ErrorKind::StorageFull => {
            let Ok(mut file) = File::options().write(true).open(path) else { return Err(full) };
            // JSON may end in spaces, so one write is enough.
            let length = usize::try_from(file.metadata()?.len()).unwrap_or(0);
            text.resize(text.len().max(length), b' ');
            file.write_all(&text)
        }
        result => result,
    }
}

/// Writes a JSON file that only the next call of a program reads, so it need not be durable.
pub(crate) fn write_argument<T: Serialize>(path: &Path, value: &T) -> io::Result<()> {
    write_private(path, &serde_json::to_vec(value)?)
}

/// Writes a file that only its owner may read, because a container's environment holds secrets.
///
/// # Errors
/// On an I/O error.
pub(crate) fn write_private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file =
        File::options().create(true).truncate(true).write(true).mode(0o600).open(path)?;
    file.write_all(bytes)
}

/// Takes the lock that marks a running shim. The kernel releases it when the process exits.
///
/// # Errors
/// If another process holds it.
pub fn lock(path: &Path) -> io::Result<File> {
    let file = File::options().create(true).truncate(false).write(true).open(path)?;
    fcntl(&file, FcntlArg::F_OFD_SETLK(&whole_file()))?;
    Ok(file)
}

/// A write lock on a whole file. It is used as an open file description lock (fcntl(2)), which can
/// be tested without taking it, so listing sandboxes cannot block a starting shim.
fn whole_file() -> libc::flock {
    // SAFETY: all fields are integers, for which 0 is valid.
    let mut lock: libc::flock = unsafe { std::mem::zeroed() };
    lock.l_type = libc::F_WRLCK as libc::c_short;
    lock.l_whence = libc::SEEK_SET as libc::c_short;
    lock
}

/// Whether a shim is running in `dir`.
///
/// # Errors
/// If its lock cannot be tested. The shim may be running then.
pub fn alive(dir: &Path) -> Result<bool, SystemError> {
    let path = dir.join(LOCK_FILE);
    // The test needs no write access, which a disk that has become read-only would refuse.
    let file = match File::open(&path) {
        Err(error) if tree::is_lost(error.kind()) => return Ok(false),
        result => result.cannot_on("open", &path)?,
    };
    let mut lock = whole_file();
    fcntl(&file, FcntlArg::F_OFD_GETLK(&mut lock)).cannot_on("test the lock", &path)?;
    Ok(lock.l_type != libc::F_UNLCK as libc::c_short)
}

/// Listens on the pod's socket. Socket paths are limited to 107 bytes, so the path goes through the
/// directory's descriptor.
///
/// # Errors
/// If the socket cannot be bound.
pub fn listen(dir: &Path) -> io::Result<UnixListener> {
    tree::ignore_missing(std::fs::remove_file(dir.join(SOCKET)))?;
    let open = File::open(dir)?;
    let listener = UnixListener::bind(format!("/proc/self/fd/{}/{SOCKET}", open.as_raw_fd()))?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// Connects to the pod's socket.
///
/// # Errors
/// If no shim listens there.
pub fn connect(dir: &Path) -> io::Result<std::os::unix::net::UnixStream> {
    let open = File::open(dir)?;
    std::os::unix::net::UnixStream::connect(format!("/proc/self/fd/{}/{SOCKET}", open.as_raw_fd()))
}

/// One frame of a stream's channel.
#[must_use]
pub fn frame(channel: u8, bytes: &[u8]) -> Vec<u8> {
    let mut frame = Vec::with_capacity(bytes.len() + 5);
    frame.push(channel);
    frame.extend_from_slice(&u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_be_bytes());
    frame.extend_from_slice(bytes);
    frame
}

/// A frame whose head declares more bytes than the limit.
#[derive(Debug, thiserror::Error)]
#[error("a frame of {0} bytes is too large")]
pub struct FrameTooLarge(usize);

/// Removes and returns the first complete frame in `buffer`.
///
/// # Errors
/// If the frame's length exceeds the limit.
pub fn take_frame(buffer: &mut Vec<u8>) -> Result<Option<(u8, Vec<u8>)>, FrameTooLarge> {
    let Some(head) = buffer.first_chunk::<5>() else { return Ok(None) };
    let length = u32::from_be_bytes([head[1], head[2], head[3], head[4]]) as usize;
    if length > node::limits::STREAM_FRAME_MAX * 16 {
        return Err(FrameTooLarge(length));
    }
    if buffer.len() < 5 + length {
        return Ok(None);
    }
    let channel = head[0];
    let rest = buffer.split_off(5 + length);
    let frame = std::mem::replace(buffer, rest);
    Ok(Some((channel, frame[5..].to_vec())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checking_the_lock_of_a_shim_never_blocks_a_starting_shim() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join(LOCK_FILE);
        std::thread::scope(|scope| {
            let checks = || (0..20_000).for_each(|_| _ = alive(dir.path()).expect("tests"));
            scope.spawn(checks);
            for _ in 0..2_000 {
                let file = lock(&path).expect("the lock is free");
                assert!(alive(dir.path()).expect("tests") && lock(&path).is_err());
                drop(file);
            }
        });
        assert!(!alive(dir.path()).expect("tests"));
    }

    #[test]
    fn a_shim_whose_lock_cannot_be_opened_does_not_count_as_dead() {
        let dir = tempfile::tempdir().expect("a directory");
        assert!(!alive(dir.path()).expect("a missing lock is no error"));
        std::os::unix::fs::symlink(LOCK_FILE, dir.path().join(LOCK_FILE)).expect("a loop");
        assert!(alive(dir.path()).is_err());
    }
}
