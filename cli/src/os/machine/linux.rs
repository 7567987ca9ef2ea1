//! A machine that can run nodes itself.
use crate::commands::purge;
use crate::commands::up::ranges;
use crate::failure::Failure;
use crate::os::lock::is_locked;
use api::pod_range::Cidr;
use node_linux::privileges::{Denial, denial};
use std::path::Path;
use std::time::Duration;

pub(crate) use node_linux::tree::remove as remove_tree;

/// The children of a `rutter up` that was killed stop by themselves within this time.
const ORPHANS_WAIT: Duration = Duration::from_secs(12);
const ORPHANS_POLL: Duration = Duration::from_millis(100);

/// Says why this process cannot run containers on this machine.
pub(crate) fn obstacle_to_containers() -> Option<&'static str> {
    denial().map(|denial| match denial {
        Denial::NotRoot => "pods on this machine would need root",
        Denial::Mounts | Denial::Network => "root may not run containers here",
    })
}

/// Whether even the administrator of this machine lacks a capability, as in some virtual machines.
/// A process without `CAP_SYS_ADMIN` may only be confined itself, and says nothing about that.
pub(crate) fn lacks_capabilities() -> bool {
    const SYS_ADMIN: u64 = 1 << 21;
    /// Those of every supported kernel.
    const ALL: u64 = (1 << 38) - 1;
    let own = node_linux::privileges::bounding_set().unwrap_or(ALL);
    own & SYS_ADMIN != 0 && own & ALL != ALL
}

/// The ranges of the running clusters, and the networks of this machine.
pub(crate) async fn used_ranges() -> Result<Vec<Cidr>, Failure> {
    ranges::in_use().await
}

/// Removes the pods of a stopped `rutter up`, with their networks and mounts.
pub(crate) async fn remove_pods(dir: &Path) -> Result<(), Failure> {
    if is_locked(dir) {
        let what = format!("`rutter down` cannot stop the process that uses {}", dir.display());
        return Err(Failure::new(what, "stop it with Ctrl-C or systemctl, and try again"));
    }
    let started = rt::now();
    while has_orphans(dir)? && rt::now().since(started) < ORPHANS_WAIT {
        rt::sleep(ORPHANS_POLL).await;
    }
    purge::purge(dir).await.map(drop)
}

/// Whether a member or a node still runs in the directory.
fn has_orphans(dir: &Path) -> Result<bool, Failure> {
    let members = crate::directory::folders(&dir.join("members"))?;
    let nodes = crate::directory::folders(&dir.join("nodes"))?;
    Ok(members.iter().any(|member| crate::replay::in_use(member))
        || nodes.iter().any(|node| node_linux::agent::is_running(node)))
}
