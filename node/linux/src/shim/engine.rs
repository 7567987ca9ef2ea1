//! Dispatches the shim's process operations to the sandbox's engine: an OCI runtime program or
//! plain child processes.
use super::child::{ChildProcess, hang_up, send_signal};
use super::error::ShimError;
use super::oci_engine::{OciEngine, Progress};
use super::process;
use super::protocol::{ContainerRecord, Engine, ProcessSpec, SandboxRecord};
use nix::libc::SIGKILL;
use node::pod::resources::Limits;
use node::runtime::ExecSpec;
use std::path::Path;

/// The result of a request to an engine. The process engine finishes each request at once.
pub(super) type Outcome = Result<Progress, ShimError>;

pub(super) enum ShimEngine {
    Process,
    Oci(Box<OciEngine>),
}

impl ShimEngine {
    /// Sets up all that the pod's containers share.
    pub(super) fn open(dir: &Path, record: &SandboxRecord) -> Result<Self, ShimError> {
        match record.engine {
            Engine::Process => Ok(Self::Process),
            Engine::Oci => Ok(Self::Oci(Box::new(OciEngine::open(dir, record)?))),
        }
    }

    pub(super) fn oci(&self) -> Option<&OciEngine> {
        match self {
            Self::Process => None,
            Self::Oci(engine) => Some(engine),
        }
    }

    pub(super) fn start(&self, dir: &Path, record: &ContainerRecord) -> Outcome {
        match self {
            Self::Process => process::start(
                &record.run,
                record.spec.oom_score,
                record.spec.tty,
                record.spec.stdin,
            )
            .map(Progress::Started),
            Self::Oci(engine) => engine.start(dir, record),
        }
    }

    pub(super) fn exec(&self, dir: &Path, record: &ContainerRecord, exec: &ExecSpec) -> Outcome {
        match self {
            Self::Process => {
                let run = ProcessSpec { args: exec.command.clone(), ..record.run.clone() };
                process::start(&run, record.spec.oom_score, exec.tty, exec.stdin)
                    .map(Progress::Started)
            }
            Self::Oci(engine) => engine.exec(dir, &record.id, exec),
        }
    }

    pub(super) fn update(&self, id: &str, limits: Limits) -> Outcome {
        self.oci().map_or(Ok(Progress::Done), |engine| engine.update(id, limits))
    }

    /// Signals the first process of the container `id`. The process engine has no PID namespace, so
    /// it signals the process group.
    pub(super) fn signal(&self, id: &str, child: &ChildProcess, signal: i32) -> Outcome {
        match self {
            Self::Process => {
                send_signal(-child.pid, signal);
                Ok(Progress::Done)
            }
            Self::Oci(engine) => engine.call("kill", &[id, &signal.to_string()]),
        }
    }

    /// Kills a child of the shim without the runtime, which may be broken.
    pub(super) fn kill(&self, child: &ChildProcess) {
        send_signal(if self.oci().is_some() { child.pid } else { -child.pid }, SIGKILL);
    }

    /// Kills an exec of the container `id`.
    pub(super) fn kill_exec(&self, id: &str, child: &ChildProcess) -> Outcome {
        // At a terminal, a shell gives each job a process group of its own.
        if child.tty {
            hang_up(child.pid);
        }
        // The command leads a process group, which has the children of any other shell too.
        send_signal(-child.pid, SIGKILL);
        send_signal(child.pid, SIGKILL);
        match (self.oci(), child.inner_pid) {
            (Some(engine), Some(pid)) => engine.call("kill", &["--pid", &pid.to_string(), id, "9"]),
            _ => Ok(Progress::Done),
        }
    }

    /// Removes the processes, cgroup and state of a container that has exited or failed to start.
    pub(super) fn delete(&self, id: &str) -> Outcome {
        self.oci().map_or(Ok(Progress::Done), |engine| engine.call("delete", &["--force", id]))
    }
}
