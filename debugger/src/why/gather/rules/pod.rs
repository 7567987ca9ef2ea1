//! The rule for a pod.
use crate::limits::{WHY_REFERENCES_MAX, WHY_STABLE_RUN, WHY_SURVIVED_RUN};
use crate::why::answer::Container;
use crate::why::gather::diagnosis::{Diagnosis, Relation};
use crate::why::gather::finding::{Advice, ContainerEnd, ObjectState};
use crate::why::gather::problem::Problem;
use crate::why::gather::rules::conditions;
use crate::why::gather::text::mentions;
use api::kinds::core::pod::conditions::{DISRUPTION_TARGET, POD_READY, POD_SCHEDULED};
use api::kinds::core::pod::references;
use api::typed::PodPhase;
use api::typed::core_v1::{
    ConfigMap, ContainerStateTerminated, ContainerStatus, Node, PersistentVolumeClaim, Pod, Secret,
    ServiceAccount,
};
use api::typed::node_v1::RuntimeClass;
use api::typed::scheduling_v1::PriorityClass;
use model::object::Object;
use model::object::key::Key;
use model::revision::Millis;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The reasons for which a container waits although nothing has failed.
const STARTING: [&str; 3] = ["", "ContainerCreating", "PodInitializing"];
const CRASH_LOOP: &str = "CrashLoopBackOff";

pub(super) fn examine(diagnosis: &mut Diagnosis<'_>, object: &Arc<Object>) -> Vec<Arc<Object>> {
    let log = diagnosis.log;
    let key = &object.key;
    let value = log.decode(object);
    let pod = Pod::new(&value);
    let age = log.age(object.created);
    let used = relate_references(diagnosis, &key.namespace, &value);
    let status = pod.status();
    let node = pod.spec().node_name();

    // A kubelet reports the phase only when it has removed the pod's sandbox.
    let is_completing = status.phase() == PodPhase::Running
        && status.conditions().iter().any(|condition| condition.reason() == "PodCompleted");
    if status.phase() == PodPhase::Succeeded || is_completing {
        diagnosis.state(key, ObjectState::Completed);
        return Vec::new();
    }
    if node.is_empty() {
        let labels = pod.spec().node_selector().iter();
        let labels = Vec::from_iter(labels.map(|(name, text)| format!("{name}={text}")));
        if !labels.is_empty() {
            diagnosis.state(key, ObjectState::NeedsLabels(labels));
        }
        let condition = status.conditions().iter().find(|one| one.r#type() == POD_SCHEDULED);
        let message = diagnosis.quote(condition.map_or("", |condition| condition.message()));
        diagnosis.report(key, Problem::Scheduling, ObjectState::Unscheduled { age, message });
        diagnosis.is_waiting = condition.is_none();
        state_what_it_awaits(diagnosis, key, pod);
        return claims(diagnosis, &used);
    }

    let node_key = Key::new(Node::RESOURCE, "", node);
    let lost_node = log.get(&node_key).filter(|node| !log.is_ready(node));
    if report_disruption(diagnosis, object) {
        diagnosis.relate(node_key, Relation::Used);
        diagnosis.advise(Advice::RemoveTerminated(key.clone()));
        return Vec::new();
    }
    if let Some(lost) = lost_node {
        diagnosis.report(key, Problem::Node, ObjectState::OnLostNode(Some(node.into())));
        return vec![lost];
    }

    let has_completed =
        |init: &ContainerStatus<'_>| init.state().terminated().exit_code() == Some(0);
    let initializing = status.init_container_statuses().iter().filter(|init| !has_completed(init));
    let mut containers = initializing.chain(status.container_statuses());
    if let Some(container) = containers.find(|one| has_failed(*one, log.past.now)) {
        report_container(diagnosis, object, container);
    } else if log.is_ready(object) {
        diagnosis.state(key, ObjectState::ReadyOn(node.into()));
        return Vec::new();
    } else {
        report_unready(diagnosis, object, pod);
    }

    if matches!(diagnosis.problem, Some(Problem::Crash | Problem::Probe))
        && log.get(&node_key).is_some_and(|node| runs_plain_processes(&node))
    {
        diagnosis.state(key, ObjectState::PlainProcessOn(node.into()));
    }
    if diagnosis.problem != Some(Problem::Start) {
        return Vec::new();
    }
    // Other references may be optional.
    let is_named = |key: &&Key| mentions(&diagnosis.evidence, &key.name) && log.is_missing(key);
    if let Some(missing) = used.iter().find(is_named) {
        diagnosis.require(missing.clone(), Problem::Start);
    }
    claims(diagnosis, &used)
}

fn runs_plain_processes(node: &Object) -> bool {
    node.facet.label("rutter.dev/runtime") == Some("process")
}

/// Reports that the pod was evicted, preempted or rejected by its node, if it was.
pub(super) fn report_disruption(diagnosis: &mut Diagnosis<'_>, object: &Object) -> bool {
    let value = diagnosis.log.decode(object);
    let status = Pod::new(&value).status();
    let mut conditions = status.conditions().iter();
    let disruption =
        conditions.find(|one| one.r#type() == DISRUPTION_TARGET && one.status().is_true());
    let (reason, message) = match disruption {
        _ if !status.reason().is_empty() && status.phase() == PodPhase::Failed => {
            (status.reason(), status.message())
        }
        Some(condition) => (condition.reason(), condition.message()),
        None => return false,
    };
    let state =
        ObjectState::Terminated { reason: reason.into(), message: diagnosis.quote(message) };
    diagnosis.report(&object.key, Problem::Eviction, state);
    true
}

/// Relates and returns the objects that a pod or a pod template refers to.
pub(super) fn relate_references(
    diagnosis: &mut Diagnosis<'_>,
    namespace: &str,
    pod: &Value,
) -> BTreeSet<Key> {
    let spec = Pod::new(pod).spec();
    let key = |resource, name: &str| Key::new(resource, namespace, name);
    let account = Some(spec.service_account_name()).filter(|name| !name.is_empty());
    let account = key(ServiceAccount::RESOURCE, account.unwrap_or("default"));

    let classes = [
        Key::new(PriorityClass::RESOURCE, "", spec.priority_class_name()),
        Key::new(RuntimeClass::RESOURCE, "", spec.runtime_class_name()),
    ];
    let claims = references::volume_claims(pod);
    let used: BTreeSet<Key> = (classes.into_iter().chain([account]))
        .chain(claims.map(|claim| key(PersistentVolumeClaim::RESOURCE, &claim.name)))
        .chain(references::config_maps(pod).map(|name| key(ConfigMap::RESOURCE, name)))
        .chain(references::secrets(pod).map(|name| key(Secret::RESOURCE, name)))
        .filter(|key| !key.name.is_empty())
        .take(WHY_REFERENCES_MAX)
        .collect();

    for key in &used {
        diagnosis.relate(key.clone(), Relation::Used);
    }
    used
}

fn claims(diagnosis: &mut Diagnosis<'_>, used: &BTreeSet<Key>) -> Vec<Arc<Object>> {
    let claims = used.iter().filter(|key| &*key.resource == PersistentVolumeClaim::RESOURCE);
    claims.filter_map(|key| diagnosis.require(key.clone(), Problem::Storage)).collect()
}

/// Names the gates or the scheduler for which an unbound pod waits.
fn state_what_it_awaits(diagnosis: &mut Diagnosis<'_>, key: &Key, pod: Pod<'_>) {
    let gates = pod.spec().scheduling_gates();
    let scheduler = pod.spec().scheduler_name();
    if !gates.is_empty() {
        diagnosis
            .state(key, ObjectState::Gated(gates.iter().map(|gate| gate.name().into()).collect()));
        diagnosis.advise(Advice::RemoveGates(key.clone()));
    } else if pod.status().conditions().is_empty() {
        diagnosis.state(key, ObjectState::IgnoredByScheduler(scheduler.into()));
        // The built-in scheduler answers at once. Another one may not even run.
        if scheduler != "default-scheduler" {
            diagnosis.quote(scheduler);
        }
    }
}

/// A container that runs again counts until it has outlasted its failed run.
fn has_failed(container: ContainerStatus<'_>, now: Millis) -> bool {
    let state = container.state();
    if let Some(ended) = state.terminated().present() {
        return ended.exit_code() != Some(0)
            || container.last_state().terminated().present().is_some();
    }
    let Some(started) = state.running().started_at().millis() else {
        return !STARTING.contains(&state.waiting().reason());
    };
    let last = container.last_state().terminated();
    // The node has lost that run, as at a reboot or a purge, so the program has not failed.
    if last.reason() == "ContainerStatusUnknown" {
        return false;
    }
    let times = last.started_at().millis().zip(last.finished_at().millis());
    times.is_some_and(|(began, ended)| {
        // A leak ends each run after about the same time, however long that is.
        if last.reason() == "OOMKilled" && container.restart_count() > Some(1) {
            return now.since(started) < ended.since(began) * 3 / 2 + WHY_SURVIVED_RUN;
        }
        now.since(started) < (ended.since(began) + WHY_SURVIVED_RUN).min(WHY_STABLE_RUN)
    })
}

fn out_of_memory(pod: Pod<'_>, name: &str, ended: ContainerStateTerminated<'_>) -> ContainerEnd {
    let mut containers = pod.spec().containers().iter().chain(pod.spec().init_containers());
    let own = containers.find(|container| container.name() == name);
    let limit = own.and_then(|own| own.resources().json()["limits"]["memory"].as_str());
    let times = ended.started_at().millis().zip(ended.finished_at().millis());
    let after = times.map(|(began, ended)| ended.since(began));
    ContainerEnd::OutOfMemory { limit: limit.map(String::from), after }
}

fn report_container(diagnosis: &mut Diagnosis<'_>, pod: &Object, container: ContainerStatus<'_>) {
    let key = &pod.key;
    let name = container.name();
    let waiting = container.state().waiting();
    let reason = waiting.reason();
    if reason != CRASH_LOOP && !STARTING.contains(&reason) {
        let problem = if reason.contains("Image") { Problem::Image } else { Problem::Start };
        // The message of a back-off lacks the error, and so does the Event that only repeats it.
        let mut warnings = diagnosis.log.warnings(pod, &["Failed"]);
        let warning =
            warnings.find(|text| reason.ends_with("BackOff") && !text.starts_with("Error: "));
        let message = diagnosis.quote(warning.as_deref().unwrap_or(waiting.message()));
        let state =
            ObjectState::CannotStart { container: name.into(), reason: reason.into(), message };
        return diagnosis.report(key, problem, state);
    }

    let current = container.state().terminated().present();
    let ended = current.unwrap_or(container.last_state().terminated());
    let mut probes = diagnosis.log.warnings(pod, &["Unhealthy"]);
    let probe = probes.find(|message| !message.starts_with("Readiness"));
    let code = ended.exit_code().unwrap_or(0);
    // A program may answer the signal with any code, so only the node's Event tells for those.
    let is_killed = || {
        let started = ended.started_at().millis();
        started.is_some_and(|started| diagnosis.log.is_killed_by_probe(pod, name, started))
    };
    let (problem, end) = match probe {
        _ if ended.reason() == "OOMKilled" => {
            (Problem::Memory, out_of_memory(Pod::new(&diagnosis.log.decode(pod)), name, ended))
        }
        Some(probe) if matches!(code, 0 | 137 | 143) || is_killed() => {
            (Problem::Probe, ContainerEnd::Probe(diagnosis.quote(&probe)))
        }
        _ => {
            (Problem::Crash, ContainerEnd::Exit { code, message: diagnosis.quote(ended.message()) })
        }
    };
    let restarts = container.restart_count().unwrap_or(0);
    diagnosis.report(
        key,
        problem,
        ObjectState::ContainerFails { container: name.into(), restarts, end },
    );
    add_output(diagnosis, key, name, current.is_none());
    if problem == Problem::Memory {
        let workload = diagnosis.path.last().map(|pod| diagnosis.log.workload_of(pod));
        let key = workload.as_ref().map_or(key, |workload| &workload.key);
        diagnosis.advise(Advice::RaiseMemoryLimit(key.clone()));
    }
}

fn report_unready(diagnosis: &mut Diagnosis<'_>, object: &Object, pod: Pod<'_>) {
    let log = diagnosis.log;
    let key = &object.key;
    let status = pod.status();
    let containers = status.init_container_statuses().iter().chain(status.container_statuses());
    let mut running = containers.filter(|one| one.state().running().present().is_some());

    if let Some(container) = running.find(|container| container.ready() != Some(true)) {
        let warning = log.newest_warning(object, &["Unhealthy"]).unwrap_or_default();
        let name = container.name();
        let state = ObjectState::ContainerUnready {
            container: name.into(),
            is_init: status.init_container_statuses().iter().any(|init| init.name() == name),
            message: diagnosis.quote(&warning),
        };
        diagnosis.report(key, Problem::Probe, state);
        let ready = status.conditions().iter().find(|one| one.r#type() == POD_READY);
        let since = ready.and_then(|ready| ready.last_transition_time().millis());
        diagnosis.is_waiting = since <= container.state().running().started_at().millis();
        add_output(diagnosis, key, name, false);
    } else if status.phase() == PodPhase::Pending {
        // A failed probe shows that the container runs. A kubelet may report that seconds later.
        let probes = Vec::from_iter(log.warnings(object, &["Unhealthy"]));
        let mut warnings = log.warnings(object, &[]);
        let warning = warnings.find(|warning| !probes.contains(warning)).unwrap_or_default();
        let state = ObjectState::NotStarted {
            node: pod.spec().node_name().into(),
            age: log.age(object.created),
            message: diagnosis.quote(&warning),
        };
        diagnosis.report_wait(key, Problem::Start, state);
    } else if !conditions::report(diagnosis, object, Problem::Probe) {
        diagnosis.report_wait(key, Problem::Other, ObjectState::NotReady);
    }
}

fn add_output(diagnosis: &mut Diagnosis<'_>, key: &Key, name: &str, previous: bool) {
    let container = Container::of(key, name, previous);
    diagnosis.advise(Advice::ReadOutput(container.clone()));
    diagnosis.container = Some(container);
}
