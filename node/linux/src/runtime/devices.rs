//! Device nodes and device rules in a container's runtime spec (`linux.devices`,
//! `linux.resources.devices`).
use serde_json::{Value, json};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::Path;

/// Directories and files of `/dev` that are always the container's own: terminals, shared memory,
/// message queues.
const OWN: [&str; 6] = ["pts", "shm", "fd", "mqueue", "console", "ptmx"];

/// The device rules. An ordinary container is denied all devices here; the few that every container
/// may open are allowed by the runtime.
pub(super) fn rules(privileged: bool) -> Value {
    json!([{"allow": privileged, "access": "rwm"}])
}

/// The machine's device nodes in `dir` and below, which a privileged container gets as they are.
pub(super) fn host_devices(dir: &Path) -> Vec<Value> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        let (path, name) = (entry.path(), entry.file_name());
        // A device may be unplugged during the scan.
        let Ok(meta) = entry.metadata() else { continue };
        let kind = match meta.file_type() {
            _ if OWN.iter().any(|own| name == *own) => continue,
            kind if kind.is_dir() => {
                found.extend(host_devices(&path));
                continue;
            }
            kind if kind.is_char_device() => "c",
            kind if kind.is_block_device() => "b",
            _ => continue,
        };
        let (major, minor) =
            (nix::sys::stat::major(meta.rdev()), nix::sys::stat::minor(meta.rdev()));
        found.push(json!({"path": path, "type": kind, "major": major, "minor": minor,
            "fileMode": meta.mode() & 0o777, "uid": meta.uid(), "gid": meta.gid()}));
    }
    found
}
