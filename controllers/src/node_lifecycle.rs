//! Taints nodes by their conditions, marks the pods of unready nodes as not ready, and evicts pods
//! whose tolerations expire (upstream: `nodelifecycle`, `tainteviction`).
//!
//! It does not detect node failures; `control` does that and writes the conditions. Each node is a
//! key. One more key decides when lost nodes get their `NoExecute` taints: see `zones`.
//!
//! A node is *lost* while it is not ready. It gets a `NoSchedule` taint at once, and its pods
//! become unready, so that Services stop using them. The `NoExecute` taint follows later, and each
//! pod is deleted when its toleration of that taint has run out. While all nodes are lost, these
//! taints evict no pod.
mod lost;
mod zones;

use crate::framework::controller::Controller;
use crate::framework::events;
use crate::framework::objects::or_warning;
use crate::framework::writes::{begin_deletion_as, replace};
use crate::limits::{EVICTION_SECONDS, PAUSED_EVICTION_MILLIS};
use api::event_recorder::KubernetesEvent;
use api::kinds::conditions::{StatusCondition, find, is_true, put};
use api::kinds::core::pod::conditions::{CONTAINERS_READY, POD_READY, mark_disrupted};
use api::typed::PodPhase;
use api::typed::TaintEffect::{self, NoExecute, NoSchedule};
use api::typed::core_v1::{Node, Pod, PodCondition, Taint, Toleration};
use lost::{NOT_READY, NodeReadiness, UNREACHABLE, is_eviction_taint, is_lost};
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
        Node::RESOURCE => {
            let own = (event.event_type != EventType::Deleted).then(|| object.key.clone());
            own.into_iter().chain(zones::is_affected_by(event).then(zones::key)).collect()
        }
        Pod::RESOURCE if event.event_type != EventType::Deleted => {
            // Only a newly bound pod has not been checked yet.
            let before = event.before.as_ref().and_then(|pod| pod.facet.field("spec.nodeName"));

            // A pod that is evicted at once is still ready, and needs another decision.
            let begins_deletion = object.facet.deleting.is_some()
                && event.before.as_ref().is_some_and(|pod| pod.facet.deleting.is_none());
            let name = object
                .facet
                .field("spec.nodeName")
                .filter(|name| before != Some(name) || begins_deletion);
            let node = name.and_then(|name| view.get(Node::RESOURCE, "", name));
            node.filter(|node| affects_its_pods(node))
                .map(|node| node.key.clone())
                .into_iter()
                .collect()
        }
        _ => Vec::new(),
    }
}

/// Whether the node is lost or has a `NoExecute` taint. This runs for each bind, so it searches the
/// text. A node that has just been lost is queued anyway, and then gets its taint.
fn affects_its_pods(node: &Object) -> bool {
    let Some(taints) = raw::get(&node.bytes, &Node::FIELD.spec().taints()) else { return false };
    let taints = String::from_utf8_lossy(taints);
    [NoExecute.as_str(), NOT_READY, UNREACHABLE].iter().any(|word| taints.contains(word))
}

fn all(view: &View) -> Vec<Key> {
    let nodes = view.list(Node::RESOURCE, None).map(|object| object.key.clone());
    [zones::key()].into_iter().chain(nodes).collect()
}

/// Updates the taints of a node, and then evicts its pods or adjusts their readiness. The node and
/// each pod have a command of their own, so a conflict on one does not hold back the others.
fn decide(Context { view, now, leading_since, .. }: Context<'_>, key: &Key) -> Decision {
    if *key == zones::key() {
        return zones::decide(view, now);
    }
    let Some(object) = view.get_key(key) else { return Decision::idle() };

    // The taints come first, so that the pods are judged by the new ones.
    let before = object.value();
    let mut node = before.clone();
    let readiness = NodeReadiness::of(object);
    update_taints(&mut node, readiness, now);
    let mut decision = Decision::default();
    let mut writes: Vec<_> = or_warning(view, now, replace(object, &node)).into_iter().collect();

    // The Event marks the moment at which a node is lost. A new Node gets none: it has such a taint
    // from its creation, and has never been ready.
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
    // `may_evict` is false if all nodes are lost and this one has no other `NoExecute` taint. The
    // check may read all nodes, so it runs at most once, and only if a pod is due.
    let may_evict = LazyCell::new(|| may_evict(view, &execute));
    for pod in view.list_by_field(Pod::RESOURCE, "spec.nodeName", &object.key.name) {
        let phase = PodPhase::parse(pod.facet.field("status.phase").unwrap_or_default());
        if phase.is_terminal() {
            continue;
        }

        // On a healthy node, only a pod that is still marked from an outage needs to be decoded.
        let is_healthy_node = readiness.is_ready() && execute.is_empty();
        if is_healthy_node && !pod.mentions(&Pod::FIELD.status().conditions(), NODE_NOT_READY) {
            continue;
        }

        let value = pod.value();
        if pod.facet.deleting.is_some() {
            model::mark!("pod-terminates-on-unready-node", if !readiness.is_ready());
            // A Service without other endpoints uses terminating pods that are still ready.
            if !injected(Bug::TerminatingPodStaysReady) {
                mark_ready(view, pod, value, readiness.is_ready(), now, &mut decision);
            }
            continue;
        }
        // The last argument is the earliest time from which a lost node's taint counts, so `EPOCH`
        // leaves the taint's own time. `None` means that no taint will evict the pod.
        match eviction_time(view, Pod::new(&value), &execute, Millis::EPOCH) {
            Some(due) if due <= now && *may_evict => {
                // The node may have returned while the members were down. So a new leader waits for
                // the whole toleration again, as a new kube-controller-manager does.
                match eviction_time(view, Pod::new(&value), &execute, leading_since) {
                    Some(later) if later > now => {
                        model::mark!("taint-eviction-postponed-by-new-leader");
                        decision.wake(later)
                    }
                    _ => evict(view, pod, &value, now, &mut decision),
                }
            }
            due => {
                // The pod stays for now. If it is overdue, evictions are paused because all nodes
                // are lost. The return of another node does not queue this key, so a timer does.
                if let Some(due) = due {
                    model::mark!("taint-eviction-paused-with-all-nodes-lost", if due <= now);
                    let paused = Millis(now.0.saturating_add(PAUSED_EVICTION_MILLIS));
                    decision.wake(if due <= now { paused } else { due });
                }
                mark_ready(view, pod, value, readiness.is_ready(), now, &mut decision);
            }
        }
    }
    decision
}

/// Whether the taint has this key and this effect.
fn has_key_and_effect(taint: &Value, key: &str, effect: TaintEffect) -> bool {
    let taint = Taint::new(taint);
    taint.key() == key && taint.effect() == effect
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
fn update_taints(node: &mut Value, readiness: NodeReadiness, now: Millis) {
    let mut taints = Node::new(node).spec().taints().as_slice().to_vec();

    // List the taints that the node's conditions and `spec.unschedulable` call for.
    let mut wanted: Vec<(&str, TaintEffect)> = Vec::new();
    if let Some(key) = readiness.taint_key {
        wanted.push((key, NoSchedule));
        // Only `zones` adds the eviction taint. Here it follows the condition and keeps its time,
        // or a node that alternates between not ready and unreachable would keep its pods for ever.
        let has_key = taints.iter().any(|taint| has_key_and_effect(taint, key, NoExecute));
        if let Some(taint) = taints.iter_mut().find(|taint| is_eviction_taint(Taint::new(taint))) {
            wanted.push((key, NoExecute));
            if !has_key {
                Taint::FIELD.key().set(taint, key);
            }
        }
    }
    wanted.extend(
        PRESSURES.iter().filter(|(kind, _)| is_true(node, kind)).map(|(_, key)| (*key, NoSchedule)),
    );
    if Node::new(node).spec().unschedulable() {
        wanted.push((CORDONED, NoSchedule));
    }

    // Edit the stored list instead of replacing it. Taints that stay keep their position and their
    // time, so a node that has not changed is not written.
    taints.retain(|taint| {
        injected(Bug::TaintsNotRemoved)
            || !is_managed(Taint::new(taint))
            || wanted.iter().any(|(key, effect)| has_key_and_effect(taint, key, *effect))
    });
    for (key, effect) in wanted {
        if !taints.iter().any(|taint| has_key_and_effect(taint, key, effect)) {
            taints.push(json!({"key": key, "effect": effect.as_str()}));
        }
    }

    // `tolerationSeconds` counts from `timeAdded`, so a user's `NoExecute` taint needs one too.
    for value in &mut taints {
        let taint = Taint::new(value);
        if taint.effect() == NoExecute && taint.time_added().as_str().is_none_or(str::is_empty) {
            Taint::FIELD.time_added().set(value, now.rfc3339());
        }
    }
    Node::FIELD.spec().taints().set_items(node, taints);
}

/// Returns when the `NoExecute` taints evict the pod, or `None` if it tolerates them without a time
/// limit. The taint of a lost node counts from `restart` at the earliest.
fn eviction_time(
    view: &View,
    pod: Pod<'_>,
    taints: &[Taint<'_>],
    restart: Millis,
) -> Option<Millis> {
    taints.iter().filter_map(|taint| toleration_end(view, pod, *taint, restart)).min()
}

/// Returns when the pod's toleration of the taint ends, or `None` if it has no limit.
fn toleration_end(view: &View, pod: Pod<'_>, taint: Taint<'_>, restart: Millis) -> Option<Millis> {
    let since = toleration_start(view, pod, taint, restart);
    let seconds = u64::try_from(toleration_seconds(pod, taint)?).unwrap_or(0);
    Some(Millis(since.0.saturating_add(seconds.saturating_mul(1_000))))
}

/// Returns the time from which the pod's toleration of the taint counts.
fn toleration_start(view: &View, pod: Pod<'_>, taint: Taint<'_>, restart: Millis) -> Millis {
    let start = |time: Option<Millis>| view.timer_start(time.unwrap_or(Millis::EPOCH));
    // A pod that comes to a tainted node gets its whole toleration too.
    let created = start(pod.metadata().creation_timestamp().millis());
    let since = start(taint.time_added().millis()).max(created);
    if !is_lost(taint) {
        return since;
    }
    // A recovery can bring back the taint of a node that has long returned, and that node needs
    // time to connect. The generation is the time of the last recovery.
    since.max(restart).max(view.timer_start(Millis(view.cluster().generation)))
}

/// Returns how long the pod tolerates a `NoExecute` taint, or `None` if there is no limit.
fn toleration_seconds(pod: Pod<'_>, taint: Taint<'_>) -> Option<i64> {
    // As in Kubernetes, only the first toleration that matches counts.
    match pod.spec().tolerations().iter().find(|toleration| tolerates(*toleration, taint)) {
        Some(toleration) => toleration.toleration_seconds(),
        // Use the default that the admission plug-in `DefaultTolerationSeconds` adds.
        None if is_lost(taint) => Some(EVICTION_SECONDS),
        None => Some(0),
    }
}

/// Whether a toleration matches a `NoExecute` taint. The operator `Exists` matches any value, and
/// without a key also any key.
fn tolerates(toleration: Toleration<'_>, taint: Taint<'_>) -> bool {
    let exists = toleration.operator() == "Exists";
    let matches_key = toleration.key() == taint.key() || (toleration.key().is_empty() && exists);
    matches_key
        && matches!(toleration.effect(), TaintEffect::Unset | NoExecute)
        && api::scheduling::tolerates_value(
            toleration.operator(),
            toleration.value(),
            taint.value(),
        )
}

/// Pauses evictions from lost nodes while all nodes are lost. `zones` then removes their taints,
/// but a node's own key may be decided first.
fn may_evict(view: &View, taints: &[Taint<'_>]) -> bool {
    !taints.iter().copied().all(is_lost) || !zones::are_all_lost(view)
}

/// Deletes the pod. The same write marks it as disrupted, so that a Job's failure policy can tell
/// the eviction from a failure of the pod.
fn evict(view: &View, pod: &Arc<Object>, value: &Value, now: Millis, decision: &mut Decision) {
    model::mark!("pod-evicted-by-taint");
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
/// `ContainersReady` and the readiness gates.
///
/// A lost node may be unable to report on its pods, and Services would go on sending them traffic.
fn mark_ready(
    view: &View,
    pod: &Arc<Object>,
    mut value: Value,
    node_ready: bool,
    now: Millis,
    decision: &mut Decision,
) {
    let mut event = None;

    // The reason identifies this controller's mark, so it never undoes what the node has reported.
    let marked = find(&value, POD_READY)
        .is_some_and(|ready| PodCondition::new(ready).reason() == NODE_NOT_READY);
    if !node_ready && is_true(&value, POD_READY) {
        let wanted = StatusCondition {
            kind: POD_READY,
            status: "False",
            reason: NODE_NOT_READY,
            message: "the pod's node is not ready",
        };
        // `false` leaves out `lastUpdateTime`, which the conditions of a pod do not have.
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
        model::mark!("pod-readiness-restored-with-node");
        // The mark has left `ContainersReady` as the node last reported it.
        let gates = Pod::new(&value).spec().readiness_gates().iter();
        let are_open = gates.map(|gate| gate.condition_type()).all(|kind| is_true(&value, kind));
        let status = if are_open && is_true(&value, CONTAINERS_READY) { "True" } else { "False" };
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
