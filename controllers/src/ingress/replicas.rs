//! Keeps one pod of the proxy on each machine, so that each address of the cluster answers.
//!
//! The proxy is a Deployment. This module sets its replicas, and its pods spread themselves. The
//! number falls only after a pod has gone. The ReplicaSet therefore never chooses among the pods
//! that serve: it deletes the replacement, which has started beside another pod.
use super::selector::{is_pod, labels};
use crate::framework::pods::PodSummary;
use crate::limits::LOAD_BALANCER_NODES;
use api::kinds::networking::ingress::route_table::PROXY_NAMESPACE;
use api::typed::apps_v1::Deployment;
use api::typed::core_v1::{Node, NodeAddress, Pod, Taint};
use api::typed::{FromJson as _, List, NodeAddressType, TaintEffect};
use model::object::Object;
use model::watch_event::{EventType, WatchEvent};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use store::view::View;

/// The annotation with the number that was written last. Any other is a user's, and stays.
const WRITTEN: &str = "rutter.dev/ingress-replicas";

/// Gives the Deployment the replicas that the machines need. Returns whether it has changed.
pub(super) fn update(view: &View, deployment: &mut Value) -> bool {
    let stored = Deployment::new(deployment);
    let replicas = stored.spec().replicas().unwrap_or(1);
    let written = stored.metadata().annotations().get(WRITTEN);
    // An earlier version has always written one replica, and has not spread them.
    let is_own = written.map_or(replicas == 1, |written| written == replicas.to_string());
    let is_spread = written.is_some();
    let wanted = if is_own { needed(view) } else { 1 };
    if is_spread && (!is_own || wanted == replicas) {
        return false;
    }

    if !is_spread {
        spread(deployment);
    }
    if is_own {
        Deployment::FIELD.spec().replicas().set(deployment, wanted);
    }
    Deployment::FIELD.metadata().annotations().insert(deployment, WRITTEN, wanted.to_string());
    true
}

/// Whether the event of a Node can change the number of replicas.
pub(super) fn follows(event: &WatchEvent) -> bool {
    let state = |node: &Object| (machine(node), takes_pods(node));
    event.event_type == EventType::Deleted
        || event.before.as_deref().map(state) != Some(state(&event.object))
}

/// Each version of the pods spreads by itself, and a rollout adds one pod at a time. That pod
/// starts beside an old one, which the old ReplicaSet then deletes first. So no machine is ever
/// without a proxy.
fn spread(deployment: &mut Value) {
    let spec = Deployment::FIELD.spec();
    let steps = json!({"maxSurge": 1, "maxUnavailable": 0});
    spec.strategy().set(deployment, json!({"type": "RollingUpdate", "rollingUpdate": steps}));

    let own = Deployment::new(deployment).spec().template().spec().topology_spread_constraints();
    if own.is_empty() {
        let constraint = json!({
            "maxSkew": 1, "topologyKey": "kubernetes.io/hostname",
            "whenUnsatisfiable": "DoNotSchedule", "nodeTaintsPolicy": "Honor",
            "labelSelector": {"matchLabels": labels()}, "matchLabelKeys": ["pod-template-hash"],
        });
        spec.template().spec().topology_spread_constraints().push(deployment, constraint);
    }
}

/// Counts the machines that have a pod of the proxy, or can get one.
fn needed(view: &View) -> i64 {
    let pods = view.list(Pod::RESOURCE, Some(PROXY_NAMESPACE)).filter(|pod| is_pod(pod));
    let pods = pods.map(PodSummary::read).filter(PodSummary::active);
    let serving = pods.filter_map(|pod| view.get(Node::RESOURCE, "", &pod.node));
    let free = view.list(Node::RESOURCE, None).filter(|node| takes_pods(node));
    // A load balancer lists no more addresses.
    let nodes = serving.chain(free.take(LOAD_BALANCER_NODES));
    let machines = BTreeSet::from_iter(nodes.map(|node| machine(node)));
    machines.len().clamp(1, LOAD_BALANCER_NODES) as i64
}

/// The nodes of one machine have the same address, and share its proxy.
fn machine(node: &Object) -> Option<String> {
    let addresses = Node::FIELD.status().addresses().decode(node);
    let mut all = List::<NodeAddress<'_>>::from_json(&addresses).iter();
    all.find(|one| one.r#type() == NodeAddressType::InternalIP).map(|one| one.address().to_owned())
}

/// A node that is not ready, or is cordoned, has a taint too.
fn takes_pods(node: &Object) -> bool {
    let taints = Node::FIELD.spec().taints().decode(node);
    let mut taints = List::<Taint<'_>>::from_json(&taints).iter();
    taints.all(|taint| taint.effect() == TaintEffect::PreferNoSchedule)
}
