//! The parts of a pod that select other pods or nodes: affinity terms and topology spread
//! constraints.
use crate::id::Id;
use api::scheduling::term_matches;
use api::selector::{LabelSelector, Operator, Requirement};
use api::typed::List;
use api::typed::core_v1::{
    self, NodeSelectorTerm, Pod, PodAffinityTerm, PreferredSchedulingTerm, TopologySpreadConstraint,
};
use api::typed::meta_v1::ObjectMeta;
use model::object::Object;
use model::object::facet::Facet;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) const HOSTNAME: &str = "kubernetes.io/hostname";
/// The terms or constraints that are read from a pod. One more than the limit shows that the pod
/// exceeds it.
pub(super) const RULES_READ_MAX: usize = model::limits::POD_TOPOLOGY_RULES_MAX + 1;

/// The Namespace objects by name.
pub(crate) type Namespaces = BTreeMap<Arc<str>, Arc<Object>>;

/// Selects pods by labels and namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PodSelector {
    pub(crate) id: Id,
    pub(crate) labels: LabelSelector,
    /// The namespaces that the selector names, sorted for a binary search.
    namespaces: Vec<String>,
    pub(crate) namespace_labels: Option<LabelSelector>,
}

impl PodSelector {
    fn new(
        labels: LabelSelector,
        mut namespaces: Vec<String>,
        namespace_labels: Option<LabelSelector>,
    ) -> Arc<Self> {
        namespaces.sort_unstable();
        let id = Id::of_text(format!("{labels:?}{namespaces:?}{namespace_labels:?}"));
        Arc::new(Self { id, labels, namespaces, namespace_labels })
    }

    pub(crate) fn in_namespace(labels: LabelSelector, namespace: &str) -> Arc<Self> {
        Self::new(labels, vec![namespace.into()], None)
    }

    /// Reads the selector of a spread constraint of the pod with this `metadata`.
    pub(super) fn of_constraint(
        constraint: TopologySpreadConstraint<'_>,
        metadata: ObjectMeta<'_>,
    ) -> Arc<Self> {
        let labels = label_selector(constraint.label_selector().json()).and(own_labels(
            constraint.match_label_keys(),
            Operator::In,
            metadata,
        ));
        Self::in_namespace(labels, metadata.namespace())
    }

    /// Reads the selectors of an affinity term of the pod with this `metadata`.
    fn of_term(term: PodAffinityTerm<'_>, metadata: ObjectMeta<'_>) -> Arc<Self> {
        let labels = label_selector(term.label_selector().json())
            .and(own_labels(term.match_label_keys(), Operator::In, metadata))
            .and(own_labels(term.mismatch_label_keys(), Operator::NotIn, metadata));

        let named: Vec<String> = term.namespaces().iter().map(Into::into).collect();
        match term.namespace_selector().present() {
            None if named.is_empty() => Self::in_namespace(labels, metadata.namespace()),
            None => Self::new(labels, named, None),
            Some(selector) => Self::new(labels, named, Some(label_selector(selector.json()))),
        }
    }

    pub(crate) fn only_namespace(&self) -> Option<&str> {
        match (&*self.namespaces, &self.namespace_labels) {
            ([namespace], None) => Some(namespace),
            _ => None,
        }
    }

    pub(crate) fn matches(&self, pod: &Object, namespaces: &Namespaces) -> bool {
        let selected = |selector: &LabelSelector| match namespaces.get(&pod.key.namespace) {
            Some(namespace) => selector.matches(&namespace.facet),
            None => selector.matches(&Facet::default()),
        };
        let named =
            self.namespaces.binary_search_by(|name| (**name).cmp(&pod.key.namespace)).is_ok();
        (named || self.namespace_labels.as_ref().is_some_and(selected))
            && self.labels.matches(&pod.facet)
    }
}

/// Returns a requirement for each of `keys` that is a label in `metadata`, with that label's value.
fn own_labels<'a>(
    keys: List<'a, &'a str>,
    operator: Operator,
    metadata: ObjectMeta<'a>,
) -> impl Iterator<Item = Requirement> {
    keys.into_iter().filter_map(move |key| {
        let values = vec![metadata.labels().get(key)?.into()];
        Some(Requirement { key: key.into(), operator, values })
    })
}

/// Reads a label selector. A malformed one selects nothing.
pub(crate) fn label_selector(selector: &Value) -> LabelSelector {
    LabelSelector::of(selector).unwrap_or(LabelSelector::NOTHING)
}

/// A `topologyKey`. Nodes with the same value of this label form a domain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TopologyKey {
    pub(crate) id: Id,
    pub(crate) is_hostname: bool,
}

impl TopologyKey {
    fn named(key: &str) -> Self {
        Self { id: Id::of_text(key), is_hostname: key == HOSTNAME }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TermKind {
    RequiredAffinity,
    RequiredAntiAffinity,
    /// A preferred term with its weight, which is negative for anti-affinity.
    Preferred(i64),
}

/// One `PodAffinityTerm`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AffinityTerm {
    pub(crate) id: Id,
    pub(crate) kind: TermKind,
    pub(crate) key: TopologyKey,
    pub(crate) selector: Arc<PodSelector>,
}

/// Returns the pod's terms of all kinds.
pub(crate) fn affinity_terms(pod: Pod<'_>) -> Vec<AffinityTerm> {
    let affinity = pod.spec().affinity().pod_affinity();
    let anti_affinity = pod.spec().affinity().pod_anti_affinity();
    let groups = [
        (
            affinity.required_during_scheduling_ignored_during_execution(),
            affinity.preferred_during_scheduling_ignored_during_execution(),
            TermKind::RequiredAffinity,
            1,
        ),
        (
            anti_affinity.required_during_scheduling_ignored_during_execution(),
            anti_affinity.preferred_during_scheduling_ignored_during_execution(),
            TermKind::RequiredAntiAffinity,
            -1,
        ),
    ];
    let terms = groups.into_iter().flat_map(|(required, preferred, kind, sign)| {
        let preferred = preferred.iter().map(move |term| {
            (TermKind::Preferred(sign * clamp_weight(term.weight())), term.pod_affinity_term())
        });
        required.iter().map(move |term| (kind, term)).chain(preferred)
    });

    terms.take(RULES_READ_MAX).map(|(kind, term)| read_term(kind, term, pod.metadata())).collect()
}

/// Reads one term of the pod with this `metadata`. Equal terms of different pods get the same id,
/// and so share a counter.
fn read_term(kind: TermKind, term: PodAffinityTerm<'_>, metadata: ObjectMeta<'_>) -> AffinityTerm {
    let key = TopologyKey::named(term.topology_key());
    let selector = PodSelector::of_term(term, metadata);
    let id = Id::of_text(format!("{:?}", (kind, key.id, selector.id)));
    AffinityTerm { id, kind, key, selector }
}

fn clamp_weight(weight: Option<i64>) -> i64 {
    weight.unwrap_or(0).clamp(0, 100)
}

/// One topology spread constraint, without its selector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SpreadConstraint {
    pub(crate) key: TopologyKey,
    /// Whether the constraint has `DoNotSchedule`. Otherwise it only changes the score.
    pub(crate) required: bool,
    pub(crate) max_skew: i64,
    pub(crate) min_domains: u64,
    pub(crate) honors_affinity: bool,
    pub(crate) honors_taints: bool,
}

impl SpreadConstraint {
    pub(crate) fn read(constraint: TopologySpreadConstraint<'_>) -> Self {
        Self {
            key: TopologyKey::named(constraint.topology_key()),
            required: constraint.when_unsatisfiable() != "ScheduleAnyway",
            max_skew: constraint.max_skew().unwrap_or(1).clamp(1, i32::MAX.into()),
            min_domains: constraint
                .min_domains()
                .and_then(|count| count.try_into().ok())
                .unwrap_or(1),
            honors_affinity: constraint.node_affinity_policy() != "Ignore",
            honors_taints: constraint.node_taints_policy() == "Honor",
        }
    }
}

/// The node affinity of a pod or a profile.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NodeAffinity {
    required: Option<Vec<Value>>,
    preferred: Vec<Value>,
}

impl NodeAffinity {
    pub(crate) fn read(mut affinity: Value) -> Self {
        let required =
            core_v1::NodeAffinity::FIELD.required_during_scheduling_ignored_during_execution();
        let preferred =
            core_v1::NodeAffinity::FIELD.preferred_during_scheduling_ignored_during_execution();
        let take = |items: &mut [Value]| items.iter_mut().map(Value::take).collect::<Vec<_>>();
        let has_required = !required.json(&affinity).is_null();
        Self {
            required: has_required
                .then(|| take(required.node_selector_terms().items_mut(&mut affinity))),
            preferred: take(preferred.items_mut(&mut affinity)),
        }
    }

    pub(crate) fn allows(&self, node: &Object) -> bool {
        let matches = |term| term_matches(term, &node.key.name, &node.facet.labels);
        self.required.as_ref().is_none_or(|terms| terms.iter().any(matches))
    }

    pub(crate) fn has_preferences(&self) -> bool {
        !self.preferred.is_empty()
    }

    /// Sums the weights of the preferred terms that match.
    pub(crate) fn preference(&self, node: &Object) -> i64 {
        self.preferred
            .iter()
            .map(PreferredSchedulingTerm::new)
            .filter(|term| {
                term_matches(term.preference().json(), &node.key.name, &node.facet.labels)
            })
            .map(|term| clamp_weight(term.weight()))
            .sum()
    }

    /// Returns the sorted ids of the only possible nodes, if each required term names nodes, as in
    /// a DaemonSet's pod.
    pub(crate) fn named_nodes(&self) -> Option<Vec<Id>> {
        let mut nodes = Vec::new();
        for term in self.required.as_ref().filter(|terms| !terms.is_empty())? {
            let mut lists = NodeSelectorTerm::new(term)
                .match_fields()
                .iter()
                .filter(|field| field.key() == api::scheduling::NAME && field.operator() == "In")
                .map(|field| field.values());
            let in_all =
                lists.next()?.iter().filter(|name| lists.clone().all(|other| other.contains(name)));
            nodes.extend(in_all.map(Id::of_text));
        }
        nodes.sort_unstable();
        nodes.dedup();
        Some(nodes)
    }
}
