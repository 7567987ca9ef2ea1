//! The scheduler binds a pod of the workload `placements` only where its constraints allow. Each
//! bind is judged by its decision's view, together with the binds that have followed that view.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use crate::evidence::placement::Placement;
use crate::evidence::scheduling::{bound_pods, node_of};
use crate::workloads::placements::NAMESPACE;
use model::object::Object;
use store::view::View;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let mut earlier = Vec::new();
    for command in &evidence.commands {
        for pod in bound_pods(command).filter(|pod| &*pod.key.namespace == NAMESPACE) {
            check_bind(&command.read, &earlier, pod).at_revision(pod.revision)?;
            earlier.push(pod);
        }
    }
    Ok(())
}

fn check_bind(view: &View, earlier: &[&Object], pod: &Object) -> Result<(), String> {
    let mut placement = Placement::of(view, NAMESPACE);
    placement.bound.extend(earlier.iter().filter(|other| other.revision > view.revision()));
    for other in view.list("pods", Some(NAMESPACE)).filter(|other| node_of(other).is_empty()) {
        if other.uid != pod.uid && earlier.iter().all(|bound| bound.uid != other.uid) {
            placement.uncertain.push(other);
        }
    }

    // `node_capacity` reports a node that does not exist.
    let name = node_of(pod);
    match view.get("nodes", "", name).and_then(|node| placement.obstacle(pod, node)) {
        Some(obstacle) => Err(format!("{} is bound to {name} in spite of {obstacle}", pod.key)),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, named, node};
    use serde_json::json;

    #[test]
    fn each_constraint_allows_only_one_of_two_nodes() {
        let mut log = LogBuilder::default();
        for name in ["n1", "n2"] {
            let mut node = node(name, json!({}));
            node["metadata"]["labels"] = json!({"host": name});
            log = log.put("a", "nodes", node);
        }
        log = log.put("a", "pods", named(NAMESPACE, "old", json!({"spec": {"nodeName": "n1"}})));

        let terms = json!([{"topologyKey": "host", "labelSelector": {}, "maxSkew": 1}]);
        let required = json!({"requiredDuringSchedulingIgnoredDuringExecution": terms});
        for (spec, allowed) in [
            (json!({"nodeSelector": {"host": "n1"}}), "n1"),
            (json!({"affinity": {"podAffinity": required}}), "n1"),
            (json!({"affinity": {"podAntiAffinity": required}}), "n2"),
            (json!({"topologySpreadConstraints": terms}), "n2"),
        ] {
            for name in ["n1", "n2"] {
                let mut pod = named(NAMESPACE, "new", json!({"spec": spec}));
                let log = log.clone().put("a", "pods", pod.clone());
                pod["spec"]["nodeName"] = name.into();
                let result = check(&log.put(scheduler::NAME, "pods", pod).build());
                assert_eq!(result.is_ok(), name == allowed, "{spec} on {name}");
            }
        }
    }
}
