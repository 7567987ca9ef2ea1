//! What the kernel lets this process do. The user id does not tell: the root of an ordinary
//! container has neither `CAP_SYS_ADMIN` nor `CAP_NET_ADMIN` (capabilities(7)).
use nix::errno::Errno;
use nix::mount::{MsFlags, mount};
use std::sync::LazyLock;

/// The number of `CAP_NET_ADMIN`.
const NET_ADMIN: u32 = 12;

/// Why this process is not allowed to run containers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Denial {
    #[error("this agent does not run as root")]
    NotRoot,
    #[error("root may not mount here, as in a container without --privileged")]
    Mounts,
    #[error("root may not change the network here, as in a container without --privileged")]
    Network,
}

/// Returns the first right that containers need and this process lacks.
#[must_use]
pub fn denial() -> Option<Denial> {
    if !nix::unistd::geteuid().is_root() {
        Some(Denial::NotRoot)
    } else if !may_mount() {
        Some(Denial::Mounts)
    } else if lacks_capability(NET_ADMIN) {
        Some(Denial::Network)
    } else {
        None
    }
}

/// Whether this process may change links, routes and packet filters.
#[must_use]
pub fn may_change_network() -> bool {
    nix::unistd::geteuid().is_root() && !lacks_capability(NET_ADMIN)
}

/// Whether this process is root, and no capability, seccomp filter or security module stops mounts.
pub(crate) fn may_mount() -> bool {
    static ALLOWED: LazyLock<bool> = LazyLock::new(|| {
        // The kernel checks the caller's rights before it rejects these contradictory flags.
        let flags = MsFlags::MS_SHARED | MsFlags::MS_PRIVATE;
        let none = None::<&str>;
        let result = mount(none, "/", none, flags, none);
        nix::unistd::geteuid().is_root() && !matches!(result, Err(Errno::EPERM | Errno::EACCES))
    });
    *ALLOWED
}

fn lacks_capability(number: u32) -> bool {
    // Without /proc nothing is known, and the trial pod fails instead.
    capabilities("CapEff:").is_ok_and(|mask| mask & (1 << number) == 0)
}

/// The capabilities that this process and its children can ever have, with one bit for each.
///
/// # Errors
/// If /proc is not mounted.
pub fn bounding_set() -> std::io::Result<u64> {
    capabilities("CapBnd:")
}

fn capabilities(field: &str) -> std::io::Result<u64> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let mask = status.lines().find_map(|line| line.strip_prefix(field)).unwrap_or_default();
    u64::from_str_radix(mask.trim(), 16).map_err(std::io::Error::other)
}
