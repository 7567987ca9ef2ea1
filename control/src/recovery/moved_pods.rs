//! Finds the pods that may run twice after a recovery at an earlier moment.
//!
//! A node stops a lost pod before it starts another with that name or claim. But no node waits for
//! another node, so the operator must know where the two are on different ones.
use api::typed::PodPhase;
use api::typed::core_v1::Pod;
use model::object::Object;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use store::view::View;

/// A pod that the recovery starts again, and a later pod with its name or one of its claims.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct MovedPod {
    pub namespace: String,
    pub name: String,
    /// `None` if the scheduler will choose the node.
    pub node: Option<String>,
    pub later_name: String,
    pub later_node: String,
}

/// What two pods of a namespace should not have at the same time.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Exclusive {
    Name(String),
    Claim(String),
}

/// Pairs each pod that returns with the later pods on other nodes that have its name or one of its
/// claims. `view` is the recovered state, and `newest` that at the end of the log.
pub(super) fn find(view: &View, newest: &View) -> Vec<MovedPod> {
    let mut later_pods = BTreeMap::new();
    for pod in only_in(newest, view) {
        let Some(node) = node_of(pod) else { continue };
        for exclusive in exclusives(pod) {
            // Thousands of pods may share a claim. One for each node is enough to name that node.
            let by_node: &mut BTreeMap<_, _> =
                later_pods.entry((&pod.key.namespace, exclusive)).or_default();
            by_node.insert(node, &pod.key.name);
        }
    }

    let mut moved = BTreeSet::new();
    for pod in only_in(view, newest).filter(|pod| pod.facet.deleting.is_none()) {
        for exclusive in exclusives(pod) {
            let Some(by_node) = later_pods.get_mut(&(&pod.key.namespace, exclusive)) else {
                continue;
            };
            let elsewhere = by_node.extract_if(.., |node, _| Some(*node) != node_of(pod));
            moved.extend(elsewhere.map(|(later_node, later_name)| MovedPod {
                namespace: pod.key.namespace.to_string(),
                name: pod.key.name.to_string(),
                node: node_of(pod).map(str::to_owned),
                later_name: later_name.to_string(),
                later_node: later_node.to_owned(),
            }));
        }
    }
    moved.into_iter().collect()
}

/// The unfinished pods of `view` that `other` does not have unfinished on the same node.
fn only_in<'a>(view: &'a View, other: &'a View) -> impl Iterator<Item = &'a Object> {
    let pods = view.list(Pod::RESOURCE, None).map(|pod| &**pod);
    pods.filter(|pod| !has_ended(pod)).filter(|pod| {
        let same = other.get_key(&pod.key).filter(|same| same.uid == pod.uid);
        same.is_none_or(|same| has_ended(same) || node_of(same) != node_of(pod))
    })
}

fn has_ended(pod: &Object) -> bool {
    pod.facet.field("status.phase").is_some_and(|phase| PodPhase::parse(phase).is_terminal())
}

fn node_of(pod: &Object) -> Option<&str> {
    pod.facet.field("spec.nodeName").filter(|name| !name.is_empty())
}

/// The claim of an ephemeral volume is named after its pod, so the pod's name stands for it.
fn exclusives(pod: &Object) -> Vec<Exclusive> {
    let mut found = vec![Exclusive::Name(pod.key.name.to_string())];
    let value = pod.value();
    for volume in Pod::new(&value).spec().volumes().iter() {
        let claim = volume.persistent_volume_claim().claim_name();
        if !claim.is_empty() {
            found.push(Exclusive::Claim(claim.to_owned()));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::command::{Change, Condition, Write};
    use model::object::key::Key;
    use model::revision::Millis;
    use serde_json::json;
    use store::testing::ViewBuilder;

    fn creation([name, node, claim]: [&str; 3]) -> Write {
        let volume = json!({"name": "v", "persistentVolumeClaim": {"claimName": claim}});
        let pod = json!({
            "apiVersion": "v1", "kind": "Pod", "metadata": {"namespace": "d", "name": name},
            "spec": {"nodeName": node, "volumes": [volume]},
        });
        let change = Change::Put(api::kinds::body(Pod::RESOURCE, &pod).expect("a body"));
        Write { key: Key::new(Pod::RESOURCE, "d", name), condition: Condition::Absent, change }
    }

    #[test]
    fn a_later_pod_is_named_if_it_has_the_name_or_the_claim_on_another_node() {
        for (later, expected) in [
            (["db", "n2", "data"], 1),
            (["db", "n2", "other"], 1),
            (["other", "n2", "data"], 1),
            (["other", "n2", "other"], 0),
            (["db", "n1", "data"], 0),
            (["db", "", "data"], 0),
        ] {
            let mut builder = ViewBuilder::default();
            let first = creation(["db", "n1", "data"]);
            builder.apply(Millis(1), vec![first.clone()]);
            let recovered = builder.view();
            let deletion = Write { condition: Condition::Exists, change: Change::Delete, ..first };
            builder.apply(Millis(2), vec![deletion]);
            builder.apply(Millis(3), vec![creation(later)]);
            assert_eq!(find(&recovered, &builder.view()).len(), expected, "{later:?}");
        }
    }
}
