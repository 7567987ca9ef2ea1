//! Generates a pod's `PodStatus` from its spec, its observed state, its previous status and the
//! time (kubelet: `generateAPIPodStatus`). Pure.
//!
//! # What must stay true
//!
//! - The phase becomes terminal only when no container runs, and a stored terminal phase never
//!   changes. The scheduler and the controllers rely on that to reuse the pod's resources and name.
//! - An unchanged pod gets an equal status, with the same timestamps. The agent reports each
//!   difference, so an idle cluster would otherwise keep writing.
//! - What is copied from an earlier status comes from the agent's own last one, if there is one.
//!   The stored status lags behind the reports. If two reports were on their way, copies of the
//!   stored status would replace each other for ever.
use super::action_key::ActionKey;
use super::admission::Rejection;
use super::backoff;
use super::eviction::{EVICTED, TERMINATED};
use super::observed::{ContainerRun, ContainerState, Exit, ImageState, Observed};
use super::plan::{Stage, stage, terminal_phase};
use super::probe;
use super::resources::{self, container_limits};
use super::round::{self, Round};
use super::spec::{Container, Pod};
use crate::limits::{ERROR_SHOWN, POD_TERMINATION_MESSAGE_BYTES};
use api::kinds::core::pod::conditions::{
    ALL_CONTAINERS_RESTARTING, CONTAINERS_READY, DISRUPTION_TARGET, INITIALIZED, POD_READY,
    POD_READY_TO_START_CONTAINERS, POD_RESIZE_IN_PROGRESS, POD_RESIZE_PENDING, POD_SCHEDULED,
};
use api::typed::core_v1::{
    ContainerStateTerminated, ContainerStateWaiting, ContainerStatus, PodCondition, PodStatus,
    ResourceRequirements, VolumeMountStatus,
};
use api::typed::{ConditionStatus, PodPhase};
use model::injected_bugs::{Bug, injected};
use model::revision::Millis;
use serde_json::{Value, json};

/// Facts about the node that appear in every pod's status.
#[derive(Clone, Debug, Default)]
pub struct HostInfo {
    /// The machine's addresses, beginning with that of the primary family.
    pub ips: Vec<String>,
    /// The scheme of container ids: `rutter`, `containerd`.
    pub runtime: String,
    /// The runtime makes a mount recursively read-only if that is requested.
    pub recursive_read_only: bool,
}

/// Returns the pod's whole status at `now`. Unchanged conditions keep their timestamps from
/// `before`, or else from `pod.status`, so that an unchanged pod needs no report.
#[must_use]
pub fn generate(
    pod: &Pod,
    observed: &Observed,
    before: Option<PodStatus<'_>>,
    host: &HostInfo,
    now: Millis,
) -> Value {
    let ended = final_status(pod, before);
    let before = before.unwrap_or(pod.status());
    let stage = stage(pod, observed, now);
    let phase = phase(pod, observed, stage);
    let round = Round::of(pod, observed);
    let progress = Progress { stage, round, ended };

    // The statuses of the containers come first, because the pod's conditions summarize them.
    let statuses = |containers: &[Container], init: bool| -> Vec<Value> {
        containers
            .iter()
            .map(|container| container_status(pod, observed, container, init, progress, host, now))
            .collect()
    };
    let inits = statuses(&pod.spec.init_containers, true);
    let mains = statuses(&pod.spec.containers, false);
    let ephemeral = statuses(&pod.spec.ephemeral_containers, false);

    let has_sandbox = observed.sandbox.as_ref().is_some_and(|sandbox| sandbox.ready);
    let not_initialized = why_not_initialized(pod, observed, &inits);
    let completed = (phase == PodPhase::Succeeded).then(|| ("PodCompleted", String::new()));
    let unready = why_unready(pod, phase, &inits, &mains);

    // `Ready` asks for more than `ContainersReady`: the readiness gates must be true, and the node
    // must not be ending the pod. So Services drop an evicted pod while its containers still run.
    let eviction = observed.evicted.as_ref();
    let ending = eviction.map(|eviction| (eviction.reason(), eviction.message.clone()));
    let pod_unready = unready.clone().or_else(|| why_gated(pod)).or(ending);

    // The decisions above need the monotonic time. The timestamps below need the wall clock.
    let now = observed.timestamps.offset.wall(now);
    let mut conditions = vec![
        condition(POD_READY_TO_START_CONTAINERS, has_sandbox, None, before, now),
        condition(
            INITIALIZED,
            not_initialized.is_none(),
            not_initialized.or(completed),
            before,
            now,
        ),
        condition(POD_READY, pod_unready.is_none(), pod_unready, before, now),
        condition(CONTAINERS_READY, unready.is_none(), unready, before, now),
        condition(POD_SCHEDULED, true, None, before, now),
    ];
    conditions.extend(resizing(pod, observed, before, now));
    if round::can_restart_all(pod) {
        // `trigger` is the exit that restarts all containers, until the first new one exists.
        let restarting = stage == Stage::Run && round.trigger.is_some();
        let cause = restarting.then(|| {
            ("RestartAllContainersStarted", "container exited with restart policy rule".to_owned())
        });
        conditions.push(condition(ALL_CONTAINERS_RESTARTING, restarting, cause, before, now));
    }

    // A Job's failure policy can use this condition to ignore an end that is not the pod's fault.
    if let Some(eviction) = eviction.filter(|eviction| eviction.cause.is_disruption()) {
        let cause = Some(("TerminationByKubelet", eviction.message.clone()));
        conditions.push(condition(DISRUPTION_TARGET, true, cause, before, now));
    }

    let host_ips: Value = host.ips.iter().map(|ip| json!({"ip": ip})).collect();
    let mut status = json!({
        "phase": phase.as_str(), "qosClass": resources::qos(pod).name(),
        "startTime": start_time(Some(before), now),
        "hostIP": host.ips.first(), "hostIPs": host_ips,
    });
    if pod.metadata.generation > 0 {
        // Which generation of the pod this status is about (KEP-5067).
        PodStatus::FIELD.observed_generation().set(&mut status, pod.metadata.generation);
        for condition in &mut conditions {
            PodCondition::FIELD.observed_generation().set(condition, pod.metadata.generation);
        }
    }
    PodStatus::FIELD.conditions().set(&mut status, conditions);
    add_addresses(pod, observed, host, &mut status);
    if !inits.is_empty() {
        PodStatus::FIELD.init_container_statuses().set(&mut status, inits);
    }
    PodStatus::FIELD.container_statuses().set(&mut status, mains);
    if !ephemeral.is_empty() {
        PodStatus::FIELD.ephemeral_container_statuses().set(&mut status, ephemeral);
    }
    if let Some((reason, message)) = termination_reason(observed, before, stage, phase) {
        PodStatus::FIELD.reason().set(&mut status, reason);
        PodStatus::FIELD.message().set(&mut status, message);
    }
    status
}

/// Returns the statuses of the init containers, then those of the main containers.
pub fn container_statuses(status: PodStatus<'_>) -> impl Iterator<Item = ContainerStatus<'_>> {
    status.init_container_statuses().into_iter().chain(status.container_statuses())
}

/// The reason and message of a condition.
type Cause = (&'static str, String);

/// Returns why `Initialized` is false, if it is. It stays true once a main container has run.
fn why_not_initialized(pod: &Pod, observed: &Observed, inits: &[Value]) -> Option<Cause> {
    let has_run = |container: &Container| observed.newest(&container.name).is_some();
    let mut incomplete = Vec::new();
    for (init, status) in pod.spec.init_containers.iter().zip(inits) {
        let is_done = if init.is_sidecar() { observed.has_started(init) } else { is_ready(status) };
        if !is_done {
            incomplete.push(init.name.as_str());
        }
    }
    if incomplete.is_empty() || pod.spec.containers.iter().any(has_run) {
        return None;
    }
    let message = format!("containers with incomplete status: [{}]", incomplete.join(" "));
    Some(("ContainersNotInitialized", message))
}

/// Returns why `ContainersReady` is false, if it is. Sidecars count like main containers.
fn why_unready(pod: &Pod, phase: PodPhase, inits: &[Value], mains: &[Value]) -> Option<Cause> {
    let inits = pod.spec.init_containers.iter().zip(inits);
    let sidecars = inits.filter(|(init, _)| init.is_sidecar()).map(|(_, status)| status);
    let unready = sidecars.chain(mains).filter(|status| !is_ready(status));
    let unready: Vec<_> = unready.map(|status| ContainerStatus::new(status).name()).collect();
    match phase {
        PodPhase::Succeeded => Some(("PodCompleted", String::new())),
        PodPhase::Failed => Some(("PodFailed", String::new())),
        _ if unready.is_empty() => None,
        _ => {
            let message = format!("containers with unready status: [{}]", unready.join(" "));
            Some(("ContainersNotReady", message))
        }
    }
}

/// Returns the cause for `Ready` if the condition of a readiness gate is not true.
fn why_gated(pod: &Pod) -> Option<Cause> {
    let mut messages = Vec::new();
    for gate in &pod.spec.readiness_gates {
        let kind = &gate.condition_type;
        let found = pod.status().conditions().iter().find(|condition| condition.r#type() == kind);
        match found.map(|condition| condition.status()) {
            Some(status) if status.is_true() => {}
            Some(status) => messages.push(format!(
                "the status of pod readiness gate {kind:?} is not \"True\", but {}",
                status.as_str()
            )),
            None => messages.push(format!(
                "corresponding condition of pod readiness gate {kind:?} does not exist."
            )),
        }
    }
    (!messages.is_empty()).then(|| ("ReadinessGatesNotReady", messages.join(", ")))
}

fn is_ready(container: &Value) -> bool {
    ContainerStatus::new(container).ready() == Some(true)
}

/// Returns the previous start time, or else `now`.
fn start_time(before: Option<PodStatus<'_>>, now: Millis) -> String {
    let previous = before.and_then(|before| before.start_time().as_str());
    previous.map_or_else(|| now.rfc3339(), str::to_owned)
}

/// Returns whether the pod has terminated and the runtime has nothing left of it. It then reports
/// the [`frozen`] status.
#[must_use]
pub fn is_frozen(pod: &Pod, observed: &Observed) -> bool {
    terminal_phase(pod).is_some() && observed.sandbox.is_none() && observed.containers.is_empty()
}

/// Returns the status with which the pod has ended, if its terminal phase is stored. `before` is
/// the agent's last status, which counts as soon as it has that phase.
fn final_status<'a>(pod: &'a Pod, before: Option<PodStatus<'a>>) -> Option<PodStatus<'a>> {
    terminal_phase(pod)?;
    let stored = pod.status();
    Some(before.filter(|own| own.phase() == stored.phase()).unwrap_or(stored))
}

/// Returns the status with which the pod has ended, without its own addresses, which the node may
/// give to another pod. `before` is the status that was generated last.
#[must_use]
pub fn frozen(pod: &Pod, before: Option<PodStatus<'_>>) -> Value {
    let mut status = final_status(pod, before).unwrap_or(pod.status()).json().clone();
    if !pod.spec.host_network && !injected(Bug::FinishedPodKeepsAddress) {
        let has_address = !PodStatus::new(&status).pod_ip().is_empty();
        let stays = pod.metadata.deletion_timestamp.is_none();
        model::mark!("finished-pod-lost-sandbox-with-address", if has_address && stays);
        PodStatus::FIELD.pod_ip().remove(&mut status);
        PodStatus::FIELD.pod_ips().remove(&mut status);
    }
    status
}

/// Returns the reason and message if this node terminated the pod.
fn termination_reason(
    observed: &Observed,
    before: PodStatus<'_>,
    stage: Stage,
    phase: PodPhase,
) -> Option<Cause> {
    let eviction =
        if matches!(stage, Stage::Done { .. }) { None } else { observed.evicted.as_ref() };
    let evicted = eviction.map(|eviction| (eviction.reason(), eviction.message.clone()));
    let reported = [EVICTED, TERMINATED].into_iter().find(|reason| before.reason() == *reason);
    let evicted = evicted.or_else(|| Some((reported?, before.message().to_owned())));
    let late = phase == PodPhase::Failed
        && (stage == Stage::DeadlineExceeded || before.reason() == "DeadlineExceeded");
    let late =
        late.then(|| "Pod was active on the node longer than the specified deadline".to_owned());
    evicted.or_else(|| late.map(|cause| ("DeadlineExceeded", cause)))
}

/// Returns the `Failed` status of a pod that cannot be parsed.
#[must_use]
pub fn unreadable(cause: &str, host: &HostInfo, now: Millis) -> Value {
    json!({
        "phase": "Failed", "reason": "InvalidPod", "message": cause, "hostIP": host.ips.first(),
        "startTime": now.rfc3339(),
    })
}

/// Returns the status of a pod that node admission rejected.
#[must_use]
pub fn rejected(pod: &Pod, cause: &Rejection, before: Option<PodStatus<'_>>, now: Millis) -> Value {
    let mut status = json!({
        "phase": "Failed", "reason": cause.reason, "message": cause.message,
        "qosClass": resources::qos(pod).name(),
        "startTime": start_time(before, now),
    });
    if pod.metadata.generation > 0 {
        PodStatus::FIELD.observed_generation().set(&mut status, pod.metadata.generation);
    }
    status
}

/// Returns the pod's phase. It is terminal only when no container runs, sidecars included. Then the
/// pod's resources are free and it may be replaced.
fn phase(pod: &Pod, observed: &Observed, stage: Stage) -> PodPhase {
    if let Some(failed) = terminal_phase(pod) {
        return if failed { PodPhase::Failed } else { PodPhase::Succeeded };
    }
    match stage {
        _ if observed.active() => {}
        Stage::Done { failed: false } => return PodPhase::Succeeded,
        Stage::Done { failed: true } | Stage::DeadlineExceeded | Stage::Evicted => {
            return PodPhase::Failed;
        }
        Stage::Run => {}
        Stage::Terminating => {
            // A deleted pod whose containers have all exited is terminal, so that its owner may
            // replace it.
            let exits: Vec<_> = pod
                .spec
                .containers
                .iter()
                .map(|container| observed.newest(&container.name).and_then(ContainerRun::exit))
                .collect();
            if exits.iter().all(Option::is_some) {
                return if exits.iter().flatten().any(|exit| exit.code != 0) {
                    PodPhase::Failed
                } else {
                    PodPhase::Succeeded
                };
            }
        }
    }
    let have_all_run = pod.spec.containers.iter().all(|container| has_run(observed, container));
    if have_all_run { PodPhase::Running } else { PodPhase::Pending }
}

/// Returns whether the container has got beyond its first start, which includes the postStart hook.
/// A restart does not make the pod `Pending` again.
fn has_run(observed: &Observed, container: &Container) -> bool {
    let Some(run) = observed.newest(&container.name) else { return false };
    let is_starting = run.state == ContainerState::Created
        || (run.is_running() && observed.awaits_post_start(container));
    run.attempt > 0 || !is_starting
}

fn add_addresses(pod: &Pod, observed: &Observed, host: &HostInfo, status: &mut Value) {
    let ips: Vec<&String> = match &observed.sandbox {
        Some(_) if pod.spec.host_network => host.ips.iter().collect(),
        Some(sandbox) if sandbox.ready => sandbox.ips.iter().collect(),
        _ => Vec::new(),
    };
    if let Some(first) = ips.first() {
        PodStatus::FIELD.pod_ip().set(status, first.as_str());
        let all: Value = ips.iter().map(|ip| json!({"ip": ip})).collect();
        PodStatus::FIELD.pod_ips().set(status, all);
    }
}

/// Builds a condition. It keeps its time from `before` if its status is unchanged.
fn condition(
    kind: &str,
    value: bool,
    cause: Option<Cause>,
    before: PodStatus<'_>,
    now: Millis,
) -> Value {
    let status = if value { ConditionStatus::True } else { ConditionStatus::False };
    let old = before.conditions().iter().find(|old| old.r#type() == kind && old.status() == status);
    let since = old.and_then(|old| old.last_transition_time().as_str());
    let mut condition = json!({
        "type": kind, "status": status.as_str(), "lastProbeTime": null,
        "lastTransitionTime": since.map_or_else(|| now.rfc3339(), str::to_owned),
    });
    if let Some((reason, message)) = cause {
        PodCondition::FIELD.reason().set(&mut condition, reason);
        if !message.is_empty() {
            PodCondition::FIELD.message().set(&mut condition, message);
        }
    }
    condition
}

/// Returns the conditions of a pending or running resize.
fn resizing(pod: &Pod, observed: &Observed, before: PodStatus<'_>, now: Millis) -> Vec<Value> {
    let progress = observed.running().find_map(|(name, attempt)| {
        let container = pod
            .spec
            .containers
            .iter()
            .chain(&pod.spec.init_containers)
            .find(|container| container.name == *name)?;
        let differs =
            attempt.limits.is_some_and(|current| current != container_limits(pod, container));
        let key = ActionKey::Resize(attempt.id.clone());
        // A resize that the user has taken back is not tried again, so nothing clears its failure.
        let failure = observed.failure(&key).filter(|_| differs);
        let failure = failure.map(|failure| ("Error", failure.message.clone()));
        failure.or_else(|| (differs || observed.is_busy(&key)).then(|| ("", String::new())))
    });
    let states =
        [(POD_RESIZE_PENDING, observed.resize_pending.clone()), (POD_RESIZE_IN_PROGRESS, progress)];
    let made = states.into_iter().filter_map(|(kind, state)| {
        let (reason, message) = state?;
        let mut condition = condition(kind, true, None, before, now);
        let since = PodCondition::new(&condition).last_transition_time().json().clone();
        PodCondition::FIELD.last_probe_time().set(&mut condition, since);
        if !reason.is_empty() {
            PodCondition::FIELD.reason().set(&mut condition, reason);
            PodCondition::FIELD.message().set(&mut condition, message);
        }
        Some(condition)
    });
    made.collect()
}

/// What decides whether an exited container starts again.
#[derive(Clone, Copy)]
struct Progress<'a> {
    stage: Stage,
    round: Round<'a>,
    /// The status with which the pod has ended.
    ended: Option<PodStatus<'a>>,
}

/// Returns the `ContainerStatus` of one container. Its newest run gives the state, and the run
/// before it gives `lastState`. `init` says whether it is among the pod's init containers.
fn container_status(
    pod: &Pod,
    observed: &Observed,
    container: &Container,
    init: bool,
    Progress { stage, round, ended }: Progress<'_>,
    host: &HostInfo,
    now: Millis,
) -> Value {
    let attempts = observed.containers.get(&container.name).map(Vec::as_slice).unwrap_or_default();
    // A restart counts when the container starts, because a kubelet creates and starts it at once.
    let attempts = match attempts {
        [earlier @ .., ContainerRun { state: ContainerState::Created, .. }]
            if !earlier.is_empty() =>
        {
            earlier
        }
        all => all,
    };
    let newest = attempts.last();

    // The removal of a pod's data can be interrupted by a restart of the agent. A container that it
    // has removed keeps its end, and is not shown as one that has never started.
    let at_end = ended
        .and_then(|ended| container_statuses(ended).find(|status| status.name() == container.name));
    if let (None, Some(at_end)) = (newest, at_end)
        && at_end.state().terminated().present().is_some()
    {
        return at_end.json().clone();
    }

    // The probe results of an earlier run say nothing about this one.
    let probes = newest.and_then(|newest| {
        observed.probes.get(&container.name).filter(|probes| probes.id == newest.id)
    });
    let started = observed.has_started(container);

    // While a rule restarts all containers, a run of the old round is neither done nor ready.
    let replaced =
        stage == Stage::Run && newest.is_some_and(|run| round.replaces(pod, container, run));
    let done = !replaced && newest.and_then(ContainerRun::exit).is_some_and(|exit| exit.code == 0);
    // An init container is ready when it has succeeded, and any other while it can serve. As with a
    // kubelet, an ephemeral container is never ready, and has no field `started`.
    let serves = !pod.spec.ephemeral_containers.iter().any(|other| other.name == container.name);
    let ready = if init && !container.is_sidecar() {
        done
    } else {
        serves && started && !replaced && probe::ready(container, probes)
    };
    // An exited container that will restart is shown as waiting, with its exit in `lastState`.
    let exit = newest.and_then(ContainerRun::exit);
    let again = stage == Stage::Run
        && exit.is_some_and(|exit| replaced || backoff::runs_again(pod, observed, container, exit));
    let waiting = || {
        at_end
            .and_then(final_waiting)
            .unwrap_or_else(|| waiting(pod, observed, container, round, now))
    };
    let previous = attempts
        .len()
        .checked_sub(2)
        .and_then(|at| attempts[at].exit())
        .map(|exit| (exit, &attempts[attempts.len() - 2]));
    let (state, last) = match newest {
        None => (waiting(), None),
        Some(attempt) => match &attempt.state {
            ContainerState::Created => (waiting(), previous),
            ContainerState::Running { .. } if observed.awaits_post_start(container) => {
                (waiting(), previous)
            }
            ContainerState::Running { since } => {
                (json!({"running": {"startedAt": since.rfc3339()}}), previous)
            }
            ContainerState::Exited(exit) if again => (waiting(), Some((exit, attempt))),
            ContainerState::Exited(exit) => (terminated(pod, exit, attempt, host), previous),
        },
    };

    // After a change of the spec, a running container still shows the image that it runs.
    let running = newest.filter(|run| run.is_running() && !run.image.is_empty());
    let image = running.map_or(&container.image, |run| &run.image);
    let image_id = match (newest, observed.images.get(&container.name)) {
        (Some(attempt), _) => attempt.image_id.clone(),
        (None, Some(ImageState::Present { id })) => id.clone(),
        _ => String::new(),
    };
    let mut status = json!({
        "name": container.name, "state": state, "lastState": {}, "ready": ready, "started": started,
        "restartCount": newest.map_or(0, |attempt| attempt.attempt), "image": image,
        "imageID": image_id,
    });
    if !serves {
        ContainerStatus::FIELD.started().remove(&mut status);
    }
    if let Some((exit, attempt)) = last {
        ContainerStatus::FIELD.last_state().set(&mut status, terminated(pod, exit, attempt, host));
    }
    if let Some(attempt) = newest {
        ContainerStatus::FIELD.container_id().set(&mut status, id(attempt, host));
    }
    add_setup(pod, container, newest, host, &mut status);
    status
}

/// Adds the mounts, stop signal, resources and user of the container's newest run.
fn add_setup(
    pod: &Pod,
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
                "IfPossible" if host.recursive_read_only => "Enabled",
                _ => "Disabled",
            };
            VolumeMountStatus::FIELD.read_only().set(&mut shown, true);
            VolumeMountStatus::FIELD.recursive_read_only().set(&mut shown, recursive);
        }
        shown
    });
    if !container.volume_mounts.is_empty() {
        ContainerStatus::FIELD.volume_mounts().set(status, mounts.collect::<Value>());
    }
    if !container.lifecycle.stop_signal.is_empty() {
        ContainerStatus::FIELD.stop_signal().set(status, container.lifecycle.stop_signal.as_str());
    }
    let Some(newest) = newest else { return };
    let resized = newest.is_running() && newest.limits == Some(container_limits(pod, container));
    let resources = match resized {
        true => serde_json::to_value(&container.resources).unwrap_or_default(),
        false => newest.resources.clone(),
    };
    let requests = ResourceRequirements::new(&resources).requests().json();
    let known = |value: &Value| (!value.is_null()).then(|| value.clone());
    ContainerStatus::FIELD.resources().set_or_remove(status, known(&resources));
    ContainerStatus::FIELD.allocated_resources().set_or_remove(status, known(requests));
    ContainerStatus::FIELD.user().set_or_remove(status, known(&newest.user));
}

fn id(attempt: &ContainerRun, host: &HostInfo) -> String {
    format!("{}://{}", host.runtime, attempt.id)
}

/// Returns the `terminated` state of a run. Its message is cut to the container's share.
fn terminated(pod: &Pod, exit: &Exit, attempt: &ContainerRun, host: &HostInfo) -> Value {
    let mut terminated = json!({
        "exitCode": exit.code, "reason": exit.reason, "containerID": id(attempt, host),
        "startedAt": exit.started.rfc3339(), "finishedAt": exit.finished.rfc3339(),
    });
    if exit.signal != 0 {
        ContainerStateTerminated::FIELD.signal().set(&mut terminated, exit.signal);
    }
    if !exit.message.is_empty() {
        let share = POD_TERMINATION_MESSAGE_BYTES / pod.spec.all_containers().count();
        let message = &exit.message[..exit.message.floor_char_boundary(share)];
        ContainerStateTerminated::FIELD.message().set(&mut terminated, message);
    }
    json!({"terminated": terminated})
}

/// Returns the `waiting` state with which a container's pod has ended, if any. Nothing is tried
/// again for such a pod, so no later back-off may change that state.
fn final_waiting(at_end: ContainerStatus<'_>) -> Option<Value> {
    Some(json!({"waiting": at_end.state().waiting().present()?.json()}))
}

/// Returns the `waiting` state of a container that does not run. A status has only one reason, so
/// this names what blocks the container now: a failure of the whole pod, of its own start or of its
/// image, or else the wait before its restart.
fn waiting(
    pod: &Pod,
    observed: &Observed,
    container: &Container,
    round: Round<'_>,
    now: Millis,
) -> Value {
    // In a pod with init containers, all containers that have not started wait with
    // `PodInitializing`.
    let creating =
        if pod.spec.init_containers.is_empty() { "ContainerCreating" } else { "PodInitializing" };
    for key in [ActionKey::Volumes, ActionKey::Sandbox] {
        if let Some(failure) = observed.failure(&key) {
            return waiting_with(creating, &failure.message);
        }
    }

    // A container that could not start may also count as exited. During the back-off of that exit
    // it shows `CrashLoopBackOff`, and not the error of the start.
    let times = &observed.timestamps;
    let back_off = observed
        .newest(&container.name)
        .and_then(|newest| Some(backoff::restart_due(newest, newest.exit()?, times)));
    if let Some(failure) = observed.failure(&ActionKey::Start(container.name.clone()))
        && back_off.is_none_or(|due| due <= now)
    {
        return waiting_with(&failure.reason, &failure.message);
    }

    // A failed pull shows `ErrImagePull` for a moment and during each retry, and `ImagePullBackOff`
    // in between. Other errors, such as an invalid name, are shown all the time.
    if let Some(ImageState::Failed(failure)) = observed.images.get(&container.name) {
        let shows_error = failure.reason != "ErrImagePull"
            || now < failure.at + ERROR_SHOWN
            || observed.is_busy(&ActionKey::Image(container.name.clone()));
        return match shows_error {
            true => waiting_with(&failure.reason, &failure.message),
            false => waiting_with(
                "ImagePullBackOff",
                &format!("Back-off pulling image \"{}\": {}", container.image, failure.message),
            ),
        };
    }

    // No action has failed, so the container waits for its first start or for a restart.
    let Some(newest) = observed.newest(&container.name) else { return waiting_with(creating, "") };
    // If a rule restarts all containers, the one whose exit has caused that shows its back-off, and
    // the others show the restart.
    let is_trigger = round.trigger.is_some_and(|(run, _)| run.id == newest.id);
    if round.replaces(pod, container, newest) && !is_trigger {
        return waiting_with("RestartingAllContainers", "");
    }

    // The message has the whole back-off and not its rest, so the status stays equal meanwhile.
    let due = newest.exit().map(|exit| {
        backoff::restart_due(newest, exit, times).since(times.monotonic(exit.finished))
    });
    match due.filter(|wait| !wait.is_zero()) {
        Some(wait) => waiting_with(
            "CrashLoopBackOff",
            &format!(
                "back-off {} restarting failed container={} pod={}_{}({})",
                minutes_and_seconds(wait.as_secs()),
                container.name,
                pod.metadata.name,
                pod.metadata.namespace,
                pod.metadata.uid
            ),
        ),
        None => waiting_with(creating, ""),
    }
}

/// Formats less than an hour as Go does, such as `40s` or `5m0s`.
fn minutes_and_seconds(seconds: u64) -> String {
    match seconds / 60 {
        0 => format!("{seconds}s"),
        minutes => format!("{minutes}m{}s", seconds % 60),
    }
}

/// Returns a `waiting` state with this reason. An empty message is left out.
fn waiting_with(reason: &str, message: &str) -> Value {
    let mut waiting = json!({"reason": reason});
    if !message.is_empty() {
        ContainerStateWaiting::FIELD.message().set(&mut waiting, message);
    }
    json!({"waiting": waiting})
}

#[cfg(test)]
mod tests;
