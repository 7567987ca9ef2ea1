//! The seccomp filter in a container's runtime spec (`linux.seccomp`): the default profile as
//! containerd has it, or a file of this machine.
use node::runtime::{Confinement, ContainerSpec, RuntimeError};
use serde_json::{Value, json};
use std::path::{Component, Path};

/// Where `localhostProfile` is looked up: the kubelet's directory, in which operators put their
/// profiles.
pub(super) const LOCAL_PROFILES: &str = "/var/lib/kubelet/seccomp";
const DEFAULT: &str = include_str!("../../data/seccomp.txt");
/// `CLONE_NEW*` of clone(2): a new namespace needs `CAP_SYS_ADMIN`.
const NEW_NAMESPACES: u64 = 0x7e02_0000;
/// Allowed arguments of personality(2): Linux, `UNAME26`, `PER_LINUX32`, both, and the query for
/// the current value.
const PERSONALITIES: [u64; 5] = [0, 0x2_0000, 0x8, 0x2_0008, 0xffff_ffff];
/// Socket families that are refused: `AF_ALG` and `AF_VSOCK`, which reach the kernel's ciphers and
/// the machine's hypervisor.
const AF_ALG: u64 = 38;
const AF_VSOCK: u64 = 40;
const ENOSYS: i32 = nix::libc::ENOSYS;

/// The container's filter, if it has one. Privileged containers have none.
///
/// # Errors
/// `Config` if a localhost profile cannot be read.
pub(super) fn filter(
    spec: &ContainerSpec,
    capabilities: &[String],
) -> Result<Option<Value>, RuntimeError> {
    match &spec.seccomp {
        _ if spec.privileged => Ok(None),
        None | Some(Confinement::Unconfined) => Ok(None),
        Some(Confinement::RuntimeDefault) => Ok(Some(default_profile(capabilities))),
        Some(Confinement::Localhost(name)) => local_profile(name).map(Some),
    }
}

fn local_profile(name: &str) -> Result<Value, RuntimeError> {
    let failed = |error: String| {
        RuntimeError::Config(format!("cannot load seccomp profile {name:?}: {error}"))
    };
    if !Path::new(name).components().all(|part| matches!(part, Component::Normal(_))) {
        return Err(failed("it must be a relative path without '..'".into()));
    }
    let path = Path::new(LOCAL_PROFILES).join(name);
    let text = rt::input::read_text(&path)
        .map_err(|error| failed(format!("{}: {error}", path.display())))?;
    serde_json::from_str(&text).map_err(|error| failed(error.to_string()))
}

fn default_profile(capabilities: &[String]) -> Value {
    let has = |name: &str| {
        capabilities.iter().any(|capability| capability.strip_prefix("CAP_") == Some(name))
    };
    let lines = DEFAULT
        .lines()
        .filter(|line| !line.starts_with('#'))
        .filter_map(|line| line.split_once(' '));
    let names: Vec<&str> = lines
        .filter(|(condition, _)| *condition == "always" || has(condition))
        .flat_map(|(_, names)| names.split(' '))
        .collect();
    let allow = |name: &str, operator: &str, value: u64, second: u64| {
        json!({"names": [name], "action": "SCMP_ACT_ALLOW",
            "args": [{"index": 0, "value": value, "valueTwo": second, "op": operator}]})
    };
    let mut calls = vec![
        json!({"names": names, "action": "SCMP_ACT_ALLOW"}),
        allow("socket", "SCMP_CMP_LT", AF_ALG, 0),
        allow("socket", "SCMP_CMP_EQ", AF_ALG + 1, 0),
        allow("socket", "SCMP_CMP_GT", AF_VSOCK, 0),
    ];
    calls.extend(PERSONALITIES.map(|value| allow("personality", "SCMP_CMP_EQ", value, 0)));
    if !has("SYS_ADMIN") {
        calls.push(allow("clone", "SCMP_CMP_MASKED_EQ", NEW_NAMESPACES, 0));
        // A filter cannot read the flags of `clone3`, which are in memory. On ENOSYS, C libraries
        // fall back to `clone`.
        calls.push(json!({"names": ["clone3"], "action": "SCMP_ACT_ERRNO", "errnoRet": ENOSYS}));
    }
    json!({"defaultAction": "SCMP_ACT_ERRNO", "architectures": architectures(), "syscalls": calls})
}

/// Includes the compatible architectures, whose system calls have other numbers.
fn architectures() -> &'static [&'static str] {
    match std::env::consts::ARCH {
        "x86_64" => &["SCMP_ARCH_X86_64", "SCMP_ARCH_X86", "SCMP_ARCH_X32"],
        "aarch64" => &["SCMP_ARCH_AARCH64", "SCMP_ARCH_ARM"],
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn the_default_profile_allows_system_calls_by_capability() {
        let names = |capabilities: &[&str]| {
            let capabilities: Vec<String> = capabilities.iter().map(|&name| name.into()).collect();
            let spec = ContainerSpec {
                seccomp: Some(Confinement::RuntimeDefault),
                ..ContainerSpec::default()
            };
            let filter = filter(&spec, &capabilities).expect("a profile").expect("a filter");
            filter["syscalls"][0]["names"].as_array().expect("names").clone()
        };
        let has = |list: &[Value], name: &str| list.iter().any(|known| known == name);
        let plain = names(&["CAP_CHOWN"]);
        assert!(
            has(&plain, "openat")
                && !has(&plain, "mount")
                && !has(&plain, "chroot")
                && !has(&plain, "keyctl")
        );
        assert!(
            has(&names(&["CAP_SYS_CHROOT"]), "chroot") && has(&names(&["CAP_SYS_ADMIN"]), "mount")
        );
    }

    #[test]
    fn unconfined_and_privileged_containers_have_no_filter() {
        let filtered = |seccomp, privileged| {
            filter(&ContainerSpec { seccomp, privileged, ..ContainerSpec::default() }, &[])
                .map(|found| found.is_some())
        };
        assert_eq!(filtered(None, false).ok(), Some(false));
        assert_eq!(filtered(Some(Confinement::Unconfined), false).ok(), Some(false));
        assert_eq!(filtered(Some(Confinement::RuntimeDefault), true).ok(), Some(false));
        for name in ["../x.json", "/etc/x.json", "none.json"] {
            assert_matches!(
                filtered(Some(Confinement::Localhost(name.into())), false),
                Err(RuntimeError::Config(_))
            );
        }
    }
}
