//! Adds the default tolerations, revision labels and node affinity to a DaemonSet's pod template.
use super::labels::HASH;
use crate::framework::pods::PodSummary;
use api::kinds::apps::daemon_set::template_generation;
use api::typed::apps_v1::DaemonSet;
use api::typed::core_v1::{NodeSelectorTerm, Pod, PodTemplateSpec, Toleration};
use api::typed::{Field, FromJson, List, TaintEffect};
use api::unstructured::annotation;
use model::object::Object;
use serde_json::{Value, json};

/// The pod label that holds the generation of the template.
const GENERATION: &str = "pod-template-generation";
/// The terms of the required node affinity, in a pod or a template.
const REQUIRED_TERMS: Field<List<'static, NodeSelectorTerm<'static>>> = Pod::FIELD
    .spec()
    .affinity()
    .node_affinity()
    .required_during_scheduling_ignored_during_execution()
    .node_selector_terms();

/// The taints that all daemon pods tolerate, so that they keep running on unhealthy or cordoned
/// nodes.
const TOLERATED: [(&str, TaintEffect); 6] = [
    ("node.kubernetes.io/not-ready", TaintEffect::NoExecute),
    ("node.kubernetes.io/unreachable", TaintEffect::NoExecute),
    ("node.kubernetes.io/disk-pressure", TaintEffect::NoSchedule),
    ("node.kubernetes.io/memory-pressure", TaintEffect::NoSchedule),
    ("node.kubernetes.io/pid-pressure", TaintEffect::NoSchedule),
    (api::scheduling::UNSCHEDULABLE, TaintEffect::NoSchedule),
];
/// The additional taint that pods with `hostNetwork` tolerate.
const TOLERATED_WITH_HOST_NETWORK: (&str, TaintEffect) =
    ("node.kubernetes.io/network-unavailable", TaintEffect::NoSchedule);

/// Returns the set's pod template with the default tolerations and the revision labels.
pub(super) fn build(set: DaemonSet<'_>, hash: &str) -> Value {
    let mut template = set.spec().template().json().clone();
    add_tolerations(&mut template);
    let counted = annotation(set.json(), template_generation::ANNOTATION).parse().ok();
    let generation: Option<i64> = counted.or_else(|| set.metadata().generation());
    if let Some(generation) = generation {
        PodTemplateSpec::FIELD.metadata().labels().insert(
            &mut template,
            GENERATION,
            generation.to_string(),
        );
    }
    PodTemplateSpec::FIELD.metadata().labels().insert(&mut template, HASH, hash);
    template
}

/// Adds the default tolerations. Each replaces a toleration with the same key, operator, value and
/// effect.
fn add_tolerations(template: &mut Value) {
    let host =
        PodTemplateSpec::new(template).spec().host_network().then_some(TOLERATED_WITH_HOST_NETWORK);
    let mut tolerations = PodTemplateSpec::new(template).spec().tolerations().as_slice().to_vec();
    for (key, effect) in TOLERATED.into_iter().chain(host) {
        let wanted = json!({"key": key, "operator": "Exists", "effect": effect.as_str()});
        match tolerations.iter_mut().find(|existing| is_for(Toleration::new(existing), key, effect))
        {
            Some(existing) => *existing = wanted,
            None => tolerations.push(wanted),
        }
    }
    PodTemplateSpec::FIELD.spec().tolerations().set(template, tolerations);
}

/// Whether the toleration equals the default one for this taint, apart from `tolerationSeconds`.
fn is_for(toleration: Toleration<'_>, key: &str, effect: TaintEffect) -> bool {
    (toleration.key(), toleration.operator(), toleration.value(), toleration.effect())
        == (key, "Exists", "", effect)
}

/// Returns the template pinned to the node `name`. This replaces the required node affinity, which
/// was already checked.
pub(super) fn pin_to_node(template: PodTemplateSpec<'_>, name: &str) -> Value {
    let mut template = template.json().clone();
    let term = json!({
        "matchFields": [{"key": api::scheduling::NAME, "operator": "In", "values": [name]}]
    });
    REQUIRED_TERMS.set(&mut template, vec![term]);
    template
}

/// Returns the node to which a pod is bound or pinned.
pub(super) fn target_node(pod: &PodSummary) -> Option<String> {
    if pod.node.is_empty() { pinned_node(&pod.object) } else { Some(pod.node.clone()) }
}

/// Returns the one node that the pod's node affinity allows.
pub(super) fn pinned_node(pod: &Object) -> Option<String> {
    let terms = REQUIRED_TERMS.decode(pod);
    let by_name = List::<NodeSelectorTerm<'_>>::from_json(&terms)
        .iter()
        .flat_map(NodeSelectorTerm::match_fields)
        .find(|field| field.key() == api::scheduling::NAME && field.operator() == "In")?;
    match by_name.values().as_slice() {
        [name] => name.as_str().map(str::to_owned),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";

    #[test]
    fn daemon_pods_tolerate_node_condition_taints() {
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
            let tolerations = PodTemplateSpec::new(&template).spec().tolerations().as_slice();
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
    fn pinning_replaces_only_the_required_node_affinity() {
        let affinity = json!({
            "podAffinity": {"a": 1},
            "nodeAffinity": {
                "preferred": 1,
                REQUIRED: {
                    "nodeSelectorTerms": [{"matchExpressions": []}, {"matchExpressions": []}]
                },
            },
        });
        let template = json!({"spec": {"affinity": affinity}});
        let bound = pin_to_node(PodTemplateSpec::new(&template), "n1");
        let affinity = &bound["spec"]["affinity"];
        assert_eq!(affinity["podAffinity"]["a"], 1);
        assert_eq!(affinity["nodeAffinity"]["preferred"], 1);
        let terms = json!([{
            "matchFields": [{"key": "metadata.name", "operator": "In", "values": ["n1"]}]
        }]);
        assert_eq!(affinity["nodeAffinity"][REQUIRED]["nodeSelectorTerms"], terms);
    }
}
