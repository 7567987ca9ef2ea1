//! Generates a pod's `PodStatus` from its spec, its observed state, its previous status and the
//! time (kubelet: `generateAPIPodStatus`). Pure.
use super::admission::Rejection;
use super::backoff;
use super::observed::{ContainerRun, ContainerState, Exit, ImageState, Observed};
use super::plan::{Stage, stage, terminal_phase};
use super::probe;
use super::resources::{self, limits};
use super::spec::{Container, Pod};
use crate::limits::ERROR_SHOWN;
use api::kinds::core::pod::conditions::{
    CONTAINERS_READY, INITIALIZED, POD_READY, POD_READY_TO_START_CONTAINERS,
    POD_RESIZE_IN_PROGRESS, POD_RESIZE_PENDING, POD_SCHEDULED,
};
use model::revision::Millis;
use serde_json::{Map, Value, json};

/// Facts about the node that appear in every pod's status.
#[derive(Clone, Debug, Default)]
pub struct HostInfo {
    pub ip: String,
    /// The scheme of container ids: `rutter`, `containerd`.
    pub runtime: String,
}

/// The pod's status at `now`. Unchanged conditions keep their timestamps from `before`, or else
/// from `pod.status`.
#[must_use]
pub fn generate(
    pod: &Pod,
    observed: &Observed,
    before: Option<&Value>,
    host: &HostInfo,
    now: u64,
) -> Value {
    let before = before.unwrap_or(&pod.status);
    let stage = stage(pod, observed, now);
    let phase = phase(pod, observed, stage);
    let mut status = Map::new();
    status.insert("phase".into(), phase.into());
    let statuses = |containers: &[Container], init: bool| -> Vec<Value> {
        containers
            .iter()
            .map(|container| container_status(pod, observed, container, init, stage, host, now))
            .collect()
    };
    let inits = statuses(&pod.spec.init_containers, true);
    let mains = statuses(&pod.spec.containers, false);
    let ready = |statuses: &[Value]| statuses.iter().all(|status| status["ready"] == true);
    let names = |containers: &[Container], statuses: &[Value]| -> String {
        let late: Vec<&str> = containers
            .iter()
            .zip(statuses)
            .filter(|(_, s)| s["ready"] != true)
            .map(|(c, _)| c.name.as_str())
            .collect();
        late.join(" ")
    };
    let initialized =
        ready(&inits) || pod.spec.containers.iter().any(|c| observed.newest(&c.name).is_some());
    let sidecars_ready = pod
        .spec
        .init_containers
        .iter()
        .zip(&inits)
        .all(|(c, s)| !c.is_sidecar() || s["ready"] == true);
    let all_ready = ready(&mains) && sidecars_ready && !matches!(phase, "Succeeded" | "Failed");
    let cause = match (phase, all_ready) {
        (_, true) => None,
        ("Succeeded", _) => Some(("PodCompleted", String::new())),
        ("Failed", _) => Some(("PodFailed", String::new())),
        _ => Some((
            "ContainersNotReady",
            format!("containers with unready status: [{}]", names(&pod.spec.containers, &mains)),
        )),
    };
    let late_inits = (!initialized).then(|| {
        (
            "ContainersNotInitialized",
            format!(
                "containers with incomplete status: [{}]",
                names(&pod.spec.init_containers, &inits)
            ),
        )
    });
    let gates = gates_open(pod);
    let pod_cause = cause.clone().or_else(|| {
        (!gates).then(|| {
            ("ReadinessGatesNotReady", "the condition of a readiness gate is not True".to_owned())
        })
    });
    let mut conditions = vec![
        condition(
            POD_READY_TO_START_CONTAINERS,
            observed.sandbox.as_ref().is_some_and(|s| s.ready),
            None,
            before,
            now,
        ),
        condition(INITIALIZED, initialized, late_inits, before, now),
        condition(POD_READY, all_ready && gates, pod_cause, before, now),
        condition(CONTAINERS_READY, all_ready, cause, before, now),
        condition(POD_SCHEDULED, true, None, before, now),
    ];
    conditions.extend(resizing(pod, observed, before, now));
    if pod.metadata.generation > 0 {
        // Which generation of the pod this status is about (KEP-5067).
        status.insert("observedGeneration".into(), pod.metadata.generation.into());
        conditions
            .iter_mut()
            .for_each(|condition| condition["observedGeneration"] = pod.metadata.generation.into());
    }
    status.insert("conditions".into(), conditions.into());
    status.insert("hostIP".into(), host.ip.clone().into());
    status.insert("hostIPs".into(), json!([{"ip": host.ip}]));
    addresses(pod, observed, host, &mut status);
    let start = before.get("startTime").cloned().unwrap_or_else(|| Millis(now).rfc3339().into());
    status.insert("startTime".into(), start);
    status.insert("qosClass".into(), resources::qos(pod).name().into());
    if !inits.is_empty() {
        status.insert("initContainerStatuses".into(), inits.into());
    }
    status.insert("containerStatuses".into(), mains.into());
    let ephemeral = statuses(&pod.spec.ephemeral_containers, false);
    if !ephemeral.is_empty() {
        status.insert("ephemeralContainerStatuses".into(), ephemeral.into());
    }
    if let Some((reason, message)) = termination_reason(observed, before, stage, phase) {
        status.insert("reason".into(), reason.into());
        status.insert("message".into(), message.into());
    }
    Value::Object(status)
}

/// Whether the pod has terminated and the runtime has nothing left of it. It then reports the
/// [`frozen`] status.
#[must_use]
pub fn is_frozen(pod: &Pod, observed: &Observed) -> bool {
    terminal_phase(pod).is_some() && observed.sandbox.is_none() && observed.containers.is_empty()
}

/// The stored status without the pod's own addresses, which the node may give to another pod.
#[must_use]
pub fn frozen(pod: &Pod) -> Value {
    let mut status = pod.status.clone();
    if let Some(fields) = status.as_object_mut().filter(|_| !pod.spec.host_network) {
        fields.retain(|name, _| name != "podIP" && name != "podIPs");
    }
    status
}

/// The reason and message if this node terminated the pod.
fn termination_reason(
    observed: &Observed,
    before: &Value,
    stage: Stage,
    phase: &str,
) -> Option<(&'static str, String)> {
    let previous = |field: &str| before.get(field).and_then(Value::as_str).unwrap_or_default();
    let evicted = observed
        .evicted
        .clone()
        .or_else(|| (previous("reason") == "Evicted").then(|| previous("message").to_owned()));
    let late = phase == "Failed"
        && (stage == Stage::DeadlineExceeded || previous("reason") == "DeadlineExceeded");
    let late =
        late.then(|| "Pod was active on the node longer than the specified deadline".to_owned());
    evicted
        .map(|cause| ("Evicted", cause))
        .or_else(|| late.map(|cause| ("DeadlineExceeded", cause)))
}

/// The `Failed` status of a pod that cannot be parsed.
#[must_use]
pub fn unreadable(cause: &str, host: &HostInfo, now: u64) -> Value {
    json!({
        "phase": "Failed", "reason": "InvalidPod", "message": cause, "hostIP": host.ip,
        "startTime": Millis(now).rfc3339(),
    })
}

/// The status of a pod that node admission rejected.
#[must_use]
pub fn rejected(pod: &Pod, cause: &Rejection, before: Option<&Value>, now: u64) -> Value {
    let start = before.and_then(|before| before.get("startTime")).cloned();
    json!({
        "phase": "Failed", "reason": cause.reason, "message": cause.message,
        "qosClass": resources::qos(pod).name(),
        "startTime": start.unwrap_or_else(|| Millis(now).rfc3339().into()),
    })
}

/// The phase is terminal only when no container runs, sidecars included. Then the pod's resources
/// are free and it may be replaced.
fn phase(pod: &Pod, observed: &Observed, stage: Stage) -> &'static str {
    if let Some(failed) = terminal_phase(pod) {
        return if failed { "Failed" } else { "Succeeded" };
    }
    match stage {
        _ if observed.active() => {}
        Stage::Done { failed: false } => return "Succeeded",
        Stage::Done { failed: true } | Stage::DeadlineExceeded | Stage::Evicted => return "Failed",
        Stage::Run => {}
        Stage::Terminating => {
            // A deleted pod whose containers have all exited is terminal, so that its owner may
            // replace it.
            let exits: Vec<_> = pod
                .spec
                .containers
                .iter()
                .map(|c| observed.newest(&c.name).and_then(ContainerRun::exit))
                .collect();
            if exits.iter().all(Option::is_some) {
                return if exits.iter().flatten().any(|exit| exit.code != 0) {
                    "Failed"
                } else {
                    "Succeeded"
                };
            }
        }
    }
    let started = |container: &Container| {
        observed
            .newest(&container.name)
            .is_some_and(|attempt| attempt.state != ContainerState::Created)
    };
    if pod.spec.containers.iter().all(started) { "Running" } else { "Pending" }
}

fn addresses(pod: &Pod, observed: &Observed, host: &HostInfo, status: &mut Map<String, Value>) {
    let ips: Vec<&String> = match &observed.sandbox {
        Some(_) if pod.spec.host_network => vec![&host.ip],
        Some(sandbox) if sandbox.ready => sandbox.ips.iter().collect(),
        _ => Vec::new(),
    };
    if let Some(first) = ips.first() {
        status.insert("podIP".into(), first.as_str().into());
        status.insert("podIPs".into(), ips.iter().map(|ip| json!({"ip": ip})).collect());
    }
}

/// `why`: reason and message when false.
fn condition(
    kind: &str,
    value: bool,
    cause: Option<(&str, String)>,
    before: &Value,
    now: u64,
) -> Value {
    let status = if value { "True" } else { "False" };
    let old = before
        .get("conditions")
        .and_then(Value::as_array)
        .and_then(|all| all.iter().find(|old| old["type"] == kind && old["status"] == status));
    let stamp = old
        .and_then(|old| old.get("lastTransitionTime").filter(|stamp| stamp.is_string()).cloned());
    let mut condition = json!({"type": kind, "status": status, "lastProbeTime": null,
        "lastTransitionTime": stamp.unwrap_or_else(|| Millis(now).rfc3339().into())});
    if let (false, Some((reason, message))) = (value, cause) {
        condition["reason"] = reason.into();
        if !message.is_empty() {
            condition["message"] = message.into();
        }
    }
    condition
}

/// The conditions of a pending or running resize.
fn resizing(pod: &Pod, observed: &Observed, before: &Value, now: u64) -> Vec<Value> {
    let progress = observed.running().find_map(|(name, attempt)| {
        let container = pod
            .spec
            .containers
            .iter()
            .chain(&pod.spec.init_containers)
            .find(|one| one.name == *name)?;
        let differs = attempt
            .limits
            .is_some_and(|current| current != super::resources::limits(&container.resources));
        let what = format!("resize/{}", attempt.id);
        let failure = observed.failure(&what).map(|failure| ("Error", failure.message.clone()));
        failure.or_else(|| (differs || observed.busy.contains(&what)).then(|| ("", String::new())))
    });
    let states =
        [(POD_RESIZE_PENDING, observed.resize_pending.clone()), (POD_RESIZE_IN_PROGRESS, progress)];
    let made = states.into_iter().filter_map(|(kind, state)| {
        let (reason, message) = state?;
        let mut condition = condition(kind, true, None, before, now);
        if !reason.is_empty() {
            (condition["reason"], condition["message"]) = (reason.into(), message.into());
        }
        Some(condition)
    });
    made.collect()
}

fn gates_open(pod: &Pod) -> bool {
    let conditions = pod.status.get("conditions").and_then(Value::as_array);
    pod.spec.readiness_gates.iter().all(|gate| {
        conditions.is_some_and(|all| {
            all.iter().any(|c| c["type"] == gate.condition_type.as_str() && c["status"] == "True")
        })
    })
}

fn container_status(
    pod: &Pod,
    observed: &Observed,
    container: &Container,
    init: bool,
    stage: Stage,
    host: &HostInfo,
    now: u64,
) -> Value {
    let attempts = observed.containers.get(&container.name).map(Vec::as_slice).unwrap_or_default();
    let newest = attempts.last();
    let probes = newest.and_then(|newest| {
        observed.probes.get(&container.name).filter(|probes| probes.id == newest.id)
    });
    let runs = newest.is_some_and(ContainerRun::is_running);
    let started = runs && probe::started(container, probes);
    let done = newest.and_then(ContainerRun::exit).is_some_and(|exit| exit.code == 0);
    // The kubelet never reports ephemeral containers as ready.
    let serves = !pod.spec.ephemeral_containers.iter().any(|one| one.name == container.name);
    let ready = if init && !container.is_sidecar() {
        done
    } else {
        serves && runs && probe::ready(container, probes)
    };
    // An exited container that will restart is shown as waiting, with its exit in `lastState`.
    let exit = newest.and_then(ContainerRun::exit);
    let again = stage == Stage::Run
        && exit.is_some_and(|exit| backoff::should_restart(pod, container, exit));
    let waiting = || waiting(pod, observed, container, now);
    let previous = attempts
        .len()
        .checked_sub(2)
        .and_then(|at| attempts[at].exit())
        .map(|exit| (exit, &attempts[attempts.len() - 2]));
    let (state, last) = match newest {
        None => (waiting(), None),
        Some(attempt) => match &attempt.state {
            ContainerState::Created => (waiting(), previous),
            ContainerState::Running { since } => {
                (json!({"running": {"startedAt": Millis(*since).rfc3339()}}), previous)
            }
            ContainerState::Exited(exit) if again => (waiting(), Some((exit, attempt))),
            ContainerState::Exited(exit) => (terminated(exit, attempt, host), previous),
        },
    };
    let image_id = match (newest, observed.images.get(&container.name)) {
        (Some(attempt), _) => attempt.image_id.clone(),
        (None, Some(ImageState::Present { id })) => id.clone(),
        _ => String::new(),
    };
    let mut status = json!({
        "name": container.name, "state": state, "lastState": {}, "ready": ready, "started": started,
        "restartCount": newest.map_or(0, |attempt| attempt.attempt), "image": container.image,
        "imageID": image_id,
    });
    if let Some((exit, attempt)) = last {
        status["lastState"] = terminated(exit, attempt, host);
    }
    if let Some(attempt) = newest {
        status["containerID"] = id(attempt, host).into();
    }
    add_setup(container, newest, host, &mut status);
    status
}

/// Adds the mounts, stop signal, resources and user of the container's newest run.
fn add_setup(
    container: &Container,
    newest: Option<&ContainerRun>,
    host: &HostInfo,
    status: &mut Value,
) {
    let mounts = container.volume_mounts.iter().map(|mount| {
        let mut shown = json!({"name": mount.name, "mountPath": mount.mount_path});
        if mount.read_only {
            let recursive = match mount.recursive_read_only.as_str() {
                "Enabled" => "Enabled",
                "IfPossible" if host.runtime == "rutter" => "Enabled",
                _ => "Disabled",
            };
            (shown["readOnly"], shown["recursiveReadOnly"]) = (true.into(), recursive.into());
        }
        shown
    });
    if !container.volume_mounts.is_empty() {
        status["volumeMounts"] = mounts.collect();
    }
    if !container.lifecycle.stop_signal.is_empty() {
        status["stopSignal"] = container.lifecycle.stop_signal.as_str().into();
    }
    let Some(newest) = newest else { return };
    let resized = newest.is_running() && newest.limits == Some(limits(&container.resources));
    let resources = match resized {
        true => serde_json::to_value(&container.resources).unwrap_or_default(),
        false => newest.resources.clone(),
    };
    let requests = resources.get("requests").unwrap_or(&Value::Null);
    let all = [("resources", &resources), ("allocatedResources", requests), ("user", &newest.user)];
    for (field, value) in all.into_iter().filter(|(_, value)| !value.is_null()) {
        status[field] = value.clone();
    }
}

fn id(attempt: &ContainerRun, host: &HostInfo) -> String {
    format!("{}://{}", host.runtime, attempt.id)
}

fn terminated(exit: &Exit, attempt: &ContainerRun, host: &HostInfo) -> Value {
    let mut terminated = json!({
        "exitCode": exit.code, "reason": exit.reason, "containerID": id(attempt, host),
        "startedAt": Millis(exit.started).rfc3339(), "finishedAt": Millis(exit.finished).rfc3339(),
    });
    if exit.signal != 0 {
        terminated["signal"] = exit.signal.into();
    }
    if !exit.message.is_empty() {
        terminated["message"] = exit.message.as_str().into();
    }
    json!({"terminated": terminated})
}

fn waiting(pod: &Pod, observed: &Observed, container: &Container, now: u64) -> Value {
    let waiting_with = |reason: &str, message: &str| {
        let mut waiting = json!({"reason": reason});
        if !message.is_empty() {
            waiting["message"] = message.into();
        }
        json!({"waiting": waiting})
    };
    // In a pod with init containers, all containers that have not started wait with
    // `PodInitializing`.
    let creating =
        if pod.spec.init_containers.is_empty() { "ContainerCreating" } else { "PodInitializing" };
    for what in ["volumes", "sandbox"] {
        if let Some(failure) = observed.failure(what) {
            return waiting_with(creating, &failure.message);
        }
    }
    let back_off = observed
        .newest(&container.name)
        .and_then(|newest| Some(backoff::restart_due(newest, newest.exit()?)));
    if let Some(failure) = observed
        .failure(&format!("container/{}", container.name))
        .filter(|_| back_off.is_none_or(|due| due <= now))
    {
        return waiting_with(&failure.reason, &failure.message);
    }
    if let Some(ImageState::Failed(failure)) = observed.images.get(&container.name) {
        let shown = failure.reason != "ErrImagePull"
            || now < failure.at + ERROR_SHOWN
            || observed.busy.contains(&format!("image/{}", container.name));
        return match shown {
            true => waiting_with(&failure.reason, &failure.message),
            false => waiting_with(
                "ImagePullBackOff",
                &format!("Back-off pulling image \"{}\": {}", container.image, failure.message),
            ),
        };
    }
    let Some(newest) = observed.newest(&container.name) else { return waiting_with(creating, "") };
    let due =
        newest.exit().map(|exit| backoff::restart_due(newest, exit).saturating_sub(exit.finished));
    match due.filter(|wait| *wait > 0) {
        Some(wait) => waiting_with(
            "CrashLoopBackOff",
            &format!(
                "back-off {}s restarting failed container={} pod={}_{}({})",
                wait / 1_000,
                container.name,
                pod.metadata.name,
                pod.metadata.namespace,
                pod.metadata.uid
            ),
        ),
        None => waiting_with(creating, ""),
    }
}

#[cfg(test)]
mod tests;
