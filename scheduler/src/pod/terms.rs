//! The parts of a pod that select other pods or nodes: affinity terms and topology spread
//! constraints.
use crate::id::Id;
use api::scheduling::term_matches;
use api::selector::{LabelSelector, Operator, Requirement};
use api::unstructured::{list, text};
use model::object::Object;
use model::object::facet::Facet;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";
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
    namespaces: Vec<String>,
    pub(crate) namespace_labels: Option<LabelSelector>,
}

impl PodSelector {
    fn new(
        labels: LabelSelector,
        namespaces: Vec<String>,
        namespace_labels: Option<LabelSelector>,
    ) -> Arc<Self> {
        let id = Id::of_text(format!("{labels:?}{namespaces:?}{namespace_labels:?}"));
        Arc::new(Self { id, labels, namespaces, namespace_labels })
    }

    pub(crate) fn in_namespace(labels: LabelSelector, namespace: &str) -> Arc<Self> {
        Self::new(labels, vec![namespace.into()], None)
    }

    /// Reads the selectors of an affinity term or a spread constraint of the pod with this
    /// `metadata`.
    pub(crate) fn read(term: &Value, metadata: &Value) -> Arc<Self> {
        let mut labels = label_selector(&term["labelSelector"]);
        for (field, operator) in
            [("/matchLabelKeys", Operator::In), ("/mismatchLabelKeys", Operator::NotIn)]
        {
            for key in list(term, field).iter().filter_map(Value::as_str) {
                if let Some(value) = metadata["labels"][key].as_str() {
                    labels.requirements.push(Requirement {
                        key: key.into(),
                        operator,
                        values: vec![value.into()],
                    });
                }
            }
        }
        let named: Vec<String> =
            list(term, "/namespaces").iter().filter_map(Value::as_str).map(Into::into).collect();
        match &term["namespaceSelector"] {
            Value::Null if named.is_empty() => {
                Self::in_namespace(labels, text(metadata, "/namespace"))
            }
            Value::Null => Self::new(labels, named, None),
            selector => Self::new(labels, named, Some(label_selector(selector))),
        }
    }

    pub(crate) fn matches(&self, pod: &Object, namespaces: &Namespaces) -> bool {
        let selected = |selector: &LabelSelector| match namespaces.get(&pod.key.namespace) {
            Some(namespace) => selector.matches(&namespace.facet),
            None => selector.matches(&Facet::default()),
        };
        let named = self.namespaces.iter().any(|name| **name == *pod.key.namespace);
        (named || self.namespace_labels.as_ref().is_some_and(selected))
            && self.labels.matches(&pod.facet)
    }
}

/// Reads a label selector. A malformed one selects nothing.
pub(crate) fn label_selector(selector: &Value) -> LabelSelector {
    LabelSelector::of(selector).unwrap_or(LabelSelector { requirements: Vec::new(), nothing: true })
}

/// A `topologyKey`. Nodes with the same value of this label form a domain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TopologyKey {
    pub(crate) id: Id,
    pub(crate) is_hostname: bool,
}

impl TopologyKey {
    fn read(term: &Value) -> Self {
        let key = text(term, "/topologyKey");
        Self { id: Id::of_text(key), is_hostname: key == HOSTNAME }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TermKind {
    RequiredAffinity,
    RequiredAntiAffinity,
    /// The weight is negative for anti-affinity.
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
pub(crate) fn affinity_terms(pod: &Value) -> Vec<AffinityTerm> {
    let read = |kind: TermKind, term: &Value| {
        let (key, selector) = (TopologyKey::read(term), PodSelector::read(term, &pod["metadata"]));
        AffinityTerm {
            id: Id::of_text(format!("{:?}", (kind, key.id, selector.id))),
            kind,
            key,
            selector,
        }
    };
    let mut terms = Vec::new();
    for (field, required, sign) in [
        ("podAffinity", TermKind::RequiredAffinity, 1),
        ("podAntiAffinity", TermKind::RequiredAntiAffinity, -1),
    ] {
        let affinity = &pod["spec"]["affinity"][field];
        terms.extend(
            list(&affinity[REQUIRED], "")
                .iter()
                .take(RULES_READ_MAX - terms.len())
                .map(|term| read(required, term)),
        );
        let preferred = list(&affinity[PREFERRED], "").iter().take(RULES_READ_MAX - terms.len());
        terms.extend(
            preferred.map(|term| {
                read(TermKind::Preferred(sign * weight(term)), &term["podAffinityTerm"])
            }),
        );
    }
    terms
}

fn weight(term: &Value) -> i64 {
    term["weight"].as_i64().unwrap_or(0).clamp(0, 100)
}

/// One topology spread constraint, without its selector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SpreadConstraint {
    pub(crate) key: TopologyKey,
    /// `DoNotSchedule`; otherwise the constraint only changes the score.
    pub(crate) required: bool,
    pub(crate) max_skew: i64,
    pub(crate) min_domains: u64,
    pub(crate) honors_affinity: bool,
    pub(crate) honors_taints: bool,
}

impl SpreadConstraint {
    pub(crate) fn read(constraint: &Value) -> Self {
        Self {
            key: TopologyKey::read(constraint),
            required: constraint["whenUnsatisfiable"] != "ScheduleAnyway",
            max_skew: constraint["maxSkew"].as_i64().unwrap_or(1).clamp(1, i32::MAX.into()),
            min_domains: constraint["minDomains"].as_u64().unwrap_or(1),
            honors_affinity: constraint["nodeAffinityPolicy"] != "Ignore",
            honors_taints: constraint["nodeTaintsPolicy"] == "Honor",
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
        let take = |list: Option<&mut Value>| {
            list.and_then(Value::as_array_mut).map(std::mem::take).unwrap_or_default()
        };
        let required = affinity.get_mut(REQUIRED).filter(|required| !required.is_null());
        let required = required.map(|required| take(required.get_mut("nodeSelectorTerms")));
        Self { required, preferred: take(affinity.get_mut(PREFERRED)) }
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
        let matches =
            |term: &&Value| term_matches(&term["preference"], &node.key.name, &node.facet.labels);
        self.preferred.iter().filter(matches).map(weight).sum()
    }

    /// Returns the sorted ids of the only possible nodes, if each required term names nodes, as in
    /// a DaemonSet's pod.
    pub(crate) fn named_nodes(&self) -> Option<Vec<Id>> {
        let mut nodes = Vec::new();
        for term in self.required.as_ref().filter(|terms| !terms.is_empty())? {
            let names =
                |field: &&Value| field["key"] == api::scheduling::NAME && field["operator"] == "In";
            let mut lists = list(&term["matchFields"], "")
                .iter()
                .filter(names)
                .map(|field| list(&field["values"], ""));
            let in_all =
                lists.next()?.iter().filter(|name| lists.clone().all(|other| other.contains(name)));
            nodes.extend(in_all.filter_map(Value::as_str).map(Id::of_text));
        }
        nodes.sort_unstable();
        nodes.dedup();
        Some(nodes)
    }
}
