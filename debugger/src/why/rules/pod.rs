//! The rule for a pod.
use crate::limits::{WHY_REFERENCES_MAX, WHY_STABLE_RUN, WHY_SURVIVED_RUN};
use crate::why::answer::{Container, Repair};
use crate::why::diagnosis::{Diagnosis, Relation};
use crate::why::problem::Problem;
use crate::why::rules::conditions;
use crate::why::text::{count, duration, enumerate, mentions};
use api::format::shell::Command;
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
    let inquiry = diagnosis.inquiry;
    let key = &object.key;
    let value = inquiry.decode(object);
    let pod = Pod::new(&value);
    let age = inquiry.since(object.created);
    let used = relate_references(diagnosis, &key.namespace, &value);
    let status = pod.status();
    let node = pod.spec().node_name();

    // A kubelet reports the phase only when it has removed the pod's sandbox.
    let is_completing = status.phase() == PodPhase::Running
        && status.conditions().iter().any(|condition| condition.reason() == "PodCompleted");
    if status.phase() == PodPhase::Succeeded || is_completing {
        diagnosis.state(key, "has completed");
        return Vec::new();
    }
    if node.is_empty() {
        let labels = pod.spec().node_selector().iter();
        let labels = enumerate(labels.map(|(name, text)| format!("{name}={text}")));
        if !labels.is_empty() {
            diagnosis.state(key, format!("needs a node with the labels {labels}"));
        }
        let condition = status.conditions().iter().find(|one| one.r#type() == POD_SCHEDULED);
        let details = diagnosis.quote(condition.map_or("", |condition| condition.message()));
        diagnosis.report(key, Problem::Scheduling, format!("has waited {age} for a node{details}"));
        diagnosis.is_waiting = condition.is_none();
        state_what_it_awaits(diagnosis, key, pod);
        return claims(diagnosis, &used);
    }

    let node_key = Key::new(Node::RESOURCE, "", node);
    let lost_node = inquiry.get(&node_key).filter(|node| !inquiry.is_ready(node));
    if report_disruption(diagnosis, object) {
        diagnosis.relate(node_key, Relation::Used);
        diagnosis.advise("It never runs again. To remove it", "kubectl delete", key, &[]);
        return Vec::new();
    }
    if let Some(lost) = lost_node {
        diagnosis.report(key, Problem::Node, format!("is on node {node}, which is not ready"));
        return vec![lost];
    }

    let has_completed =
        |init: &ContainerStatus<'_>| init.state().terminated().exit_code() == Some(0);
    let initializing = status.init_container_statuses().iter().filter(|init| !has_completed(init));
    let mut containers = initializing.chain(status.container_statuses());
    if let Some(container) = containers.find(|one| has_failed(*one, inquiry.past.now)) {
        report_container(diagnosis, object, container);
    } else if inquiry.is_ready(object) {
        diagnosis.state(key, format!("is ready on node {node}"));
        return Vec::new();
    } else {
        report_unready(diagnosis, object, pod);
    }

    if matches!(diagnosis.problem, Some(Problem::Crash | Problem::Probe))
        && inquiry.get(&node_key).is_some_and(|node| runs_plain_processes(&node))
    {
        let lacks = "it has no mounts, no ports of its own and no cluster IPs";
        diagnosis.state(key, format!("is a plain process of node {node}, so {lacks}"));
    }
    if diagnosis.problem != Some(Problem::Start) {
        return Vec::new();
    }
    // Other references may be optional.
    let is_named = |key: &&Key| mentions(&diagnosis.evidence, &key.name) && inquiry.is_missing(key);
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
    let value = diagnosis.inquiry.decode(object);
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
    let text = format!("was terminated ({reason}){}", diagnosis.quote(message));
    diagnosis.report(&object.key, Problem::Eviction, text);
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
        let names = enumerate(gates.iter().map(|gate| gate.name()));
        diagnosis.state(key, format!("has the scheduling gate {names}"));
        let patch = ["--type=merge", "-p", r#"{"spec":{"schedulingGates":null}}"#];
        diagnosis.advise("To schedule it now", "kubectl patch", key, &patch);
    } else if pod.status().conditions().is_empty() {
        diagnosis.state(key, format!("has no answer from its scheduler {scheduler}"));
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
    let times = last.started_at().millis().zip(last.finished_at().millis());
    times.is_some_and(|(began, ended)| {
        // A leak ends each run after about the same time, however long that is.
        if last.reason() == "OOMKilled" && container.restart_count() > Some(1) {
            return now.since(started) < ended.since(began) * 3 / 2 + WHY_SURVIVED_RUN;
        }
        now.since(started) < (ended.since(began) + WHY_SURVIVED_RUN).min(WHY_STABLE_RUN)
    })
}

/// Such as `runs out of memory at its limit of 32Mi, after 70s`.
fn describe_kill(pod: Pod<'_>, name: &str, ended: ContainerStateTerminated<'_>) -> String {
    let mut containers = pod.spec().containers().iter().chain(pod.spec().init_containers());
    let own = containers.find(|container| container.name() == name);
    let mut text = String::from("runs out of memory");
    if let Some(limit) = own.and_then(|own| own.resources().json()["limits"]["memory"].as_str()) {
        text += &format!(" at its limit of {limit}");
    }
    if let Some((began, ended)) = ended.started_at().millis().zip(ended.finished_at().millis()) {
        text += &format!(", after {}", duration(ended.since(began)));
    }
    text
}

fn report_container(diagnosis: &mut Diagnosis<'_>, pod: &Object, container: ContainerStatus<'_>) {
    let key = &pod.key;
    let name = container.name();
    let waiting = container.state().waiting();
    let reason = waiting.reason();
    if reason != CRASH_LOOP && !STARTING.contains(&reason) {
        let problem = if reason.contains("Image") { Problem::Image } else { Problem::Start };
        // The message of a back-off lacks the error, and so does the Event that only repeats it.
        let mut warnings = diagnosis.inquiry.warnings(pod, &["Failed"]);
        let warning =
            warnings.find(|text| reason.ends_with("BackOff") && !text.starts_with("Error: "));
        let details = diagnosis.quote(warning.as_deref().unwrap_or(waiting.message()));
        let text = format!("cannot start container {name} ({reason}){details}");
        return diagnosis.report(key, problem, text);
    }

    let current = container.state().terminated().present();
    let ended = current.unwrap_or(container.last_state().terminated());
    let mut probes = diagnosis.inquiry.warnings(pod, &["Unhealthy"]);
    let probe = probes.find(|message| !message.starts_with("Readiness"));
    let code = ended.exit_code().unwrap_or(0);
    let (problem, end) = match probe {
        _ if ended.reason() == "OOMKilled" => {
            (Problem::Memory, describe_kill(Pod::new(&diagnosis.inquiry.decode(pod)), name, ended))
        }
        Some(probe) if matches!(code, 0 | 137 | 143) => {
            (Problem::Probe, format!("is stopped by its probe{}", diagnosis.quote(&probe)))
        }
        _ => (Problem::Crash, format!("exits with {code}{}", diagnosis.quote(ended.message()))),
    };
    let text = match container.restart_count().unwrap_or(0) {
        0 => format!("fails: container {name} {end}"),
        restarts => format!("has restarted {}: container {name} {end}", count(restarts, "time")),
    };
    diagnosis.report(key, problem, text);
    add_output(diagnosis, key, name, current.is_none());
    if problem == Problem::Memory {
        let workload = diagnosis.path.last().map(|pod| diagnosis.inquiry.workload_of(pod));
        let key = workload.as_ref().map_or(key, |workload| &workload.key);
        let text = "If the program needs that much memory, raise its limit";
        diagnosis.advise(text, "kubectl edit", key, &[]);
    }
}

fn report_unready(diagnosis: &mut Diagnosis<'_>, object: &Object, pod: Pod<'_>) {
    let inquiry = diagnosis.inquiry;
    let key = &object.key;
    let status = pod.status();
    let containers = status.init_container_statuses().iter().chain(status.container_statuses());
    let mut running = containers.filter(|one| one.state().running().present().is_some());

    if let Some(container) = running.find(|container| container.ready() != Some(true)) {
        let warning = inquiry.newest_warning(object, &["Unhealthy"]).unwrap_or_default();
        let name = container.name();
        let details = diagnosis.quote(&warning);
        let text = if status.init_container_statuses().iter().any(|init| init.name() == name) {
            format!("waits for its init container {name}{details}")
        } else {
            format!("runs, but container {name} is not ready{details}")
        };
        diagnosis.report(key, Problem::Probe, text);
        let ready = status.conditions().iter().find(|one| one.r#type() == POD_READY);
        let since = ready.and_then(|ready| ready.last_transition_time().millis());
        diagnosis.is_waiting = since <= container.state().running().started_at().millis();
        add_output(diagnosis, key, name, false);
    } else if status.phase() == PodPhase::Pending {
        // A failed probe shows that the container runs. A kubelet may report that seconds later.
        let probes = Vec::from_iter(inquiry.warnings(object, &["Unhealthy"]));
        let mut warnings = inquiry.warnings(object, &[]);
        let warning = warnings.find(|warning| !probes.contains(warning)).unwrap_or_default();
        let node = pod.spec().node_name();
        let details = diagnosis.quote(&warning);
        let age = inquiry.since(object.created);
        let text = format!("has not started on node {node} after {age}{details}");
        diagnosis.report_wait(key, Problem::Start, text);
    } else if !conditions::report(diagnosis, object, Problem::Probe) {
        diagnosis.report_wait(key, Problem::Other, "is not ready");
    }
}

fn add_output(diagnosis: &mut Diagnosis<'_>, key: &Key, name: &str, previous: bool) {
    let namespace = key.namespace.to_string();
    let pod = key.name.to_string();
    diagnosis.container = Some(Container { namespace, pod, name: name.into(), previous });

    let logs = Command::new("kubectl logs").namespace(&key.namespace);
    let logs = logs.word(diagnosis.inquiry.name(key)).flags(&["-c"]).word(name);
    let logs = if previous { logs.flags(&["--previous"]) } else { logs };
    let text = "To read the container's output";
    diagnosis.advice = Some(Repair::advice(text, vec![logs.into()]));
}
