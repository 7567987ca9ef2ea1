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
use api::typed::TaintEffect::{self, NoExecute, NoSchedule};
use api::typed::core_v1::{Node, NodeCondition, Pod, PodCondition, Taint, Toleration};
use api::typed::{ConditionStatus, PodPhase};
use model::decision::Decision;
use model::injected_bugs::{Bug, injected};
use model::object::key::Key;
use model::object::{Object, raw};
use model::revision::Millis;
use model::watch_event::{EventType, WatchEvent};
use serde_json::{Value, json};
use std::cell::LazyCell;
use std::sync::Arc;
use store::context::Context;
use store::view::View;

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

/// Whether the object is a Node that no longer reports, or a pod that its node has made unready.
#[must_use]
pub fn shows_lost_node(object: &Object) -> bool {
    let reason = match &*object.key.resource {
        Node::RESOURCE => "NodeStatusUnknown",
        Pod::RESOURCE => NODE_NOT_READY,
        _ => return false,
    };
    // A search of the text is much faster than finding the conditions.
    str::from_utf8(&object.bytes).is_ok_and(|json| json.contains(reason))
        && object.mentions(&Pod::FIELD.status().conditions(), reason)
}

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let object = &event.object;
    match &*object.key.resource {
        Node::RESOURCE if event.event_type != EventType::Deleted => vec![object.key.clone()],
        Pod::RESOURCE if event.event_type != EventType::Deleted => {
            // Only a newly bound pod has not been checked yet. An unready node has a `NoExecute`
            // taint, or soon gets one.
            let before = event.before.as_ref().and_then(|pod| pod.facet.field("spec.nodeName"));
            // A pod that is evicted at once is still ready.
            let begins_deletion = object.facet.deleting.is_some()
                && event.before.as_ref().is_some_and(|pod| pod.facet.deleting.is_none());
            let name = object
                .facet
                .field("spec.nodeName")
                .filter(|name| before != Some(name) || begins_deletion);
            let node = name.and_then(|name| view.get(Node::RESOURCE, "", name));
            node.filter(|node| has_no_execute_taint(node))
                .map(|node| node.key.clone())
                .into_iter()
                .collect()
        }
        _ => Vec::new(),
    }
}

fn has_no_execute_taint(node: &Object) -> bool {
    node.mentions(&Node::FIELD.spec().taints(), NoExecute.as_str())
}

fn all(view: &View) -> Vec<Key> {
    view.list(Node::RESOURCE, None).map(|object| object.key.clone()).collect()
}

fn decide(Context { view, now, .. }: Context<'_>, key: &Key) -> Decision {
    let Some(object) = view.get_key(key) else { return Decision::idle() };
    let before = object.value();
    let mut node = before.clone();
    update_taints(&mut node, now);
    let mut decision = Decision::default();
    let mut writes: Vec<_> = or_warning(view, now, replace(object, &node)).into_iter().collect();
    // A new Node has such a taint from its creation, and has never been ready.
    if has_lost_taint(Node::new(&node)) && !has_lost_taint(Node::new(&before)) {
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
    let taints = Node::new(&node).spec().taints();
    let execute: Vec<Taint<'_>> =
        taints.iter().filter(|taint| taint.effect() == NoExecute).collect();
    let may_evict = LazyCell::new(|| may_evict(view, &execute));
    for pod in view.list_by_field(Pod::RESOURCE, "spec.nodeName", &object.key.name) {
        let phase = PodPhase::parse(pod.facet.field("status.phase").unwrap_or_default());
        if phase.is_terminal() {
            continue;
        }
        if execute.is_empty() && !pod.mentions(&Pod::FIELD.status().conditions(), NODE_NOT_READY) {
            continue;
        }
        let value = pod.value();
        if pod.facet.deleting.is_some() {
            // A Service without other endpoints uses terminating pods that are still ready.
            mark_ready(view, pod, value, is_true(&node, "Ready"), now, &mut decision);
            continue;
        }
        match eviction_time(view, Pod::new(&value), &execute) {
            Some(due) if due <= now && *may_evict => evict(view, pod, &value, now, &mut decision),
            due => {
                if let Some(due) = due {
                    let paused = Millis(now.0.saturating_add(PAUSED_EVICTION_MILLIS));
                    decision.wake(if due <= now { paused } else { due });
                }
                mark_ready(view, pod, value, is_true(&node, "Ready"), now, &mut decision);
            }
        }
    }
    decision
}

fn is(taint: &Value, key: &str, effect: TaintEffect) -> bool {
    let taint = Taint::new(taint);
    taint.key() == key && taint.effect() == effect
}

/// Whether the taint says that its node is not ready or unreachable.
fn is_lost(taint: Taint<'_>) -> bool {
    matches!(taint.key(), NOT_READY | UNREACHABLE)
}

fn has_lost_taint(node: Node<'_>) -> bool {
    node.spec().taints().iter().any(is_lost)
}

/// Whether the taint is one of those that derive from conditions.
fn is_managed(taint: Taint<'_>) -> bool {
    let is_pressure = || PRESSURES.iter().any(|(_, key)| *key == taint.key());
    match taint.effect() {
        NoExecute => is_lost(taint),
        NoSchedule => is_lost(taint) || taint.key() == CORDONED || is_pressure(),
        _ => false,
    }
}

/// Updates the taints that derive from conditions, and keeps all others.
fn update_taints(node: &mut Value, now: Millis) {
    let lost = match find(node, "Ready").map(|condition| NodeCondition::new(condition).status()) {
        Some(ConditionStatus::True) => None,
        Some(ConditionStatus::Unknown) => Some(UNREACHABLE),
        _ => Some(NOT_READY),
    };
    let mut wanted: Vec<(&str, TaintEffect)> = Vec::new();
    wanted.extend(lost.iter().flat_map(|key| [(*key, NoSchedule), (*key, NoExecute)]));
    wanted.extend(
        PRESSURES.iter().filter(|(kind, _)| is_true(node, kind)).map(|(_, key)| (*key, NoSchedule)),
    );
    if Node::new(node).spec().unschedulable() {
        wanted.push((CORDONED, NoSchedule));
    }
    let mut taints = Node::new(node).spec().taints().as_slice().to_vec();
    taints.retain(|taint| {
        injected(Bug::TaintsNotRemoved)
            || !is_managed(Taint::new(taint))
            || wanted.iter().any(|(key, effect)| is(taint, key, *effect))
    });
    for (key, effect) in wanted {
        if !taints.iter().any(|taint| is(taint, key, effect)) {
            taints.push(json!({"key": key, "effect": effect.as_str()}));
        }
    }
    // `tolerationSeconds` counts from `timeAdded`.
    for value in &mut taints {
        let taint = Taint::new(value);
        if taint.effect() == NoExecute && taint.time_added().as_str().is_none_or(str::is_empty) {
            Taint::FIELD.time_added().set(value, now.rfc3339());
        }
    }
    Node::FIELD.spec().taints().set_items(node, taints);
}

/// Returns when the `NoExecute` taints evict the pod, or `None` if it tolerates them without a time
/// limit.
fn eviction_time(view: &View, pod: Pod<'_>, taints: &[Taint<'_>]) -> Option<Millis> {
    let due = |taint: &Taint<'_>| {
        let since = view.timer_start(taint.time_added().millis().unwrap_or(Millis(0)));
        let seconds = u64::try_from(toleration_seconds(pod, *taint)?).unwrap_or(0);
        Some(Millis(since.0.saturating_add(seconds.saturating_mul(1_000))))
    };
    taints.iter().filter_map(due).min()
}

/// Returns how long the pod tolerates a `NoExecute` taint, or `None` if there is no limit.
fn toleration_seconds(pod: Pod<'_>, taint: Taint<'_>) -> Option<i64> {
    let tolerates = |toleration: &Toleration<'_>| {
        let exists = toleration.operator() == "Exists";
        (toleration.key() == taint.key() || toleration.key().is_empty() && exists)
            && matches!(toleration.effect(), TaintEffect::Unset | NoExecute)
            && (exists || toleration.value() == taint.value())
    };
    let mut tolerations = pod.spec().tolerations().iter().filter(tolerates).peekable();
    if tolerations.peek().is_none() {
        // Use the default that the admission plug-in `DefaultTolerationSeconds` adds.
        return Some(if is_lost(taint) { EVICTION_SECONDS } else { 0 });
    }
    tolerations.filter_map(Toleration::toleration_seconds).min()
}

/// Pauses evictions from unready nodes while no node is ready, because the fault is then probably
/// in the control plane.
fn may_evict(view: &View, taints: &[Taint<'_>]) -> bool {
    !taints.iter().copied().all(is_lost)
        || view.list(Node::RESOURCE, None).any(|node| is_ready(node))
}

fn is_ready(node: &Object) -> bool {
    let conditions = raw::get(&node.bytes, &Node::FIELD.status().conditions());
    raw::items(conditions.unwrap_or_default()).any(|condition| {
        raw::get(condition, &NodeCondition::FIELD.r#type()) == Some(br#""Ready""#)
            && raw::get(condition, &NodeCondition::FIELD.status()) == Some(br#""True""#)
    })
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
    let marked = find(&value, POD_READY)
        .is_some_and(|ready| PodCondition::new(ready).reason() == NODE_NOT_READY);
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
