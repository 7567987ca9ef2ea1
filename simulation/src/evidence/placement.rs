//! Decides where a pod may run, without any code of the scheduler (upstream: NodeAffinity,
//! InterPodAffinity, PodTopologySpread). It knows only the fields that the workloads use.
use super::pods::has_ended;
use super::scheduling::node_of;
use api::unstructured::{items, text};
use model::object::Object;
use serde_json::Value;
use store::view::View;

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";

/// The nodes, and the pods of one namespace.
pub(crate) struct Placement<'a> {
    view: &'a View,
    /// The bound pods that have not ended.
    pub(crate) bound: Vec<&'a Object>,
    /// Pods that the scheduler may have counted on any node, although their binds then failed.
    pub(crate) uncertain: Vec<&'a Object>,
}

impl<'a> Placement<'a> {
    pub(crate) fn of(view: &'a View, namespace: &'a str) -> Self {
        let pods = view.list("pods", Some(namespace)).map(|pod| &**pod);
        let bound = pods.filter(|pod| !node_of(pod).is_empty() && !has_ended(pod)).collect();
        Self { view, bound, uncertain: Vec::new() }
    }

    /// Whether any node meets the pod's constraints. Taints and resources are not considered.
    pub(crate) fn has_node_for(&self, pod: &Object) -> bool {
        self.view.list("nodes", None).any(|node| self.obstacle(pod, node).is_none())
    }

    /// Names a constraint that keeps the pod from the node.
    pub(crate) fn obstacle(&self, pod: &Object, node: &Object) -> Option<&'static str> {
        let spec = pod.value_at(&["spec"]);
        if !selects_node(&spec, node) {
            return Some("its node selector or node affinity");
        }
        if !terms(pod, "podAffinity").iter().all(|term| self.meets_affinity(term, pod, node)) {
            return Some("its pod affinity");
        }

        for other in &self.bound {
            let repels = |owner: &Object, target: &Object| {
                let terms = terms(owner, "podAntiAffinity");
                terms
                    .iter()
                    .any(|term| selects_pod(term, target) && self.is_near(term, other, node))
            };
            if repels(pod, other) || repels(other, pod) {
                return Some("an anti-affinity");
            }
        }
        let mut constraints = items(&spec, "/topologySpreadConstraints").iter();
        let is_spread = constraints.all(|term| self.meets_spread(term, pod, node));
        (!is_spread).then_some("its spread constraint")
    }

    fn meets_affinity(&self, term: &Value, pod: &Object, node: &Object) -> bool {
        let Some(wanted) = domain(term, node) else { return false };
        let selected = self.bound.iter().filter(|other| selects_pod(term, other));
        let domains: Vec<&str> = selected.filter_map(|pod| domain(term, self.node(pod)?)).collect();
        // The first of several pods that require each other may go anywhere.
        domains.contains(&wanted) || (domains.is_empty() && selects_pod(term, pod))
    }

    fn meets_spread(&self, term: &Value, pod: &Object, node: &Object) -> bool {
        let Some(wanted) = domain(term, node) else { return false };
        let spec = pod.value_at(&["spec"]);
        let counts = |other: &&&Object| other.facet.deleting.is_none() && selects_pod(term, other);
        // Only the nodes that the pod selects have a part in the spread.
        let count_in = |name: &str| {
            let nodes = self.bound.iter().filter(counts).filter_map(|other| self.node(other));
            nodes
                .filter(|node| selects_node(&spec, node) && domain(term, node) == Some(name))
                .count()
        };

        let nodes = self.view.list("nodes", None).filter(|node| selects_node(&spec, node));
        let least = nodes.filter_map(|node| domain(term, node)).map(count_in).min().unwrap_or(0);
        let least = least + self.uncertain.iter().filter(counts).count();
        let here = count_in(wanted) + usize::from(selects_pod(term, pod));
        Some(here.saturating_sub(least) as u64) <= term["maxSkew"].as_u64()
    }

    /// Whether a bound pod is in the same domain as the node.
    fn is_near(&self, term: &Value, pod: &Object, node: &Object) -> bool {
        let found = self.node(pod).and_then(|node| domain(term, node));
        found.is_some() && found == domain(term, node)
    }

    fn node(&self, pod: &Object) -> Option<&Object> {
        self.view.get("nodes", "", node_of(pod)).map(|node| &**node)
    }
}

/// Whether the node has the labels that a pod's spec requires.
pub(crate) fn selects_node(spec: &Value, node: &Object) -> bool {
    let terms = items(&spec["affinity"]["nodeAffinity"][REQUIRED], "/nodeSelectorTerms");
    let matches = |term| items(term, "/matchExpressions").iter().all(|rule| holds(rule, node));
    has_labels(node, &spec["nodeSelector"]) && (terms.is_empty() || terms.iter().any(matches))
}

/// Whether the object has all labels of this map.
pub(crate) fn has_labels(object: &Object, labels: &Value) -> bool {
    let mut labels = labels.as_object().into_iter().flatten();
    labels.all(|(key, value)| object.facet.label(key) == value.as_str())
}

fn holds(rule: &Value, node: &Object) -> bool {
    let label = node.facet.label(text(rule, "/key"));
    let is_listed = items(rule, "/values").iter().any(|value| value.as_str() == label);
    match text(rule, "/operator") {
        "In" => is_listed,
        "NotIn" => !is_listed,
        "Exists" => label.is_some(),
        "DoesNotExist" => label.is_none(),
        other => unreachable!("no workload uses the operator {other}"),
    }
}

/// Returns the required terms of the pod's `podAffinity` or `podAntiAffinity`.
fn terms(pod: &Object, kind: &str) -> Vec<Value> {
    api::unstructured::elements(&pod.value_at(&["spec", "affinity"])[kind][REQUIRED]).to_vec()
}

fn selects_pod(term: &Value, pod: &Object) -> bool {
    has_labels(pod, &term["labelSelector"]["matchLabels"])
}

fn domain<'a>(term: &Value, node: &'a Object) -> Option<&'a str> {
    node.facet.label(text(term, "/topologyKey"))
}
