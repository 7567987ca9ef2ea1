//! Prepares pods for gVisor. Its kernel takes over the pod's network interface, so all containers
//! of a pod run in one gVisor sandbox. A root container, which only waits, keeps that sandbox
//! alive. The annotations are those of containerd's CRI plug-in.
//!
//! `runsc` is recognised by its `--version`. The limits of the sandbox are the pod-level limits, or
//! else the sum over the containers, plus the overhead of the RuntimeClass. Its usage is reported
//! as that of one container.
use crate::shim::protocol::{self, STATE_FILE, SandboxRecord, StateRecord};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use node::runtime::{Confinement, ContainerSpec, Propagation, RuntimeError, SandboxSpec};
use node::system_error::SystemError;
use rt::IgnoreError as _;
use serde_json::{Value, json};
use std::path::Path;

/// The bundle of the root container, relative to the sandbox's directory.
pub(crate) const ROOT_BUNDLE: &str = "gvisor";
pub(super) const CONTAINER_TYPE: &str = "io.kubernetes.cri.container-type";
const SANDBOX_ID: &str = "io.kubernetes.cri.sandbox-id";

/// The id of the root container. Its cgroup holds all processes of the pod.
pub(crate) fn root_id(sandbox: &SandboxRecord) -> String {
    format!("{}.root", sandbox.id)
}

/// Refuses a pod that asks for a part of the node's kernel.
///
/// # Errors
/// `Config` with the first field that gVisor would ignore.
pub(super) fn check_pod(pod: &SandboxSpec) -> Result<(), RuntimeError> {
    refuse_first(&[
        (pod.host_network, "hostNetwork"),
        (pod.host_pid, "hostPID"),
        (pod.host_ipc, "hostIPC"),
        (!pod.sysctls.is_empty(), "sysctls"),
    ])
}

/// Refuses a container that asks for something that gVisor cannot enforce.
///
/// # Errors
/// `Config` with the first field that gVisor would ignore.
pub(super) fn check_container(pod: &SandboxSpec, spec: &ContainerSpec) -> Result<(), RuntimeError> {
    let total = pod.total_limits;
    refuse_first(&[
        (spec.privileged, "privileged"),
        (!spec.devices.is_empty(), "the devices of a plug-in"),
        (!matches!(spec.app_armor, None | Some(Confinement::Unconfined)), "an AppArmor profile"),
        (!spec.target.is_empty(), "targetContainerName"),
        (matches!(spec.seccomp, Some(Confinement::Localhost(_))), "a Localhost seccompProfile"),
        (spec.mounts.iter().any(|one| one.propagation != Propagation::None), "mountPropagation"),
        (spec.mounts.iter().any(|one| one.device), "volumeDevices"),
        (
            spec.memory_bytes.is_some() && total.memory_bytes.is_none(),
            "a memory limit unless the pod or each of its containers has one",
        ),
        (
            spec.cpu_quota.is_some() && total.cpu_quota.is_none(),
            "a CPU limit unless the pod or each of its containers has one",
        ),
    ])
}

/// The error for a request that gVisor cannot meet.
pub(super) fn refusal(request: &str) -> RuntimeError {
    RuntimeError::Config(format!(
        "gVisor cannot apply {request}: change the pod, or choose another runtimeClassName"
    ))
}

/// Changes the runtime spec of a container so that it joins the pod's gVisor sandbox.
pub(super) fn join_sandbox(spec: &mut Value, sandbox: &SandboxRecord) {
    spec["annotations"] = json!({CONTAINER_TYPE: "container", SANDBOX_ID: root_id(sandbox)});
    // Without a PID namespace of its own, a container shares that of the root container.
    let namespaces =
        if sandbox.spec.share_processes { json!([]) } else { json!([{"type": "pid"}]) };
    // The other settings concern the node's kernel, which the container does not call.
    spec["linux"] = json!({"namespaces": namespaces, "cgroupsPath": spec["linux"]["cgroupsPath"]});
}

/// Kills the gVisor sandbox in the sandbox's directory `dir`, if there is one. It may be in no
/// cgroup of the pod. Its file servers exit with it.
pub(crate) fn reclaim(dir: &Path) -> Result<(), SystemError> {
    if let Some(state) =
        protocol::read_record::<StateRecord>(&dir.join(ROOT_BUNDLE).join(STATE_FILE))?
        && state.ticks.is_some()
        && state.ticks == protocol::start_ticks(state.pid)
    {
        kill(Pid::from_raw(state.pid), Signal::SIGKILL)
            .ignore_error("the process may have exited already");
    }
    Ok(())
}

fn refuse_first(requests: &[(bool, &str)]) -> Result<(), RuntimeError> {
    match requests.iter().find(|(requested, _)| *requested) {
        Some((_, request)) => Err(refusal(request)),
        None => Ok(()),
    }
}
