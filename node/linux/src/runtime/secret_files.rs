//! Keeps the variables and arguments of containers off the disk, because they may come from
//! Secrets. The files that have them are symlinks into memory, and last as long as their sandbox
//! runs. The record that outlives a reboot has neither.
use super::oci::CONFIG_FILE;
use crate::context::Context as _;
use crate::shim::protocol::{
    self, CONTAINER_FILE, CONTAINERS, ContainerRecord, RUNTIME_STATE, START_FILE,
};
use crate::{memory_dir, tree};
use node::system_error::SystemError;
use std::path::Path;

/// In a container's directory: the symlink to its directory in memory.
const MEMORY: &str = "memory";

/// Prepares the state directory of the OCI runtime. crun and gVisor copy each container's spec
/// there.
pub(super) fn prepare_sandbox(sandbox: &Path) -> Result<(), SystemError> {
    memory_dir::create(&sandbox.join(RUNTIME_STATE)).map(drop)
}

/// Redirects the container's spec and the shim's copy of its record, before they are written.
pub(super) fn prepare_container(dir: &Path) -> Result<(), SystemError> {
    memory_dir::create(&dir.join(MEMORY))?;
    for name in [CONFIG_FILE, START_FILE] {
        std::os::unix::fs::symlink(Path::new(MEMORY).join(name), dir.join(name)).at(dir)?;
    }
    Ok(())
}

/// Writes the whole record for the shim, and the rest of it for the agent.
pub(super) fn write_record(dir: &Path, record: ContainerRecord) -> Result<(), SystemError> {
    protocol::write_argument(&dir.join(START_FILE), &record)
        .and_then(|()| protocol::write_file(&dir.join(CONTAINER_FILE), &without_secrets(record)))
        .cannot("save the container's record")
}

pub(super) fn release_container(dir: &Path) -> Result<(), SystemError> {
    memory_dir::remove(&dir.join(MEMORY))
}

/// Frees the memory of a sandbox whose shim has exited.
pub(super) fn release_sandbox(sandbox: &Path) -> Result<(), SystemError> {
    for container in tree::entries(&sandbox.join(CONTAINERS))? {
        release_container(&container)?;
    }
    memory_dir::remove(&sandbox.join(RUNTIME_STATE))
}

/// Converts the containers whose only record is the whole one, on disk, as earlier versions have
/// written it. The shim of a running container has read that record already.
pub(super) fn convert(sandbox: &Path) -> Result<(), SystemError> {
    for dir in tree::entries(&sandbox.join(CONTAINERS))? {
        let whole = dir.join(START_FILE);
        if !whole.symlink_metadata().is_ok_and(|meta| meta.is_file()) {
            continue;
        }
        // A container without a record would start a second time, so the rename follows in any
        // case. It needs no space.
        if let Err(error) = remove_secrets(&dir) {
            tracing::warn!(%error, "a container's variables stay on disk until it is removed");
        }
        rt::durable::rename(&whole, &dir.join(CONTAINER_FILE)).cannot_on("rename", &whole)?;
        // An agent of the previous version, to which the operator may go back, reads the old name.
        if let Err(error) = std::os::unix::fs::symlink(CONTAINER_FILE, &whole) {
            tracing::warn!(%error, "the previous version would restart a container");
        }
    }
    Ok(())
}

fn remove_secrets(dir: &Path) -> Result<(), SystemError> {
    let whole = dir.join(START_FILE);
    if let Some(record) = protocol::read_record(&whole)? {
        protocol::write_file(&whole, &without_secrets(record)).cannot_on("write", &whole)?;
    }

    // The shim reads the spec for each exec, so a symlink replaces it in one step.
    let spec = dir.join(CONFIG_FILE);
    if !spec.symlink_metadata().is_ok_and(|meta| meta.is_file()) {
        return Ok(());
    }
    let copy = memory_dir::create(&dir.join(MEMORY))?.join(CONFIG_FILE);
    let link = spec.with_extension("link");
    std::fs::copy(&spec, &copy)
        .and_then(|_| tree::remove(&link))
        .and_then(|()| std::os::unix::fs::symlink(&copy, &link))
        .and_then(|()| rt::durable::rename(&link, &spec))
        .cannot_on("move", &spec)
}

/// Arguments count too, because `$(NAME)` copies a variable into them.
fn without_secrets(mut record: ContainerRecord) -> ContainerRecord {
    record.spec.command.clear();
    record.spec.args.clear();
    record.spec.env.clear();
    record.run.args.clear();
    record.run.env.clear();
    record
}
