//! The links `POD_NAMESPACE_CONTAINER-ID.log` in `/var/log/containers`, from whose names log
//! collectors learn the pod (kubelet: `legacyLogSymlink`).
use crate::tree::{self, ignore_missing};
use api::format::digest::sha256_hex;
use node::pod::spec::Pod;
use std::io;
use std::path::{Path, PathBuf};

/// Bytes of a file's name.
const NAME_MAX: usize = 255;
/// Collectors expect the ids of containerd, which have this many digits.
const ID_DIGITS: usize = 64;

/// Links `log`, which is relative to the directory of all pods' logs. The link is relative too, so
/// it works wherever a collector mounts `/var/log`.
pub(super) fn add(
    links: &Path,
    pod: &Pod,
    container: &str,
    id: &str,
    log: &Path,
) -> io::Result<()> {
    let id = if id.len() == ID_DIGITS { id.to_owned() } else { sha256_hex(&[id]) };
    let name = format!("{}_{}_{container}-{id}", pod.metadata.name, pod.metadata.namespace);
    let name: String = name.chars().take(NAME_MAX - ".log".len()).collect();
    let link = links.join(name + ".log");

    let pod_logs = log.iter().next().map(Path::new).unwrap_or(log);
    remove(links, pod_logs, |old| old == link || !old.exists())?;
    std::os::unix::fs::symlink(target(log), link)
}

/// Removes the `selected` links that lead into the pod's directory of logs, which is named
/// `pod_logs`.
pub(super) fn remove(
    links: &Path,
    pod_logs: &Path,
    selected: impl Fn(&Path) -> bool,
) -> io::Result<()> {
    let pod_logs = target(pod_logs);
    let Some(entries) = tree::if_present(std::fs::read_dir(links))? else { return Ok(()) };
    for entry in entries {
        let link = entry?.path();
        if link.read_link().is_ok_and(|target| target.starts_with(&pod_logs)) && selected(&link) {
            ignore_missing(std::fs::remove_file(link))?;
        }
    }
    Ok(())
}

fn target(log: &Path) -> PathBuf {
    Path::new("../pods").join(log)
}
