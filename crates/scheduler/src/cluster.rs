//! The scheduler's cache: the nodes, the pods on each node, and the pending pods. It always equals a rebuild from the
//! view.
use crate::limits::SCORE_MAX;
use crate::pod::{AffinityTerm, anti_affinity, mentions};
use api::object::Object;
use api::object::key::Key;
use api::scheduling::{HostPort, Taint, host_ports, taints};
use api::watch_event::{EventType, WatchEvent};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::view::View;

/// Amounts by resource name, in thousandths.
pub(crate) type Amounts = BTreeMap<Box<str>, i64>;
/// Sums of amounts. They need 128 bits, because one amount can fill 64 bits.
pub(crate) type Sums = BTreeMap<Box<str>, i128>;

/// The nodes and pods of a view, indexed for scheduling. Equal views give equal values, regardless of earlier views.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cluster {
    pub(crate) nodes: BTreeMap<Arc<str>, Node>,
    /// All pods, as last seen.
    known: BTreeMap<Key, Arc<Object>>,
    /// Pods that wait for this scheduler.
    pub(crate) pending: BTreeSet<Key>,
    /// Bound pods with required anti-affinity, and their nodes.
    pub(crate) with_anti_affinity: BTreeMap<Key, Arc<str>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Node {
    /// `None` if pods are bound to this node but the Node object is missing.
    pub(crate) info: Option<NodeInfo>,
    pub(crate) used: Sums,
    pub(crate) pods: BTreeMap<Key, PlacedPod>,
    /// The number of pods for each controller uid.
    pub(crate) owners: BTreeMap<u128, i64>,
}

/// The fields of a Node object that the scheduler uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NodeInfo {
    pub(crate) object: Arc<Object>,
    pub(crate) amounts: Amounts,
    pub(crate) taints: Vec<Taint>,
    pub(crate) unschedulable: bool,
}

/// A pod on a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PlacedPod {
    pub(crate) object: Arc<Object>,
    pub(crate) ports: Vec<HostPort>,
    pub(crate) anti_affinity: Vec<AffinityTerm>,
}

impl Node {
    pub(crate) fn free(&self, resource: &str) -> i128 {
        let info = self.info.as_ref().and_then(|info| info.amounts.get(resource)).copied().unwrap_or(0);
        i128::from(info) - self.used.get(resource).copied().unwrap_or(0)
    }
}

impl NodeInfo {
    pub(crate) fn labels(&self) -> &api::scheduling::Labels {
        &self.object.facet.labels
    }

    pub(crate) fn name(&self) -> &Arc<str> {
        &self.object.key.name
    }

    fn read(object: &Arc<Object>) -> Self {
        let taints = if mentions(object, "\"taints\":") { taints(&object.value()) } else { Vec::new() };
        let unschedulable = object.facet.field("spec.unschedulable") == Some("true");
        let amounts = object.facet.amounts.iter().cloned().collect();
        Self { object: object.clone(), amounts, taints, unschedulable }
    }
}

impl PlacedPod {
    fn read(object: &Arc<Object>) -> Self {
        let rare = ["\"hostPort\":", "\"podAntiAffinity\":"].map(|member| mentions(object, member));
        let value = if rare.contains(&true) { object.value() } else { serde_json::Value::Null };
        let anti_affinity = anti_affinity(&value, &object.key.namespace);
        Self { object: object.clone(), ports: host_ports(&value), anti_affinity }
    }
}

/// The value of `spec.schedulerName` that selects this scheduler.
pub const SCHEDULER_NAME: &str = "default-scheduler";

/// A finished pod no longer uses its node's resources.
fn uses_resources(pod: &Object) -> bool {
    !matches!(pod.facet.field("status.phase"), Some("Succeeded" | "Failed"))
}

/// Whether the pod waits for this scheduler.
pub(crate) fn is_pending(pod: &Object) -> bool {
    let mine = pod.facet.field("spec.schedulerName").is_none_or(|name| name.is_empty() || name == SCHEDULER_NAME);
    let unbound = pod.facet.field("spec.nodeName").is_none_or(str::is_empty);
    mine && unbound && pod.facet.deleting.is_none() && uses_resources(pod) && !mentions(pod, "\"schedulingGates\":[{")
}

impl Cluster {
    /// Builds the cache from scratch in O(pods + nodes).
    #[must_use]
    pub fn rebuild(view: &View) -> Self {
        let mut cluster = Self::default();
        for node in view.list("nodes", None) {
            cluster.put_node(node);
        }
        for pod in view.list("pods", None) {
            cluster.put_pod(pod);
        }
        cluster
    }

    /// Updates the cache from any earlier content to `view`. It compares one pointer for each object, and decodes only
    /// changed objects.
    pub fn update(&mut self, view: &View) {
        let known = self.nodes.values().filter_map(|node| node.info.as_ref()).map(|info| &info.object);
        let (put, drop) = differences(known, view.list("nodes", None));
        drop.iter().for_each(|node| self.drop_node(&node.key.name));
        put.iter().for_each(|node| self.put_node(node));
        let (put, drop) = differences(self.known.values(), view.list("pods", None));
        drop.iter().for_each(|pod| self.drop_pod(pod));
        put.iter().for_each(|pod| self.put_pod(pod));
    }

    /// Applies one watch event. Events must arrive in order and without gaps.
    pub fn apply_event(&mut self, event: &WatchEvent) {
        match &*event.object.key.resource {
            "nodes" if event.event_type == EventType::Deleted => self.drop_node(&event.object.key.name),
            "nodes" => self.put_node(&event.object),
            "pods" => {
                if let Some(before) = &event.before {
                    self.drop_pod(before);
                }
                if event.event_type != EventType::Deleted {
                    self.put_pod(&event.object);
                }
            }
            _ => {}
        }
    }

    fn put_node(&mut self, object: &Arc<Object>) {
        self.nodes.entry(object.key.name.clone()).or_default().info = Some(NodeInfo::read(object));
    }

    fn drop_node(&mut self, name: &Arc<str>) {
        if let Some(node) = self.nodes.get_mut(name) {
            node.info = None;
        }
        self.remove_if_unused(name);
    }

    fn put_pod(&mut self, pod: &Arc<Object>) {
        self.known.insert(pod.key.clone(), pod.clone());
        if is_pending(pod) {
            self.pending.insert(pod.key.clone());
        }
        if let Some(node) = pod.facet.field("spec.nodeName").filter(|name| !name.is_empty())
            && uses_resources(pod)
        {
            self.add_to_node(&node.into(), pod);
        }
    }

    /// Adds a bound or assumed pod to `node`.
    pub(crate) fn add_to_node(&mut self, node: &Arc<str>, pod: &Arc<Object>) {
        let placed = PlacedPod::read(pod);
        if !placed.anti_affinity.is_empty() {
            self.with_anti_affinity.insert(pod.key.clone(), node.clone());
        }
        let node = self.nodes.entry(node.clone()).or_default();
        for (resource, amount) in requests(pod) {
            *node.used.entry(resource.into()).or_insert(0) += i128::from(amount);
        }
        if let Some(owner) = pod.facet.controller() {
            *node.owners.entry(owner.uid).or_insert(0) += 1;
        }
        node.pods.insert(pod.key.clone(), placed);
    }

    fn drop_pod(&mut self, pod: &Object) {
        self.known.remove(&pod.key);
        self.pending.remove(&pod.key);
        if let Some(name) = pod.facet.field("spec.nodeName") {
            self.remove_from_node(&name.into(), pod);
        }
    }

    pub(crate) fn remove_from_node(&mut self, name: &Arc<str>, pod: &Object) {
        self.with_anti_affinity.remove(&pod.key);
        let Some(node) = self.nodes.get_mut(name) else { return };
        if node.pods.remove(&pod.key).is_none() {
            return;
        }
        for (resource, amount) in requests(pod) {
            if let Some(used) = node.used.get_mut(resource) {
                *used -= i128::from(amount);
                if *used == 0 {
                    node.used.remove(resource);
                }
            }
        }
        if let Some(owner) = pod.facet.controller()
            && let Some(count) = node.owners.get_mut(&owner.uid)
        {
            *count -= 1;
            if *count == 0 {
                node.owners.remove(&owner.uid);
            }
        }
        self.remove_if_unused(name);
    }

    /// Removes the entry of a node that has neither a Node object nor pods.
    fn remove_if_unused(&mut self, name: &Arc<str>) {
        if self.nodes.get(name).is_some_and(|node| node.info.is_none() && node.pods.is_empty()) {
            self.nodes.remove(name);
        }
    }
}

/// Returns the objects to add and to remove to get from `old` to `new`, both sorted by key. A changed object is in both
/// results, so remove first.
fn differences<'a>(
    old: impl Iterator<Item = &'a Arc<Object>>,
    new: impl Iterator<Item = &'a Arc<Object>>,
) -> (Vec<Arc<Object>>, Vec<Arc<Object>>) {
    let (mut old, mut new) = (old.peekable(), new.peekable());
    let (mut put, mut drop) = (Vec::new(), Vec::new());
    loop {
        // Comparing pointers is safe: the cache keeps the old object alive, so its address cannot be reused.
        let (left, right) = match (old.peek(), new.peek()) {
            (None, None) => return (put, drop),
            (Some(_), None) => (true, false),
            (None, Some(_)) => (false, true),
            (Some(a), Some(b)) if Arc::ptr_eq(a, b) => {
                old.next();
                new.next();
                continue;
            }
            (Some(a), Some(b)) => (a.key <= b.key, b.key <= a.key),
        };
        drop.extend(old.next_if(|_| left).cloned());
        put.extend(new.next_if(|_| right).cloned());
    }
}

/// Returns the pod's non-zero requests in thousandths, including one unit of the resource `pods`.
pub(crate) fn requests(pod: &Object) -> impl Iterator<Item = (&str, i64)> {
    let named = pod.facet.amounts.iter().map(|(resource, amount)| (&**resource, *amount));
    named.filter(|(resource, amount)| *resource != "pods" && *amount > 0).chain([("pods", 1_000)])
}

/// A node that passed all filters.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate<'a> {
    pub(crate) node: &'a Node,
    pub(crate) info: &'a NodeInfo,
}

/// Normalizes values so that the highest scores 100.
pub(crate) fn more_is_better(raw: &[i64]) -> Vec<i64> {
    let most = raw.iter().copied().max().unwrap_or(0);
    raw.iter().map(|amount| if most > 0 { amount * SCORE_MAX / most } else { 0 }).collect()
}

/// Normalizes values so that zero scores 100 and the highest scores 0.
pub(crate) fn fewer_is_better(raw: &[i64]) -> Vec<i64> {
    more_is_better(raw).into_iter().map(|score| SCORE_MAX - score).collect()
}
