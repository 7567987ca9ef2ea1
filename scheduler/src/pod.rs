//! A pod as the scheduler sees it (upstream: `PodInfo`). Each revision of a pod is read once.
//!
//! Pods are compared by hashes, so that equal pods share work:
//! - A *template* has the scheduling fields of the spec, and is decoded once for all its pods.
//! - A *cohort* has one template and equal labels, so a selector tests only one of its pods.
//! - A *lane* has pending pods that also have the same condition, so a decision can skip them
//!   together.
mod excerpt;
pub(crate) mod obstacle;
pub(crate) mod resize;
pub(crate) mod resources;
pub(crate) mod template;
pub(crate) mod terms;

use crate::id::Id;
use api::admission::bind_review::REFUSED;
use api::kinds::core::pod::conditions::POD_SCHEDULED;
use api::kinds::core::pod::references::volume_claims;
use api::kinds::scheduling::pod_group;
use api::typed::core_v1::{PersistentVolumeClaim, Pod, PodCondition, PodSchedulingGate, PodStatus};
use api::typed::{ConditionStatus, PodPhase};
use excerpt::Excerpt;
use model::injected_bugs::{Bug, injected};
use model::object::key::Key;
use model::object::{Object, raw};
use model::revision::Millis;
use std::sync::Arc;
use template::{Template, Templates};

/// The labels in which the pods of one StatefulSet or indexed Job differ.
const INDEX_LABELS: [&str; 3] = [
    "apps.kubernetes.io/pod-index",
    "statefulset.kubernetes.io/pod-name",
    "batch.kubernetes.io/job-completion-index",
];

pub(crate) fn is_index_label(key: &str) -> bool {
    INDEX_LABELS.contains(&key)
}

/// One revision of a pod that occupies a node or waits for one.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct PodInfo {
    /// Identifies the pod's namespace and name.
    pub(crate) id: Id,
    pub(crate) object: Arc<Object>,
    pub(crate) template: Arc<Template>,
    /// A hash that is equal for pods that no selector and no counter can distinguish.
    pub(crate) cohort: Id,
    /// The pod's PersistentVolumeClaims.
    pub(crate) claims: Vec<Key>,
    /// The pod's PodGroup.
    pub(crate) group: Option<Key>,
    /// The node to which the pod is bound, or `None` for a pending pod.
    pub(crate) node: Option<Id>,
    terminating: bool,
    pub(crate) started: Option<Millis>,
    /// The fields that only a pending pod needs. They are empty for a bound pod.
    pub(crate) pending: PendingState,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct PendingState {
    /// Equal for pods of one cohort with the same node affinity and controller. Such pods have the
    /// same class.
    pub(crate) equivalence: Id,
    /// Equal for pods that are equivalent apart from the values of index labels, and have the same
    /// claims, group, nomination and condition.
    pub(crate) lane: Id,
    pub(crate) node_affinity: Box<[u8]>,
    pub(crate) nominated: Option<Id>,
    pub(crate) unschedulable: Option<Box<UnschedulableCondition>>,
    /// The same condition, if it says that admission has refused the last bind.
    pub(crate) refused_bind: Option<Box<UnschedulableCondition>>,
}

/// The condition `PodScheduled` while it is false.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct UnschedulableCondition {
    pub(crate) message: String,
    pub(crate) since: Option<Millis>,
    pub(crate) probed: Millis,
}

impl PodInfo {
    /// Reads the scheduling fields of a pod. Returns `None` for a pod that neither occupies a node
    /// nor waits for one.
    pub(crate) fn read(object: &Arc<Object>, templates: &mut Templates) -> Option<Self> {
        let node = node_name(object).map(Id::of_text);
        let terminating = object.facet.deleting.is_some();
        if is_finished(object)
            || terminating && (node.is_none() || injected(Bug::TerminatingPodsNotCounted))
        {
            return None;
        }
        let excerpt = Excerpt::of(object);
        if node.is_none() && excerpt.gated {
            return None;
        }
        let template = templates.get(&excerpt.template);
        let namespace = &object.key.namespace;
        let mut pod = Self {
            id: pod_id(&object.key),
            object: object.clone(),
            cohort: cohort(&template, object),
            template,
            claims: Vec::new(),
            group: string(excerpt.group)
                .map(|name| Key::new(pod_group::RESOURCE, namespace, &name)),
            node,
            terminating,
            started: time(excerpt.status, &PodStatus::FIELD.start_time()),
            pending: PendingState::default(),
        };
        if excerpt.has_claims {
            let key = |name: &str| Key::new(PersistentVolumeClaim::RESOURCE, namespace, name);
            pod.claims = volume_claims(&object.value()).map(|claim| key(&claim.name)).collect();
        }
        if node.is_none() {
            pod.pending = PendingState::read(&pod, &excerpt);
        }
        Some(pod)
    }

    /// Gives the result of `read` without reading the JSON. `object` must be the result of binding
    /// this pending pod. Returns `None` if the labels that the binding added may change the
    /// template.
    pub(crate) fn after_bind(&self, object: &Arc<Object>) -> Option<Self> {
        let same_labels = self.object.facet.labels == object.facet.labels;
        (same_labels || !self.template.reads_labels).then(|| Self {
            object: object.clone(),
            template: self.template.clone(),
            cohort: if same_labels { self.cohort } else { cohort(&self.template, object) },
            claims: self.claims.clone(),
            group: self.group.clone(),
            node: node_name(object).map(Id::of_text),
            pending: PendingState::default(),
            ..*self
        })
    }

    pub(crate) fn priority(&self) -> i64 {
        self.template.priority
    }

    pub(crate) fn is_terminating(&self) -> bool {
        self.terminating
    }

    /// The node id at which ties are broken. It spreads equal pods, and a replay selects the same
    /// node. It changes with each refused bind, because admission may allow another node.
    pub(crate) fn seed(&self) -> Id {
        let refused_at = self.pending.refused_bind.as_ref().map_or(0, |refusal| refusal.probed.0);
        Id::of_text((self.object.uid.0 ^ u128::from(refused_at)).to_le_bytes())
    }
}

impl PendingState {
    /// Reads a pending pod's nomination and condition, and computes the two hashes by which it
    /// shares work with equal pods: `equivalence` for its class, and `lane` for its place in the
    /// queue.
    fn read(pod: &PodInfo, excerpt: &Excerpt<'_>) -> Self {
        // The controller matters because its selector defines the default spreading.
        let (kind, owner) =
            pod.object.facet.controller().map_or(("", ""), |owner| (&owner.kind, &owner.name));
        let equivalence =
            Id::of([&pod.cohort.bytes(), excerpt.node_affinity, kind.as_bytes(), owner.as_bytes()]);
        let nominated = nominated_node_name(&pod.object);
        let refused_bind =
            condition(excerpt.status, POD_SCHEDULED, ConditionStatus::False, REFUSED);
        let condition =
            condition(excerpt.status, POD_SCHEDULED, ConditionStatus::False, "Unschedulable");

        // If a decision writes nothing for one pod, it skips the rest of the lane. So the lane
        // covers all that decides about a write, including the current condition. The values of
        // index labels are left out, because each pod of a StatefulSet would otherwise have its own
        // lane.
        let labels = pod
            .object
            .facet
            .labels
            .iter()
            .flat_map(|(key, value)| [&**key, if is_index_label(key) { "" } else { value }]);
        let lane = [
            &pod.template.id.bytes()[..],
            &Id::of(labels).bytes(),
            excerpt.node_affinity,
            kind.as_bytes(),
            owner.as_bytes(),
            excerpt.group,
            nominated.unwrap_or("").as_bytes(),
            condition.or(refused_bind).unwrap_or(b""),
        ];

        Self {
            equivalence,
            lane: Id::of(
                lane.into_iter().chain(pod.claims.iter().map(|claim| claim.name.as_bytes())),
            ),
            node_affinity: excerpt.node_affinity.into(),
            nominated: nominated.map(Id::of_text),
            unschedulable: condition.map(UnschedulableCondition::read).map(Box::new),
            refused_bind: refused_bind.map(UnschedulableCondition::read).map(Box::new),
        }
    }
}

impl UnschedulableCondition {
    /// Reads the JSON of the condition.
    fn read(condition: &[u8]) -> Self {
        Self {
            message: field(condition, &PodCondition::FIELD.message()).unwrap_or_default(),
            since: time(condition, &PodCondition::FIELD.last_transition_time()),
            probed: time(condition, &PodCondition::FIELD.last_probe_time()).unwrap_or_default(),
        }
    }
}

fn cohort(template: &Template, pod: &Object) -> Id {
    let labels =
        pod.facet.labels.iter().flat_map(|(key, value)| [key.as_bytes(), value.as_bytes()]);
    Id::of(
        [&template.id.bytes()[..], &[u8::from(pod.facet.deleting.is_some())]]
            .into_iter()
            .chain(labels),
    )
}

pub(crate) fn pod_id(key: &Key) -> Id {
    Id::of([&*key.namespace, &*key.name])
}

pub(crate) fn node_name(pod: &Object) -> Option<&str> {
    pod.facet.field("spec.nodeName").filter(|name| !name.is_empty())
}

pub(crate) fn nominated_node_name(pod: &Object) -> Option<&str> {
    pod.facet.field("status.nominatedNodeName").filter(|name| !name.is_empty())
}

/// A finished pod no longer uses its node's resources.
pub(crate) fn is_finished(pod: &Object) -> bool {
    PodPhase::parse(pod.facet.field("status.phase").unwrap_or_default()).is_terminal()
}

pub(crate) fn scheduling_gates(pod: &Object) -> impl Iterator<Item = String> {
    let gates = raw::get(&pod.bytes, &Pod::FIELD.spec().scheduling_gates()).unwrap_or_default();
    raw::items(gates).map(|gate| field(gate, &PodSchedulingGate::FIELD.name()).unwrap_or_default())
}

/// Finds the condition with these values in the JSON of a pod's status.
pub(crate) fn condition<'a>(
    pod_status: &'a [u8],
    kind: &str,
    status: ConditionStatus,
    reason: &str,
) -> Option<&'a [u8]> {
    raw::items(raw::get(pod_status, &PodStatus::FIELD.conditions())?).find(|condition| {
        let has = |path: &[&str], value: &str| field(condition, path).as_deref() == Some(value);
        has(&PodCondition::FIELD.r#type(), kind)
            && has(&PodCondition::FIELD.status(), status.as_str())
            && has(&PodCondition::FIELD.reason(), reason)
    })
}

fn string(json: &[u8]) -> Option<String> {
    if json.is_empty() { None } else { serde_json::from_slice(json).ok() }
}

fn field(json: &[u8], path: &[&str]) -> Option<String> {
    string(raw::get(json, path)?)
}

fn time(json: &[u8], path: &[&str]) -> Option<Millis> {
    Millis::parse(&field(json, path)?)
}
