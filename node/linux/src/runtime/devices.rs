//! Device nodes and device rules in a container's runtime spec (`linux.devices`,
//! `linux.resources.devices`).
use crate::context::Context as _;
use crate::tree;
use node::runtime::{ContainerSpec, RuntimeError};
use node::system_error::SystemError;
use serde_json::{Value, json};
use std::fs::Metadata;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

/// Directories and files of `/dev` that are always the container's own: terminals, shared memory,
/// message queues.
const OWN: [&str; 6] = ["pts", "shm", "fd", "mqueue", "console", "ptmx"];

/// The device rules. An ordinary container is allowed only its block volumes here; the few devices
/// that every container may open are allowed by the runtime.
pub(super) fn rules(spec: &ContainerSpec) -> Result<Value, RuntimeError> {
    let mut rules = vec![json!({"allow": spec.privileged, "access": "rwm"})];
    for volume in spec.mounts.iter().filter(|mount| mount.device && !spec.privileged) {
        let number = std::fs::metadata(&volume.source).at(&volume.source)?.rdev();
        rules.push(json!({
            "allow": true, "type": "b", "access": if volume.read_only { "r" } else { "rw" },
            "major": nix::sys::stat::major(number), "minor": nix::sys::stat::minor(number),
        }));
    }
    Ok(rules.into())
}

/// The machine's device nodes in `dir` and below, which a privileged container gets as they are.
pub(super) fn host_devices(dir: &Path) -> Result<Vec<Value>, SystemError> {
    let mut found = Vec::new();
    for (path, meta) in below(dir)? {
        let kind = if meta.file_type().is_char_device() { "c" } else { "b" };
        let major = nix::sys::stat::major(meta.rdev());
        let minor = nix::sys::stat::minor(meta.rdev());
        found.push(json!({"path": path, "type": kind, "major": major, "minor": minor,
            "fileMode": meta.mode() & 0o777, "uid": meta.uid(), "gid": meta.gid()}));
    }
    Ok(found)
}

/// The character and block devices in `dir` and below. Symlinks are skipped.
pub(super) fn below(dir: &Path) -> Result<Vec<(PathBuf, Metadata)>, SystemError> {
    let mut found = Vec::new();
    let paths = match tree::entries(dir) {
        // In a user namespace, some directories are closed to the agent and to its containers.
        Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => Vec::new(),
        paths => paths?,
    };
    for path in paths {
        let name = path.file_name().unwrap_or_default();
        // A device may be unplugged during the scan.
        let Ok(meta) = path.symlink_metadata() else { continue };
        match meta.file_type() {
            _ if OWN.iter().any(|own| name == *own) => {}
            kind if kind.is_dir() => found.extend(below(&path)?),
            kind if kind.is_char_device() || kind.is_block_device() => found.push((path, meta)),
            _ => {}
        }
    }
    Ok(found)
}
