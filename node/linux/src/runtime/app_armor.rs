//! Finds or loads the AppArmor profile of a container (KEP-24).
use crate::context::Context as _;
use crate::shim::protocol::SandboxRecord;
use node::runtime::{Confinement, ContainerSpec, RuntimeError};
use std::path::Path;

const DEFAULT_PROFILE: &str = "rutter-default";
const PARSER: &str = "/sbin/apparmor_parser";
const LOADED: &str = "/sys/kernel/security/apparmor/profiles";

/// Without the file system `securityfs`, runc would skip a profile.
pub(super) fn is_enabled() -> bool {
    let enabled = std::fs::read("/sys/module/apparmor/parameters/enabled");
    enabled.is_ok_and(|text| text.starts_with(b"Y")) && Path::new(LOADED).exists()
}

/// Returns the name of a loaded profile, or `None` for an unconfined container.
///
/// As with containerd, a container that names no profile gets the default one if the machine has
/// AppArmor, which means both the kernel's module and the program that loads profiles.
pub(super) fn profile<'a>(
    spec: &'a ContainerSpec,
    sandbox: &SandboxRecord,
    bundle: &Path,
) -> Result<Option<&'a str>, RuntimeError> {
    let name = match &spec.app_armor {
        Some(Confinement::Localhost(name)) => name,
        Some(Confinement::RuntimeDefault) if !spec.privileged => DEFAULT_PROFILE,
        // gVisor's processes do not run on the machine's kernel.
        None if !spec.privileged && !sandbox.is_gvisor() && is_installed() => DEFAULT_PROFILE,
        _ => return Ok(None),
    };
    let loaded = std::fs::read_to_string(LOADED).cannot("list the AppArmor profiles")?;
    // A line ends with the profile's mode in brackets.
    if loaded.lines().filter_map(|line| line.rsplit_once(" (")).any(|(known, _)| known == name) {
        return Ok(Some(name));
    }
    if name != DEFAULT_PROFILE {
        return Err(RuntimeError::Config(format!(
            "apparmor profile not found {name}; load it on the node with apparmor_parser"
        )));
    }

    let file = bundle.join("apparmor");
    std::fs::write(&file, include_str!("../../data/apparmor.txt")).at(&file)?;
    let output = std::process::Command::new(PARSER)
        .args(["--replace", "--skip-cache"])
        .arg(file)
        .output()
        .cannot("run apparmor_parser of the package apparmor")?;
    if output.status.success() {
        return Ok(Some(name));
    }
    let reason = String::from_utf8_lossy(&output.stderr);
    Err(RuntimeError::Failed(format!("cannot load the AppArmor profile {name}: {}", reason.trim())))
}

/// A container, such as that of kind, sees the kernel's module but may not read or load profiles.
fn is_installed() -> bool {
    is_enabled() && Path::new(PARSER).exists() && std::fs::File::open(LOADED).is_ok()
}
