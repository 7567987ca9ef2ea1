//! What the tests of all crates share. A test may skip only through [`require`] or [`require_for`].
//! They call no code of Rutter, so an error of Rutter cannot cause a skip.
#![warn(missing_docs)]
pub mod netns;
mod polling;
mod process;

pub use polling::{Observation, TIMEOUT, eventually, eventually_async, eventually_within, seen};
pub use process::Process;

use std::fmt;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Something that a test needs from the machine.
#[derive(Clone, Copy, Debug)]
pub enum Need<'a> {
    /// The user id 0, as in any container: files can be given away, and the user can change.
    Root,
    /// Root that may mount file systems.
    Mounts,
    /// Root that may create and configure network namespaces, with `ip` and `nft`.
    Networks,
    /// `Networks`, runc, cgroups, and overlay mounts in the directory for temporary files.
    Containers,
    /// `Mounts`, and a free loop device.
    LoopDevices,
    /// A statically linked `/bin/busybox`.
    Busybox,
    /// A program on `PATH`.
    Program(&'a str),
    /// A program that [`tool`] finds.
    Tool(&'a str),
    /// A file or a directory, and the name of the package or kernel feature that provides it.
    File(&'a str, &'a str),
}

/// The standard CNI plug-ins, where Debian installs them.
pub const CNI_PLUGINS: Need<'_> = Need::File("/usr/lib/cni/bridge", "containernetworking-plugins");

/// Whether the machine has all of `needs`. If not, reports the test as skipped.
#[must_use]
pub fn require(needs: &[Need<'_>]) -> bool {
    require_for("the test", needs)
}

/// Like [`require`], for one step of a test. `tools/scripts/skipped-tests` collects the reports.
#[must_use]
pub fn require_for(step: &str, needs: &[Need<'_>]) -> bool {
    let Some(missing) = needs.iter().find(|need| !need.is_met()) else { return true };
    eprintln!("\nSKIPPED: {step} needs {missing}");
    false
}

/// The path of a program that `tools/scripts/install` puts beside the build output.
#[must_use]
pub fn tool(name: &str) -> PathBuf {
    let test = std::env::current_exe().expect("the test has a path");
    // How deep a test lies below TARGET/PROFILE depends on the version of Cargo.
    let profile = test.ancestors().find(|folder| folder.join(".cargo-lock").exists());
    profile.expect("the test is where Cargo has built it").with_file_name("tools").join(name)
}

impl Need<'_> {
    /// Asks the machine, and reports nothing.
    #[must_use]
    pub fn is_met(self) -> bool {
        match self {
            Self::Root => std::fs::metadata("/proc/self").is_ok_and(|own| own.uid() == 0),
            Self::Mounts => Self::Root.is_met() && succeeds("unshare -m mount -t tmpfs tmpfs /dev"),
            Self::Networks => Self::Mounts.is_met() && succeeds(NETWORK_PROBE),
            Self::Containers => {
                Self::Networks.is_met()
                    && Self::Program("runc").is_met()
                    && succeeds(CONTAINER_PROBE)
            }
            Self::LoopDevices => Self::Mounts.is_met() && succeeds("test -b \"$(losetup -f)\""),
            Self::Busybox => succeeds("test -x /bin/busybox && ! ldd /bin/busybox"),
            Self::Program(name) => succeeds(&format!("command -v {name}")),
            Self::Tool(name) => tool(name).exists(),
            Self::File(path, _) => Path::new(path).exists(),
        }
    }
}

impl fmt::Display for Need<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Root => "root",
            Self::Mounts => "root that may mount",
            Self::Networks => "root that may create networks, ip and nft",
            Self::Containers => "root that may run containers, runc, ip and nft",
            Self::LoopDevices => "root with loop devices",
            Self::Busybox => "busybox-static",
            Self::Program(name) | Self::Tool(name) | Self::File(_, name) => name,
        })
    }
}

const NETWORK_PROBE: &str = "unshare -n sh -ec 'ip link add probe type bridge; \
    nft add table bridge probe; echo 1 >/proc/sys/net/ipv4/ip_forward'";

const CONTAINER_PROBE: &str = r#"
    [ -w /sys/fs/cgroup/cgroup.procs ] || [ -w /sys/fs/cgroup/pids/cgroup.procs ] || exit 1
    dir=$(mktemp -d) && cd "$dir" && mkdir lower upper work root || exit 1
    trap 'rm -rf "$dir"' EXIT
    unshare -m mount -t overlay -o lowerdir=lower,upperdir=upper,workdir=work overlay root
"#;

fn succeeds(script: &str) -> bool {
    Command::new("sh").args(["-c", script]).output().expect("sh runs").status.success()
}
