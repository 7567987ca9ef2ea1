//! Adds the default tolerations, revision labels and node affinity to a DaemonSet's pod template.
use super::labels::HASH;
use crate::framework::pods::Pod;
use api::kinds::apps::daemon_set::template_generation;
use api::unstructured::{annotation, at, flag, list, number, set, text};
use model::object::Object;
use serde_json::{Value, json};

/// The pod label that holds the generation of the template.
const GENERATION: &str = "pod-template-generation";
const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";

/// The taints that all daemon pods tolerate, so that they keep running on unhealthy or cordoned
/// nodes.
const TOLERATED: [(&str, &str); 6] = [
    ("node.kubernetes.io/not-ready", "NoExecute"),
    ("node.kubernetes.io/unreachable", "NoExecute"),
    ("node.kubernetes.io/disk-pressure", "NoSchedule"),
    ("node.kubernetes.io/memory-pressure", "NoSchedule"),
    ("node.kubernetes.io/pid-pressure", "NoSchedule"),
    (api::scheduling::UNSCHEDULABLE, "NoSchedule"),
];
/// The additional taint that pods with `hostNetwork` tolerate.
const TOLERATED_WITH_HOST_NETWORK: (&str, &str) =
    ("node.kubernetes.io/network-unavailable", "NoSchedule");

/// Returns the set's pod template with the default tolerations and the revision labels.
pub(super) fn build(value: &Value, hash: &str) -> Value {
    let mut template = at(value, "/spec/template").clone();
    add_tolerations(&mut template);
    let counted = annotation(value, template_generation::ANNOTATION).parse().ok();
    let generation: Option<i64> = counted.or_else(|| number(value, "/metadata/generation"));
    if let Some(generation) = generation {
        set(&mut template, &["metadata", "labels", GENERATION], generation.to_string());
    }
    set(&mut template, &["metadata", "labels", HASH], hash);
    template
}

/// Adds the default tolerations. Each replaces a toleration with the same key, operator, value and
/// effect.
fn add_tolerations(template: &mut Value) {
    let host = flag(template, "/spec/hostNetwork").then_some(TOLERATED_WITH_HOST_NETWORK);
    let mut tolerations = list(template, "/spec/tolerations").to_vec();
    for (key, effect) in TOLERATED.into_iter().chain(host) {
        let wanted = json!({"key": key, "operator": "Exists", "effect": effect});
        let same = |one: &&mut Value| {
            ["/key", "/operator", "/value", "/effect"]
                .iter()
                .all(|part| text(one, part) == text(&wanted, part))
        };
        match tolerations.iter_mut().find(same) {
            Some(place) => *place = wanted,
            None => tolerations.push(wanted),
        }
    }
    set(template, &["spec", "tolerations"], tolerations);
}

/// Returns the template pinned to the node `name`. This replaces the required node affinity, which
/// was already checked.
pub(super) fn pin_to_node(template: &Value, name: &str) -> Value {
    let mut template = template.clone();
    let term = json!({
        "matchFields": [{"key": api::scheduling::NAME, "operator": "In", "values": [name]}]
    });
    set(
        &mut template,
        &["spec", "affinity", "nodeAffinity", REQUIRED, "nodeSelectorTerms"],
        vec![term],
    );
    template
}

/// Returns the node to which a pod is bound or pinned.
pub(super) fn target_node(pod: &Pod) -> Option<String> {
    if pod.node.is_empty() { pinned_node(&pod.object) } else { Some(pod.node.clone()) }
}

/// Returns the one node that the pod's node affinity allows.
pub(super) fn pinned_node(pod: &Object) -> Option<String> {
    let required = &pod.value_at(&["spec", "affinity", "nodeAffinity", REQUIRED]);
    let fields =
        list(required, "/nodeSelectorTerms").iter().flat_map(|term| list(term, "/matchFields"));
    let mut named = fields.filter(|field| {
        text(field, "/key") == api::scheduling::NAME && text(field, "/operator") == "In"
    });
    match list(named.next()?, "/values") {
        [name] => name.as_str().map(str::to_owned),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn daemons_bear_the_troubles_of_their_nodes() {
        let own = json!([
            {
                "key": "node.kubernetes.io/not-ready", "operator": "Exists", "effect": "NoExecute",
                "tolerationSeconds": 5,
            },
            {"key": "gpu", "operator": "Exists"},
        ]);
        for (host, want) in [(false, 7), (true, 8)] {
            let mut template = json!({"spec": {"hostNetwork": host, "tolerations": own}});
            add_tolerations(&mut template);
            let tolerations = list(&template, "/spec/tolerations");
            assert_eq!(tolerations.len(), want);
            assert!(
                tolerations[0]["tolerationSeconds"].is_null(),
                "the toleration has no time limit: {}",
                tolerations[0]
            );
            assert_eq!(tolerations[1]["key"], "gpu");
        }
    }

    #[test]
    fn the_named_node_takes_the_place_of_required_terms_only() {
        let affinity = json!({
            "podAffinity": {"a": 1},
            "nodeAffinity": {
                "preferred": 1,
                REQUIRED: {
                    "nodeSelectorTerms": [{"matchExpressions": []}, {"matchExpressions": []}]
                },
            },
        });
        let bound = pin_to_node(&json!({"spec": {"affinity": affinity}}), "n1");
        let affinity = &bound["spec"]["affinity"];
        assert_eq!(affinity["podAffinity"]["a"], 1);
        assert_eq!(affinity["nodeAffinity"]["preferred"], 1);
        let terms = json!([{
            "matchFields": [{"key": "metadata.name", "operator": "In", "values": ["n1"]}]
        }]);
        assert_eq!(affinity["nodeAffinity"][REQUIRED]["nodeSelectorTerms"], terms);
    }
}
