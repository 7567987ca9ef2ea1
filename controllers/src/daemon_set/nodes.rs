//! Finds the nodes that should run a daemon pod, and groups the DaemonSet's pods by node.
use super::template::target_node;
use crate::framework::pods::PodSummary;
use api::scheduling::{Taint, matches_node_selector, taints, tolerated};
use api::typed::TaintEffect;
use api::typed::core_v1::{Node, PodSpec};
use model::object::Object;
use model::watch_event::{EventType, WatchEvent};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use store::view::View;

/// Whether a pod should be created on a node (`run`), and whether an existing pod may remain
/// (`stay`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Eligibility {
    pub(super) run: bool,
    pub(super) stay: bool,
}

/// The state of a DaemonSet on one node.
pub(super) struct NodePods {
    /// Whether the node may have a pod of the set, or `None` if the node does not exist.
    pub(super) fit: Option<Eligibility>,
    /// The set's pods on the node: bound pods first, and among equals the oldest first.
    pub(super) pods: Vec<PodSummary>,
}

impl NodePods {
    /// Whether the node should run a pod of the set.
    pub(super) fn runs(&self) -> bool {
        self.fit.is_some_and(|fit| fit.run)
    }
}

/// All nodes by name, including missing nodes that a pod refers to.
pub(super) type Nodes = BTreeMap<String, NodePods>;

/// Groups `pods` by node. Skips finished pods that are being deleted, because they only wait for
/// finalizers.
pub(super) fn group_pods(view: &View, spec: PodSpec<'_>, pods: &[PodSummary]) -> Nodes {
    let mut nodes: Nodes = view
        .list(Node::RESOURCE, None)
        .map(|node| {
            (node.key.name.to_string(), NodePods { fit: Some(fit(spec, node)), pods: Vec::new() })
        })
        .collect();
    for pod in pods.iter().filter(|pod| !(pod.finished() && pod.object.facet.deleting.is_some())) {
        if let Some(name) = target_node(pod) {
            nodes
                .entry(name)
                .or_insert(NodePods { fit: None, pods: Vec::new() })
                .pods
                .push(pod.clone());
        }
    }
    for node in nodes.values_mut() {
        node.pods.sort_by_cached_key(|pod| {
            (pod.node.is_empty(), pod.object.created, pod.object.key.clone())
        });
    }
    nodes
}

/// Checks a node against the template, which must already have the daemon tolerations.
fn fit(spec: PodSpec<'_>, node: &Object) -> Eligibility {
    let named = spec.node_name();
    let names_other_node = !named.is_empty() && named != &*node.key.name;
    if names_other_node || !matches_node_selector(spec.json(), &node.key.name, &node.facet.labels) {
        return Eligibility { run: false, stay: false };
    }

    // `NoSchedule` keeps only new pods away, and `NoExecute` also removes existing ones.
    let taints = taints_of(node);
    let stay = tolerates(spec, &taints, TaintEffect::NoExecute);
    Eligibility { run: stay && tolerates(spec, &taints, TaintEffect::NoSchedule), stay }
}

/// Whether the pod tolerates all those of `taints` that have this effect.
fn tolerates(spec: PodSpec<'_>, taints: &[Taint], effect: TaintEffect) -> bool {
    let mut taints = taints.iter().filter(|taint| taint.effect == effect.as_str());
    taints.all(|taint| tolerated(spec.tolerations().as_slice(), taint))
}

fn taints_of(node: &Object) -> Vec<Taint> {
    match Node::FIELD.spec().taints().decode(node) {
        Value::Null => Vec::new(),
        list => taints(&json!({"spec": {"taints": list}})),
    }
}

/// Whether this Node event can change which daemon pods the node should run.
pub(super) fn affects_daemons(event: &WatchEvent) -> bool {
    let (after, Some(before)) = (&event.object, &event.before) else { return true };
    let cordoned = |node: &Object| node.facet.field("spec.unschedulable").map(str::to_owned);
    event.event_type == EventType::Deleted
        || before.facet.labels != after.facet.labels
        || cordoned(before) != cordoned(after)
        || taints_of(before) != taints_of(after)
}
