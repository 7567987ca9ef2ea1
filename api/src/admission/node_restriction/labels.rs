//! The labels that a node may not set on itself, because they can restrict pods to trusted nodes.
use super::violation::NodeViolation;
use crate::typed::core_v1::Node;
use model::object::reader::ObjectReader;
use serde_json::Value;
use std::collections::BTreeSet;

/// Kubernetes labels that a kubelet may set.
const KUBELET_LABELS: [&str; 11] = [
    "beta.kubernetes.io/arch",
    "beta.kubernetes.io/instance-type",
    "beta.kubernetes.io/os",
    "failure-domain.beta.kubernetes.io/region",
    "failure-domain.beta.kubernetes.io/zone",
    "kubernetes.io/arch",
    "kubernetes.io/hostname",
    "kubernetes.io/os",
    "node.kubernetes.io/instance-type",
    "topology.kubernetes.io/region",
    "topology.kubernetes.io/zone",
];
/// Prefixes under which a kubelet may set any label.
const KUBELET_PREFIXES: [&str; 2] = ["kubelet.kubernetes.io", "node.kubernetes.io"];
const RESTRICTED: &str = "node-restriction.kubernetes.io";

/// The changed labels that a node may not change, separated by commas; empty if there are none.
pub(super) fn forbidden(new: &Value, old: &Value) -> String {
    let keys = |value: &Value| -> Vec<String> {
        value.as_object().into_iter().flatten().map(|(key, _)| key.clone()).collect()
    };
    let all: BTreeSet<String> = keys(new).into_iter().chain(keys(old)).collect();
    let changed = all.into_iter().filter(|key| new.get(key) != old.get(key) && !may_set(key));
    changed.collect::<Vec<_>>().join(", ")
}

/// Checks that the node leaves the annotations of the cloud as they are, because they decide
/// its zone, and whether its machine is deleted.
pub(super) fn check_annotations(node: &str, old: &Value, new: &Value) -> Result<(), NodeViolation> {
    let [old, new] = [old, new].map(|node| Node::new(node).metadata().annotations());
    let mut reserved = old.iter().chain(new.iter()).map(|(name, _)| name);
    let changed = reserved
        .find(|name| name.starts_with(crate::cloud::PREFIX) && old.get(name) != new.get(name));
    let Some(annotation) = changed else { return Ok(()) };
    Err(NodeViolation::ChangesAnnotation { node: node.into(), annotation: annotation.into() })
}

/// Whether an administrator has set `label` to `true` on the Node. A node cannot set these labels.
pub(super) fn is_exempt(cluster: &dyn ObjectReader, node: &str, label: &str) -> bool {
    cluster
        .get(Node::RESOURCE, "", node)
        .is_some_and(|node| node.facet.label(label) == Some("true"))
}

/// Whether a node may set this label on its Node.
#[must_use]
pub fn may_set(label: &str) -> bool {
    let prefix = label.split_once('/').map_or("", |(prefix, _)| prefix);
    let under = |domain: &str| {
        prefix == domain || prefix.strip_suffix(domain).is_some_and(|rest| rest.ends_with('.'))
    };
    if under(RESTRICTED) || label.starts_with(crate::cloud::PREFIX) {
        return false;
    }
    let kubernetes = under("kubernetes.io") || under("k8s.io");
    !kubernetes || KUBELET_LABELS.contains(&label) || KUBELET_PREFIXES.iter().any(|own| under(own))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_node_may_not_set_restricted_labels() {
        for (label, may) in [
            ("kubernetes.io/hostname", true),
            ("node.kubernetes.io/anything", true),
            ("x.kubelet.kubernetes.io/anything", true),
            ("example.com/x", true),
            ("plain", true),
            ("notkubernetes.io/x", true),
            ("node-role.kubernetes.io/control-plane", false),
            ("kubernetes.io/x", false),
            ("cloud.rutter.dev/group", false),
            ("x.k8s.io/y", false),
            ("node-restriction.kubernetes.io/x", false),
            ("a.node-restriction.kubernetes.io/x", false),
        ] {
            assert_eq!(may_set(label), may, "{label}");
        }
        let old =
            json!({"node-restriction.kubernetes.io/a": "1", "kubernetes.io/x": "1", "mine": "1"});
        assert_eq!(forbidden(&old, &old), "");
        let want = "kubernetes.io/x, node-restriction.kubernetes.io/a";
        assert_eq!(forbidden(&json!({"kubernetes.io/x": "2"}), &old), want);
    }
}
