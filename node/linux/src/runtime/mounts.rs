//! Joins a container's volumes with the files that the node gives to every container, in an order
//! in which none hides another (kubelet: `makeMounts`; containerd: `WithMounts`).
use node::runtime::{ContainerSpec, Mount};
use std::path::Path;

/// The files of a sandbox that each container has in `/etc`.
pub(super) const POD_FILES: [&str; 3] = ["hosts", "hostname", "resolv.conf"];

/// Returns the container's mounts, each after those around it. They include the [`POD_FILES`] of
/// the directory `etc`, and the file `message` for the termination message.
pub(super) fn with_pod_files(
    spec: &ContainerSpec,
    etc: &Path,
    message: Option<&Path>,
) -> Vec<Mount> {
    let mut files = Vec::new();
    for name in POD_FILES {
        let target = format!("/etc/{name}");
        if !has_mount_at(spec, &target) {
            // `hosts` comes from the kubelet, which leaves it writable.
            let read_only = spec.read_only_root && name != "hosts";
            files.push(Mount { source: etc.join(name), target, read_only, ..Mount::default() });
        }
    }
    if let Some(source) = message {
        let target = spec.termination_path.clone();
        files.push(Mount { source: source.into(), target, ..Mount::default() });
    }
    files.retain(|file| can_have_mount_point(&file.clean_target(), &spec.mounts));

    // The sort is stable, so of two mounts at one path the later one stays on top.
    let mut mounts = [spec.mounts.clone(), files].concat();
    mounts.sort_by_cached_key(Mount::depth);
    mounts
}

/// Whether one of the container's mounts is at this path, however its own path is spelled.
pub(super) fn has_mount_at(spec: &ContainerSpec, path: &str) -> bool {
    spec.mounts.iter().any(|mount| mount.clean_target() == Path::new(path))
}

/// Whether a file can be mounted at `path`. The runtime cannot create a mount point in a read-only
/// volume, and the attempt would keep the container from starting.
fn can_have_mount_point(path: &Path, volumes: &[Mount]) -> bool {
    let around = volumes.iter().filter(|volume| path.starts_with(volume.clean_target()));
    let Some(volume) = around.max_by_key(|volume| volume.depth()) else { return true };
    let mut point = volume.source.clone();
    point.extend(path.iter().skip(volume.depth()));
    !volume.read_only || point.symlink_metadata().is_ok_and(|meta| meta.is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_read_only_volume_or_one_at_the_same_path_hides_a_file_of_the_pod() {
        for (target, read_only, expected) in [
            ("/etc", false, "/etc /etc/hosts /etc/hostname /etc/resolv.conf /tmp/message"),
            (
                "/a/../tmp/",
                false,
                "/a/../tmp/ /etc/hosts /etc/hostname /etc/resolv.conf /tmp/message",
            ),
            ("/etc//hosts", false, "/etc//hosts /etc/hostname /etc/resolv.conf /tmp/message"),
            ("/etc", true, "/etc /tmp/message"),
        ] {
            let source = "/absent".into();
            let spec = ContainerSpec {
                mounts: vec![Mount {
                    source,
                    target: target.into(),
                    read_only,
                    ..Mount::default()
                }],
                termination_path: "/tmp/message".into(),
                ..ContainerSpec::default()
            };
            let mounts = with_pod_files(&spec, Path::new("/pod"), Some(Path::new("/message")));
            let targets: Vec<_> = mounts.into_iter().map(|mount| mount.target).collect();
            assert_eq!(targets.join(" "), expected);
        }
    }
}
