//! Taints nodes by their conditions, marks the pods of unready nodes as not ready, and evicts pods
//! whose tolerations expire (upstream: `nodelifecycle`, `tainteviction`).
//!
//! It does not detect node failures; `control` does that and writes the conditions.
use crate::framework::controller::Controller;
use crate::framework::events;
use crate::framework::objects::or_warning;
use crate::framework::writes::{begin_deletion_as, replace};
use crate::limits::{EVICTION_SECONDS, PAUSED_EVICTION_MILLIS};
use api::event_recorder::KubernetesEvent;
use api::kinds::conditions::{StatusCondition, find, is_true, put};
use api::kinds::core::pod::conditions::{CONTAINERS_READY, POD_READY, mark_disrupted};
use api::unstructured::{flag, list, number, set, text, unset};
use model::decision::Decision;
use model::injected_bugs::{Bug, injected};
use model::object::Object;
use model::object::key::Key;
use model::revision::Millis;
use model::watch_event::{EventType, WatchEvent};
use serde_json::{Value, json};
use std::sync::Arc;
use store::context::Context;
use store::view::View;

const RESOURCE: &str = "nodes";
const NOT_READY: &str = "node.kubernetes.io/not-ready";
const UNREACHABLE: &str = "node.kubernetes.io/unreachable";
/// The reason of a pod's `Ready` condition while its node is not ready.
const NODE_NOT_READY: &str = "NodeNotReady";

/// Conditions that keep new pods away, and their taints.
const PRESSURES: [(&str, &str); 4] = [
    ("MemoryPressure", "node.kubernetes.io/memory-pressure"),
    ("DiskPressure", "node.kubernetes.io/disk-pressure"),
    ("PIDPressure", "node.kubernetes.io/pid-pressure"),
    ("NetworkUnavailable", "node.kubernetes.io/network-unavailable"),
];
const CORDONED: &str = "node.kubernetes.io/unschedulable";

pub(crate) const CONTROLLER: Controller = Controller {
    name: "node_lifecycle",
    keys,
    all,
    decide: |context, key| Ok(decide(context, key)),
};

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let object = &event.object;
    match &*object.key.resource {
        RESOURCE if event.event_type != EventType::Deleted => vec![object.key.clone()],
        "pods" if event.event_type != EventType::Deleted => {
            // Only a newly bound pod has not been checked yet. An unready node has a `NoExecute`
            // taint, or soon gets one.
            let before = event.before.as_ref().and_then(|pod| pod.facet.field("spec.nodeName"));
            let name = object.facet.field("spec.nodeName").filter(|name| before != Some(name));
            let node = name.and_then(|name| view.get(RESOURCE, "", name));
            node.filter(|node| has_no_execute_taint(node))
                .map(|node| node.key.clone())
                .into_iter()
                .collect()
        }
        _ => Vec::new(),
    }
}

fn has_no_execute_taint(node: &Object) -> bool {
    node.mentions(&["spec", "taints"], "NoExecute")
}

fn all(view: &View) -> Vec<Key> {
    view.list(RESOURCE, None).map(|object| object.key.clone()).collect()
}

fn decide(Context { view, now, .. }: Context<'_>, key: &Key) -> Decision {
    let Some(object) = view.get_key(key) else { return Decision::idle() };
    let before = object.value();
    let mut node = before.clone();
    update_taints(&mut node, now);
    let mut decision = Decision::default();
    let mut writes: Vec<_> = or_warning(view, now, replace(object, &node)).into_iter().collect();
    let had =
        |key: &str| list(&before, "/spec/taints").iter().any(|taint| is(taint, key, "NoExecute"));
    let has =
        |key: &str| list(&node, "/spec/taints").iter().any(|taint| is(taint, key, "NoExecute"));
    if [NOT_READY, UNREACHABLE].iter().any(|key| has(key))
        && ![NOT_READY, UNREACHABLE].iter().any(|key| had(key))
    {
        let message = format!("Node {} status is now: NodeNotReady", object.key.name);
        let report = KubernetesEvent {
            component: "node-controller",
            warning: false,
            reason: NODE_NOT_READY,
            message: &message,
        };
        writes.extend(events::write(view, &node, report, now));
    }
    decision.push(writes, "taints");
    let pods: Vec<&Arc<Object>> =
        view.list_by_field("pods", "spec.nodeName", &object.key.name).collect();
    let execute: Vec<&Value> = list(&node, "/spec/taints")
        .iter()
        .filter(|taint| text(taint, "/effect") == "NoExecute")
        .collect();
    for pod in pods {
        if pod.facet.deleting.is_some()
            || matches!(pod.facet.field("status.phase"), Some("Succeeded" | "Failed"))
        {
            continue;
        }
        if execute.is_empty() && !pod.mentions(&["status", "conditions"], NODE_NOT_READY) {
            continue;
        }
        let value = pod.value();
        match eviction_time(&value, &execute) {
            Some(due) if due <= now && may_evict(view, &execute) => {
                evict(view, pod, &value, now, &mut decision)
            }
            due => {
                if let Some(due) = due {
                    decision.wake(due.max(Millis(now.0.saturating_add(if due <= now {
                        PAUSED_EVICTION_MILLIS
                    } else {
                        0
                    }))));
                }
                mark_ready(view, pod, value, is_true(&node, "Ready"), now, &mut decision);
            }
        }
    }
    decision
}

fn is(taint: &Value, key: &str, effect: &str) -> bool {
    text(taint, "/key") == key && text(taint, "/effect") == effect
}

/// Updates the taints that derive from conditions, and keeps all others.
fn update_taints(node: &mut Value, now: Millis) {
    let lost = match find(node, "Ready").map(|condition| text(condition, "/status")) {
        Some("True") => None,
        Some("Unknown") => Some(UNREACHABLE),
        _ => Some(NOT_READY),
    };
    let mut wanted: Vec<(&str, &str)> = Vec::new();
    wanted.extend(lost.iter().flat_map(|key| [(*key, "NoSchedule"), (*key, "NoExecute")]));
    wanted.extend(
        PRESSURES
            .iter()
            .filter(|(kind, _)| is_true(node, kind))
            .map(|(_, key)| (*key, "NoSchedule")),
    );
    if flag(node, "/spec/unschedulable") {
        wanted.push((CORDONED, "NoSchedule"));
    }
    let ours = |taint: &Value| {
        let key = text(taint, "/key");
        let effect = text(taint, "/effect");
        let lifecycle =
            [NOT_READY, UNREACHABLE].contains(&key) && matches!(effect, "NoSchedule" | "NoExecute");
        lifecycle
            || (effect == "NoSchedule"
                && (key == CORDONED || PRESSURES.iter().any(|(_, known)| *known == key)))
    };
    let mut taints = list(node, "/spec/taints").to_vec();
    taints.retain(|taint| {
        injected(Bug::TaintsNotRemoved)
            || !ours(taint)
            || wanted.iter().any(|(key, effect)| is(taint, key, effect))
    });
    for (key, effect) in wanted {
        if !taints.iter().any(|taint| is(taint, key, effect)) {
            taints.push(json!({"key": key, "effect": effect}));
        }
    }
    // `tolerationSeconds` counts from `timeAdded`.
    for taint in taints.iter_mut().filter(|taint| text(taint, "/effect") == "NoExecute") {
        if text(taint, "/timeAdded").is_empty() {
            taint["timeAdded"] = now.rfc3339().into();
        }
    }
    if taints.is_empty() {
        unset(node, &["spec", "taints"]);
    } else {
        set(node, &["spec", "taints"], taints);
    }
}

/// Returns when the `NoExecute` taints evict the pod, or `None` if it tolerates them without a time
/// limit.
fn eviction_time(pod: &Value, taints: &[&Value]) -> Option<Millis> {
    let leave = |taint: &&Value| {
        let since = Millis::parse(text(taint, "/timeAdded")).unwrap_or(Millis(0));
        let tolerates = |toleration: &&Value| {
            let (key, exists) =
                (text(toleration, "/key"), text(toleration, "/operator") == "Exists");
            let keyed = key == text(taint, "/key") || (key.is_empty() && exists);
            keyed
                && matches!(text(toleration, "/effect"), "" | "NoExecute")
                && (exists || text(toleration, "/value") == text(taint, "/value"))
        };
        let tolerations: Vec<&Value> =
            list(pod, "/spec/tolerations").iter().filter(tolerates).collect();
        let seconds = if tolerations.is_empty() {
            // Use the default that the admission plug-in `DefaultTolerationSeconds` adds.
            let lost = [NOT_READY, UNREACHABLE].contains(&text(taint, "/key"));
            Some(if lost { EVICTION_SECONDS } else { 0 })
        } else {
            tolerations
                .iter()
                .filter_map(|toleration| number(toleration, "/tolerationSeconds"))
                .min()
        };
        seconds.map(|seconds| {
            Millis(
                since.0.saturating_add(u64::try_from(seconds).unwrap_or(0).saturating_mul(1_000)),
            )
        })
    };
    taints.iter().filter_map(leave).min()
}

/// Pauses evictions from unready nodes while no node is ready, because the fault is then probably
/// in the control plane.
fn may_evict(view: &View, taints: &[&Value]) -> bool {
    let lost = |taint: &&Value| [NOT_READY, UNREACHABLE].contains(&text(taint, "/key"));
    !taints.iter().all(lost)
        || view.list(RESOURCE, None).any(|node| is_true(&node.value(), "Ready"))
}

fn evict(view: &View, pod: &Arc<Object>, value: &Value, now: Millis, decision: &mut Decision) {
    let message = format!("Marking for deletion Pod {}/{}", pod.key.namespace, pod.key.name);
    let report = KubernetesEvent {
        component: "taint-eviction-controller",
        warning: false,
        reason: "TaintManagerEviction",
        message: &message,
    };
    let mut disrupted = value.clone();
    mark_disrupted(
        &mut disrupted,
        "DeletionByTaintManager",
        "Taint manager: deleting due to NoExecute taint",
        now,
    );
    let writes = or_warning(view, now, begin_deletion_as(pod, disrupted, now))
        .into_iter()
        .chain(events::write(view, value, report, now));
    decision
        .push(writes.collect(), "the pod does not tolerate the node's NoExecute taint any longer");
}

/// Marks a pod as not ready while its node is not ready. Afterwards restores `Ready` from
/// `ContainersReady`.
fn mark_ready(
    view: &View,
    pod: &Arc<Object>,
    mut value: Value,
    node_ready: bool,
    now: Millis,
    decision: &mut Decision,
) {
    let mut event = None;
    let marked =
        find(&value, POD_READY).is_some_and(|ready| text(ready, "/reason") == NODE_NOT_READY);
    if !node_ready && is_true(&value, POD_READY) {
        let wanted = StatusCondition {
            kind: POD_READY,
            status: "False",
            reason: NODE_NOT_READY,
            message: "the pod's node is not ready",
        };
        put(&mut value, wanted, now, false);
        let message = "Node is not ready";
        let report = KubernetesEvent {
            component: "node-controller",
            warning: true,
            reason: NODE_NOT_READY,
            message,
        };
        event = events::write(view, &value, report, now);
    } else if node_ready && marked {
        let status = if is_true(&value, CONTAINERS_READY) { "True" } else { "False" };
        put(
            &mut value,
            StatusCondition { kind: POD_READY, status, reason: "", message: "" },
            now,
            false,
        );
    } else {
        return;
    }
    decision.push(
        or_warning(view, now, replace(pod, &value)).into_iter().chain(event).collect(),
        "the node's readiness changed",
    );
}
