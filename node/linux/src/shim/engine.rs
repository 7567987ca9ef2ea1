//! Dispatches the shim's process operations to the sandbox's engine: libcontainer or plain child
//! processes.
use super::child::ChildProcess;
use super::error::ShimError;
use super::protocol::{ContainerRecord, Engine, ProcessSpec, SandboxRecord};
use super::{oci, process};
use node::runtime::ExecSpec;
use std::path::Path;

/// Enters the pod's namespaces. Must run before any container starts.
pub(super) fn enter(dir: &Path, record: &SandboxRecord) -> Result<(), ShimError> {
    match record.engine {
        Engine::Process => Ok(()),
        Engine::Oci => oci::enter(dir, record).map_err(ShimError::Oci),
    }
}

pub(super) fn start(
    engine: Engine,
    dir: &Path,
    record: &ContainerRecord,
) -> Result<ChildProcess, ShimError> {
    match engine {
        Engine::Process => process::start(&record.run, record.spec.tty, record.spec.stdin),
        Engine::Oci => oci::start(dir, record).map_err(ShimError::Oci),
    }
}

pub(super) fn exec(
    engine: Engine,
    dir: &Path,
    record: &ContainerRecord,
    exec: &ExecSpec,
) -> Result<ChildProcess, ShimError> {
    match engine {
        Engine::Process => {
            let run = ProcessSpec { args: exec.command.clone(), ..record.run.clone() };
            process::start(&run, exec.tty, exec.stdin)
        }
        Engine::Oci => oci::exec(dir, record, exec).map_err(ShimError::Oci),
    }
}

/// Cleans up after the container's first process has exited. Returns true if there was an OOM kill.
pub(super) fn clean_up(engine: Engine, dir: &Path, record: &ContainerRecord) -> bool {
    match engine {
        Engine::Process => false,
        Engine::Oci => oci::clean_up(dir, record),
    }
}

/// Unmounts the container's root before the container is removed.
pub(super) fn discard(engine: Engine, dir: &Path) {
    if engine == Engine::Oci {
        oci::discard(dir);
    }
}
