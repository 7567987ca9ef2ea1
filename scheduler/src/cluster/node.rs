//! A node and the pods on it (upstream: `NodeInfo`).
use crate::id::Id;
use crate::pod::PodInfo;
use crate::pod::resources::Resources;
use api::scheduling::{Taint, taints};
use api::typed::core_v1::{self};
use api::typed::{Field, List};
use model::injected_bugs::{Bug, injected};
use model::object::{Object, raw};
use serde::Deserialize;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;

const TAINTS: Field<List<'static, core_v1::Taint<'static>>> = core_v1::Node::FIELD.spec().taints();

/// The fields of a Node object that the scheduler uses.
#[derive(Debug)]
pub(crate) struct NodeInfo {
    /// The hash of the node's name.
    pub(crate) id: Id,
    /// The Node object. Its name and labels are current, but other fields may be older than the
    /// view.
    pub(crate) object: Arc<Object>,
    pub(crate) allocatable: Resources,
    pub(crate) taints: Vec<Taint>,
    pub(crate) unschedulable: bool,
    /// The hashes of each label's key and value.
    pub(crate) labels: Vec<(Id, Id)>,
    /// Sizes in bytes by image name.
    pub(crate) images: BTreeMap<Id, i64>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ContainerImage {
    names: Option<Vec<String>>,
    size_bytes: i64,
}

impl NodeInfo {
    pub(crate) fn read(object: &Arc<Object>) -> Self {
        // An image that does not decode only lowers the node's score.
        let images = raw::items(images(object))
            .filter_map(|image| serde_json::from_slice::<ContainerImage>(image).ok());
        let sizes = |image: ContainerImage| {
            image.names.into_iter().flatten().map(move |name| (Id::of_text(name), image.size_bytes))
        };
        Self {
            id: Id::of_text(&*object.key.name),
            object: object.clone(),
            allocatable: Resources::of(
                object.facet.amounts.iter().map(|(name, amount)| (&**name, *amount)),
            ),
            taints: taints(&json!({"spec": {"taints": TAINTS.decode(object)}})),
            unschedulable: object.facet.field("spec.unschedulable") == Some("true"),
            labels: object
                .facet
                .labels
                .iter()
                .map(|(key, value)| (Id::of_text(&**key), Id::of_text(&**value)))
                .collect(),
            images: images.flat_map(sizes).collect(),
        }
    }

    pub(crate) fn name(&self) -> &str {
        &self.object.key.name
    }

    pub(crate) fn label(&self, key: Id) -> Option<Id> {
        self.labels.iter().find(|(known, _)| *known == key).map(|(_, value)| *value)
    }
}

impl PartialEq for NodeInfo {
    fn eq(&self, other: &Self) -> bool {
        (self.id, &self.allocatable, &self.taints, self.unschedulable, &self.labels, &self.images)
            == (
                other.id,
                &other.allocatable,
                &other.taints,
                other.unschedulable,
                &other.labels,
                &other.images,
            )
    }
}

pub(crate) fn images(node: &Object) -> &[u8] {
    raw::get(&node.bytes, &core_v1::Node::FIELD.status().images()).unwrap_or_default()
}

/// Whether no filter can distinguish two revisions of a Node.
pub(crate) fn filters_equally(old: &Object, new: &Object) -> bool {
    let a = &old.facet;
    let b = &new.facet;
    (&a.amounts, &a.fields) == (&b.amounts, &b.fields)
        && raw::get(&old.bytes, &TAINTS) == raw::get(&new.bytes, &TAINTS)
        && (a.labels == b.labels || injected(Bug::NodeLabelChangeMissed))
}

/// How a pod occupies a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Presence {
    Bound,
    /// An earlier command of the current decision binds the pod. That command can still fail.
    Assumed,
    /// The pod waits for this node. It counts only for pods of the same or a lower priority.
    Nominated,
}

/// Pods by priority and id.
pub(crate) type PodsByPriority = BTreeMap<(i64, Id), Arc<PodInfo>>;

/// One row of the cluster's table: a node's pods, and the sums of their requests.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Node {
    /// The fields of the Node object, or `None` if pods name a node that does not exist.
    pub(crate) info: Option<Arc<NodeInfo>>,
    pub(crate) requested: Resources,
    pub(crate) scored_requests: Resources,
    /// The requests of the bound pods, summed for each priority, in ascending order.
    by_priority: Vec<(i64, Resources)>,
    bound: PodsByPriority,
    assumed: PodsByPriority,
    pub(crate) nominated: PodsByPriority,
}

impl Node {
    /// Adds a pod if `sign` is 1, and removes it if `sign` is -1.
    pub(super) fn change_pod(&mut self, pod: &Arc<PodInfo>, presence: Presence, sign: i64) {
        let pods = match presence {
            Presence::Bound => &mut self.bound,
            Presence::Assumed => &mut self.assumed,
            Presence::Nominated => &mut self.nominated,
        };
        let key = (pod.priority(), pod.id);
        let changed = if sign > 0 {
            pods.insert(key, pod.clone()).is_none()
        } else {
            pods.remove(&key).is_some()
        };
        assert!(changed, "the scheduler added or removed {} twice", pod.object.key);
        if pods.is_empty() {
            // An emptied map keeps its memory until it is cleared.
            pods.clear();
        }

        // A nominated pod counts only for some priorities, so the filters add its requests
        // themselves.
        if presence != Presence::Nominated {
            self.requested.add(&pod.template.requests, sign);
            self.scored_requests.add(&pod.template.scored_requests, sign);
            assert!(
                sign > 0 || !self.requested.has_negative() && !self.scored_requests.has_negative(),
                "a node's requests are negative after the removal of {}",
                pod.object.key
            );
        }

        // Only bound pods can be preempted. These sums show what a preemption could free.
        if presence == Presence::Bound {
            match self.by_priority.binary_search_by_key(&pod.priority(), |(priority, _)| *priority)
            {
                Ok(position) => self.by_priority[position].1.add(&pod.template.requests, sign),
                Err(position) => self
                    .by_priority
                    .insert(position, (pod.priority(), pod.template.requests.clone())),
            }
            self.by_priority.retain(|(_, requests)| *requests != Resources::default());
        }
    }

    /// Returns the summed requests of `bound_below`, without looking at the pods.
    pub(crate) fn requests_below(&self, priority: i64) -> impl Iterator<Item = &Resources> {
        self.by_priority
            .iter()
            .take_while(move |(own, _)| *own < priority)
            .map(|(_, requests)| requests)
    }

    /// Returns the bound and the assumed pods.
    pub(crate) fn pods(&self) -> impl Iterator<Item = (&Arc<PodInfo>, Presence)> {
        let bound = self.bound.values().map(|pod| (pod, Presence::Bound));
        bound.chain(self.assumed.values().map(|pod| (pod, Presence::Assumed)))
    }

    /// Returns the pods that a pod of `priority` may preempt.
    pub(crate) fn bound_below(&self, priority: i64) -> impl Iterator<Item = &Arc<PodInfo>> {
        self.bound.iter().take_while(move |((own, _), _)| *own < priority).map(|(_, pod)| pod)
    }

    /// Returns the nominated pods that a pod of `priority` must leave space for.
    pub(crate) fn nominated_from(&self, priority: i64) -> impl Iterator<Item = &Arc<PodInfo>> {
        self.nominated.range((priority, Id::default())..).map(|(_, pod)| pod)
    }
}

/// A node whose Node object exists.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NodeRef<'a> {
    pub(crate) info: &'a Arc<NodeInfo>,
    pub(crate) state: &'a Node,
}
