//! What is to be said of a pod: Kubernetes' `PodStatus`, from desired, observed, what was said before, and the time. Pure.
use super::admission::Rejection;
use super::backoff;
use super::observed::{ContainerRun, Exit, Image, Observed, State};
use super::plan::{Course, course, settled};
use super::probe;
use super::resources::{self, limits};
use super::spec::{Container, Pod};
use crate::limits::ERROR_SHOWN;
use api::revision::Millis;
use serde_json::{Map, Value, json};

/// What the machine adds to every pod's status.
#[derive(Clone, Debug, Default)]
pub struct Host {
    pub ip: String,
    /// The scheme of container ids: `rutter`, `containerd`.
    pub runtime: String,
}

/// The pod's status at `now`; stamps of conditions that did not change are those of `pod.status` or `before`.
#[must_use]
pub fn make(pod: &Pod, seen: &Observed, before: Option<&Value>, host: &Host, now: u64) -> Value {
    let before = before.unwrap_or(&pod.status);
    let course = course(pod, seen, now);
    let phase = phase(pod, seen, course);
    let mut status = Map::new();
    status.insert("phase".into(), phase.into());
    let statuses = |containers: &[Container], init: bool| -> Vec<Value> {
        containers.iter().map(|container| container_status(pod, seen, container, init, course, host, now)).collect()
    };
    let inits = statuses(&pod.spec.init_containers, true);
    let mains = statuses(&pod.spec.containers, false);
    let ready = |statuses: &[Value]| statuses.iter().all(|status| status["ready"] == true);
    let names = |containers: &[Container], statuses: &[Value]| -> String {
        let late: Vec<&str> =
            containers.iter().zip(statuses).filter(|(_, s)| s["ready"] != true).map(|(c, _)| c.name.as_str()).collect();
        late.join(" ")
    };
    let initialized = ready(&inits) || pod.spec.containers.iter().any(|c| seen.newest(&c.name).is_some());
    let sidecars_ready = pod.spec.init_containers.iter().zip(&inits).all(|(c, s)| !c.sidecar() || s["ready"] == true);
    let all_ready = ready(&mains) && sidecars_ready && !matches!(phase, "Succeeded" | "Failed");
    let why = match (phase, all_ready) {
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
            format!("containers with incomplete status: [{}]", names(&pod.spec.init_containers, &inits)),
        )
    });
    let gates = gates_open(pod);
    let pod_why =
        why.clone().or_else(|| (!gates).then(|| ("ReadinessGatesNotReady", "a readiness gate is not open".to_owned())));
    let mut conditions = vec![
        condition("PodReadyToStartContainers", seen.sandbox.as_ref().is_some_and(|s| s.ready), None, before, now),
        condition("Initialized", initialized, late_inits, before, now),
        condition("Ready", all_ready && gates, pod_why, before, now),
        condition("ContainersReady", all_ready, why, before, now),
        condition("PodScheduled", true, None, before, now),
    ];
    conditions.extend(resizing(pod, seen, before, now));
    if pod.metadata.generation > 0 {
        // Which generation of the pod this status is about (KEP-5067).
        status.insert("observedGeneration".into(), pod.metadata.generation.into());
        conditions.iter_mut().for_each(|condition| condition["observedGeneration"] = pod.metadata.generation.into());
    }
    status.insert("conditions".into(), conditions.into());
    status.insert("hostIP".into(), host.ip.clone().into());
    status.insert("hostIPs".into(), json!([{"ip": host.ip}]));
    addresses(pod, seen, host, &mut status);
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
    if let Some((reason, message)) = ended_by_node(seen, before, course, phase) {
        status.insert("reason".into(), reason.into());
        status.insert("message".into(), message.into());
    }
    Value::Object(status)
}

/// Whether the pod has ended and nothing is left of it here: only the log still knows how, and its status stays.
#[must_use]
pub fn only_in_log(pod: &Pod, seen: &Observed) -> bool {
    settled(pod).is_some() && seen.sandbox.is_none() && seen.containers.is_empty()
}

/// Why this node ended the pod, if it did: reason and message.
fn ended_by_node(seen: &Observed, before: &Value, course: Course, phase: &str) -> Option<(&'static str, String)> {
    let kept = |member: &str| before.get(member).and_then(Value::as_str).unwrap_or_default();
    let evicted = seen.evicted.clone().or_else(|| (kept("reason") == "Evicted").then(|| kept("message").to_owned()));
    let late = phase == "Failed" && (course == Course::Late || kept("reason") == "DeadlineExceeded");
    let late = late.then(|| "Pod was active on the node longer than the specified deadline".to_owned());
    evicted.map(|why| ("Evicted", why)).or_else(|| late.map(|why| ("DeadlineExceeded", why)))
}

/// The status of a pod that cannot be read: it fails with the reason.
#[must_use]
pub fn unreadable(why: &str, host: &Host, now: u64) -> Value {
    json!({"phase": "Failed", "reason": "InvalidPod", "message": why, "hostIP": host.ip, "startTime": Millis(now).rfc3339()})
}

/// The status of a pod that this node does not take.
#[must_use]
pub fn rejected(pod: &Pod, why: &Rejection, before: Option<&Value>, now: u64) -> Value {
    let start = before.and_then(|before| before.get("startTime")).cloned();
    json!({"phase": "Failed", "reason": why.reason, "message": why.message, "qosClass": resources::qos(pod).name(),
        "startTime": start.unwrap_or_else(|| Millis(now).rfc3339().into())})
}

/// Final only once nothing of the pod runs any more, sidecars included: then its resources are free and it may be replaced.
fn phase(pod: &Pod, seen: &Observed, course: Course) -> &'static str {
    if let Some(failed) = settled(pod) {
        return if failed { "Failed" } else { "Succeeded" };
    }
    match course {
        _ if seen.active() => {}
        Course::Done { failed: false } => return "Succeeded",
        Course::Done { failed: true } | Course::Late | Course::Evicted => return "Failed",
        Course::Run => {}
        Course::Ending => {
            // A pod that is deleted and whose containers have all ended is final, so that its owner may replace it.
            let exits: Vec<_> =
                pod.spec.containers.iter().map(|c| seen.newest(&c.name).and_then(ContainerRun::exit)).collect();
            if exits.iter().all(Option::is_some) {
                return if exits.iter().flatten().any(|exit| exit.code != 0) { "Failed" } else { "Succeeded" };
            }
        }
    }
    let started =
        |container: &Container| seen.newest(&container.name).is_some_and(|attempt| attempt.state != State::Created);
    if pod.spec.containers.iter().all(started) { "Running" } else { "Pending" }
}

fn addresses(pod: &Pod, seen: &Observed, host: &Host, status: &mut Map<String, Value>) {
    let ips: Vec<&String> = match &seen.sandbox {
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
fn condition(kind: &str, value: bool, why: Option<(&str, String)>, before: &Value, now: u64) -> Value {
    let word = if value { "True" } else { "False" };
    let old = before
        .get("conditions")
        .and_then(Value::as_array)
        .and_then(|all| all.iter().find(|old| old["type"] == kind && old["status"] == word));
    let stamp = old.and_then(|old| old.get("lastTransitionTime").filter(|stamp| stamp.is_string()).cloned());
    let mut condition = json!({"type": kind, "status": word, "lastProbeTime": null,
        "lastTransitionTime": stamp.unwrap_or_else(|| Millis(now).rfc3339().into())});
    if let (false, Some((reason, message))) = (value, why) {
        condition["reason"] = reason.into();
        if !message.is_empty() {
            condition["message"] = message.into();
        }
    }
    condition
}

/// How a change of the pod's resources stands; nothing once it is done.
fn resizing(pod: &Pod, seen: &Observed, before: &Value, now: u64) -> Vec<Value> {
    let progress = seen.running().find_map(|(name, attempt)| {
        let container = pod.spec.containers.iter().chain(&pod.spec.init_containers).find(|one| one.name == *name)?;
        let differs = attempt.limits.is_some_and(|held| held != super::resources::limits(&container.resources));
        let what = format!("resize/{}", attempt.id);
        let failure = seen.failure(&what).map(|failure| ("Error", failure.message.clone()));
        failure.or_else(|| (differs || seen.busy.contains(&what)).then(|| ("", String::new())))
    });
    let states = [("PodResizePending", seen.resize_pending.clone()), ("PodResizeInProgress", progress)];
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
        conditions
            .is_some_and(|all| all.iter().any(|c| c["type"] == gate.condition_type.as_str() && c["status"] == "True"))
    })
}

fn container_status(
    pod: &Pod,
    seen: &Observed,
    container: &Container,
    init: bool,
    course: Course,
    host: &Host,
    now: u64,
) -> Value {
    let attempts = seen.containers.get(&container.name).map(Vec::as_slice).unwrap_or_default();
    let newest = attempts.last();
    let probes = newest.and_then(|newest| seen.probes.get(&container.name).filter(|probes| probes.id == newest.id));
    let runs = newest.is_some_and(ContainerRun::runs);
    let started = runs && probe::started(container, probes);
    let done = newest.and_then(ContainerRun::exit).is_some_and(|exit| exit.code == 0);
    // Ephemeral containers serve nobody: kubelets never call them ready.
    let serves = !pod.spec.ephemeral_containers.iter().any(|one| one.name == container.name);
    let ready = if init && !container.sidecar() { done } else { serves && runs && probe::ready(container, probes) };
    // An ended container that is to run again is shown waiting, with its end as the state before.
    let exit = newest.and_then(ContainerRun::exit);
    let again = course == Course::Run && exit.is_some_and(|exit| backoff::again(pod, container, exit));
    let waiting = || waiting(pod, seen, container, now);
    let previous = attempts
        .len()
        .checked_sub(2)
        .and_then(|at| attempts[at].exit())
        .map(|exit| (exit, &attempts[attempts.len() - 2]));
    let (state, last) = match newest {
        None => (waiting(), None),
        Some(attempt) => match &attempt.state {
            State::Created => (waiting(), previous),
            State::Running { since } => (json!({"running": {"startedAt": Millis(*since).rfc3339()}}), previous),
            State::Exited(exit) if again => (waiting(), Some((exit, attempt))),
            State::Exited(exit) => (terminated(exit, attempt, host), previous),
        },
    };
    let image_id = match (newest, seen.images.get(&container.name)) {
        (Some(attempt), _) => attempt.image_id.clone(),
        (None, Some(Image::Here { id })) => id.clone(),
        _ => String::new(),
    };
    let mut status = json!({"name": container.name, "state": state, "lastState": {}, "ready": ready, "started": started,
        "restartCount": newest.map_or(0, |attempt| attempt.attempt), "image": container.image, "imageID": image_id});
    if let Some((exit, attempt)) = last {
        status["lastState"] = terminated(exit, attempt, host);
    }
    if let Some(attempt) = newest {
        status["containerID"] = id(attempt, host).into();
    }
    add_setup(container, newest, host, &mut status);
    status
}

/// What the container is, or was last, run with.
fn add_setup(container: &Container, newest: Option<&ContainerRun>, host: &Host, status: &mut Value) {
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
    let resized = newest.runs() && newest.limits == Some(limits(&container.resources));
    let resources = match resized {
        true => serde_json::to_value(&container.resources).unwrap_or_default(),
        false => newest.resources.clone(),
    };
    let requests = resources.get("requests").unwrap_or(&Value::Null);
    let all = [("resources", &resources), ("allocatedResources", requests), ("user", &newest.user)];
    for (member, value) in all.into_iter().filter(|(_, value)| !value.is_null()) {
        status[member] = value.clone();
    }
}

fn id(attempt: &ContainerRun, host: &Host) -> String {
    format!("{}://{}", host.runtime, attempt.id)
}

fn terminated(exit: &Exit, attempt: &ContainerRun, host: &Host) -> Value {
    let mut terminated = json!({"exitCode": exit.code, "reason": exit.reason, "containerID": id(attempt, host),
        "startedAt": Millis(exit.started).rfc3339(), "finishedAt": Millis(exit.finished).rfc3339()});
    if exit.signal != 0 {
        terminated["signal"] = exit.signal.into();
    }
    if !exit.message.is_empty() {
        terminated["message"] = exit.message.as_str().into();
    }
    json!({"terminated": terminated})
}

fn waiting(pod: &Pod, seen: &Observed, container: &Container, now: u64) -> Value {
    let say = |reason: &str, message: &str| {
        let mut waiting = json!({"reason": reason});
        if !message.is_empty() {
            waiting["message"] = message.into();
        }
        json!({"waiting": waiting})
    };
    // What has not begun yet waits with one word, in a pod with init containers they too.
    let creating = if pod.spec.init_containers.is_empty() { "ContainerCreating" } else { "PodInitializing" };
    for what in ["volumes", "sandbox"] {
        if let Some(failure) = seen.failure(what) {
            return say(creating, &failure.message);
        }
    }
    let back_off = seen.newest(&container.name).and_then(|newest| Some(backoff::due(newest, newest.exit()?)));
    if let Some(failure) =
        seen.failure(&format!("container/{}", container.name)).filter(|_| back_off.is_none_or(|due| due <= now))
    {
        return say(&failure.reason, &failure.message);
    }
    if let Some(Image::Failed(failure)) = seen.images.get(&container.name) {
        let shown = failure.reason != "ErrImagePull"
            || now < failure.at + ERROR_SHOWN
            || seen.busy.contains(&format!("image/{}", container.name));
        return match shown {
            true => say(&failure.reason, &failure.message),
            false => {
                say("ImagePullBackOff", &format!("Back-off pulling image \"{}\": {}", container.image, failure.message))
            }
        };
    }
    let Some(newest) = seen.newest(&container.name) else { return say(creating, "") };
    let due = newest.exit().map(|exit| backoff::due(newest, exit).saturating_sub(exit.finished));
    match due.filter(|wait| *wait > 0) {
        Some(wait) => say(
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
        None => say(creating, ""),
    }
}

#[cfg(test)]
mod tests;
