//! A pending pod's scheduling constraints, decoded once for each decision: ports, affinity terms and topology spread.
use api::object::Object;
use api::scheduling::{HostPort, host_ports};
use api::selector::LabelSelector;
use serde_json::{Value, json};
use std::sync::Arc;
use store::view::View;

#[derive(Clone, Debug)]
pub(crate) struct PodInfo {
    pub(crate) object: Arc<Object>,
    pub(crate) value: Value,
    pub(crate) priority: i64,
    pub(crate) ports: Vec<HostPort>,
    pub(crate) spread: Vec<SpreadConstraint>,
    pub(crate) affinity: Vec<AffinityTerm>,
    pub(crate) anti_affinity: Vec<AffinityTerm>,
    pub(crate) preferred: Vec<(i64, AffinityTerm)>,
}

/// One `topologySpreadConstraints` entry.
#[derive(Clone, Debug)]
pub(crate) struct SpreadConstraint {
    pub(crate) term: AffinityTerm,
    pub(crate) max_skew: i64,
    /// `DoNotSchedule`; otherwise it only counts in the score.
    pub(crate) hard: bool,
    pub(crate) domains: i64,
    /// The selector matches the pod itself.
    pub(crate) own: bool,
}

impl PodInfo {
    pub(crate) fn read(object: &Arc<Object>) -> Self {
        let value = object.value();
        let namespace = &object.key.namespace;
        Self {
            object: object.clone(),
            priority: value["spec"]["priority"].as_i64().unwrap_or(0),
            ports: host_ports(&value),
            spread: list(&value["spec"], "topologySpreadConstraints")
                .iter()
                .map(|entry| spread(entry, object))
                .collect(),
            affinity: affinity(&value, namespace),
            anti_affinity: anti_affinity(&value, namespace),
            preferred: preferred(&value, namespace),
            value,
        }
    }

    pub(crate) fn spec(&self) -> &Value {
        &self.value["spec"]
    }

    /// Returns a key that is equal for pods with the same node selector, node affinity and tolerations.
    pub(crate) fn node_filter_key(&self) -> String {
        let spec = self.spec();
        format!("{}{}{}", spec["nodeSelector"], spec["affinity"]["nodeAffinity"], spec["tolerations"])
    }

    /// Returns a key that is equal for pods that pass the filters on the same nodes.
    pub(crate) fn equivalence_key(&self) -> String {
        let facet = &self.object.facet;
        let spec = self.spec();
        format!(
            "{}{}{:?}{:?}{:?}{}{}",
            self.node_filter_key(),
            self.object.key.namespace,
            facet.labels,
            facet.amounts,
            self.ports,
            spec["affinity"],
            spec["topologySpreadConstraints"]
        )
    }
}

fn spread(entry: &Value, pod: &Object) -> SpreadConstraint {
    let mut selector = entry.get("labelSelector").cloned().unwrap_or(Value::Null);
    if selector.is_object() {
        let mut expressions = list(&selector, "matchExpressions").to_vec();
        for key in list(entry, "matchLabelKeys").iter().filter_map(Value::as_str) {
            if let Some(label) = pod.facet.label(key) {
                expressions.push(json!({"key": key, "operator": "In", "values": [label]}));
            }
        }
        selector["matchExpressions"] = expressions.into();
    }
    let own = LabelSelector::of(&selector).is_ok_and(|selector| selector.matches(&pod.facet));
    SpreadConstraint {
        term: AffinityTerm::of_selector(text(entry, "topologyKey"), &selector, &pod.key.namespace),
        max_skew: entry["maxSkew"].as_i64().unwrap_or(1),
        hard: text(entry, "whenUnsatisfiable") != "ScheduleAnyway",
        domains: entry["minDomains"].as_i64().unwrap_or(1),
        own,
    }
}

/// One `PodAffinityTerm`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AffinityTerm {
    pub(crate) topology: String,
    selector: LabelSelector,
    namespaces: Vec<String>,
    /// `None` if the term names no `namespaceSelector`.
    namespace_selector: Option<LabelSelector>,
}

impl AffinityTerm {
    /// Parses a term of a pod in `namespace`, which is the default if the term selects no namespaces.
    fn read(term: &Value, namespace: &str) -> Self {
        let named: Vec<String> =
            list(term, "namespaces").iter().filter_map(|name| name.as_str().map(str::to_owned)).collect();
        let namespace_selector = term.get("namespaceSelector").filter(|selector| !selector.is_null()).map(read_labels);
        let own = named.is_empty() && namespace_selector.is_none();
        Self {
            topology: text(term, "topologyKey").into(),
            selector: read_labels(&term["labelSelector"]),
            namespaces: if own { vec![namespace.into()] } else { named },
            namespace_selector,
        }
    }

    /// The term of a spread constraint: pods of the same namespace.
    pub(crate) fn of_selector(topology: &str, selector: &Value, namespace: &str) -> Self {
        let selector = read_labels(selector);
        Self { topology: topology.into(), selector, namespaces: vec![namespace.into()], namespace_selector: None }
    }

    pub(crate) fn matches(&self, view: &View, pod: &Object) -> bool {
        if !self.selector.matches(&pod.facet) {
            return false;
        }
        let namespace = &*pod.key.namespace;
        let selected = |selector: &LabelSelector| {
            view.get("namespaces", "", namespace).is_some_and(|object| selector.matches(&object.facet))
        };
        self.namespaces.iter().any(|name| name == namespace) || self.namespace_selector.as_ref().is_some_and(selected)
    }

    /// Equal for terms that match the same pods, whatever their topology.
    pub(crate) fn signature(&self) -> String {
        format!("{:?}{:?}{:?}", self.selector, self.namespaces, self.namespace_selector)
    }
}

/// A selector; a malformed one selects nothing.
fn read_labels(selector: &Value) -> LabelSelector {
    LabelSelector::of(selector).unwrap_or(LabelSelector { requirements: Vec::new(), nothing: true })
}

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

fn affinity(pod: &Value, namespace: &str) -> Vec<AffinityTerm> {
    list(&pod["spec"]["affinity"]["podAffinity"], REQUIRED)
        .iter()
        .map(|term| AffinityTerm::read(term, namespace))
        .collect()
}

pub(crate) fn anti_affinity(pod: &Value, namespace: &str) -> Vec<AffinityTerm> {
    list(&pod["spec"]["affinity"]["podAntiAffinity"], REQUIRED)
        .iter()
        .map(|term| AffinityTerm::read(term, namespace))
        .collect()
}

/// Returns the preferred terms with their weights, which are negative for anti-affinity.
fn preferred(pod: &Value, namespace: &str) -> Vec<(i64, AffinityTerm)> {
    let weighted = |kind: &str, sign: i64| -> Vec<(i64, AffinityTerm)> {
        let terms = list(&pod["spec"]["affinity"][kind], PREFERRED).iter();
        let weight = |term: &Value| term.get("weight").and_then(Value::as_i64).unwrap_or(0).clamp(0, 100);
        terms.map(|term| (sign * weight(term), AffinityTerm::read(&term["podAffinityTerm"], namespace))).collect()
    };
    [weighted("podAffinity", 1), weighted("podAntiAffinity", -1)].concat()
}

pub(crate) fn text<'a>(value: &'a Value, member: &str) -> &'a str {
    value.get(member).and_then(Value::as_str).unwrap_or("")
}

pub(crate) fn list<'a>(value: &'a Value, member: &str) -> &'a [Value] {
    value.get(member).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

/// Searches the object's JSON text. This rules out a rare field without decoding.
pub(crate) fn mentions(object: &Object, needle: &str) -> bool {
    std::str::from_utf8(&object.bytes).is_ok_and(|text| text.contains(needle))
}
