//! The scheduler binds a pod of a gang only if at least `minCount` pods of the gang then have nodes
//! (KEP-4671), and it never binds a pod that has a scheduling gate (KEP-3521).
//!
//! The check counts the pods that had nodes in the decision's view and those that the same command
//! binds.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, Onset};
use crate::evidence::scheduling::{bound_pods, group_of, node_of};
use model::object::Object;

const GROUPS: &str = "podgroups.scheduling.k8s.io";

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    for command in &evidence.commands {
        for pod in bound_pods(command) {
            let violation = |what: &str| Counterexample {
                onset: Onset::Revision(pod.revision),
                text: format!("{} is bound at revision {}, but {what}", pod.key, pod.revision),
            };
            if !pod.value()["spec"]["schedulingGates"][0].is_null() {
                return Err(violation("it has a scheduling gate"));
            }
            let Some(name) = group_of(pod) else { continue };
            let namespace = &pod.key.namespace;
            let group = command
                .read
                .get(GROUPS, namespace, &name)
                .ok_or_else(|| violation("its group is missing"))?;
            let required =
                group.value()["spec"]["schedulingPolicy"]["gang"]["minCount"].as_u64().unwrap_or(1);
            let is_bound_member =
                |pod: &&Object| !node_of(pod).is_empty() && group_of(pod).as_ref() == Some(&name);
            let earlier = command.read.list("pods", Some(namespace)).map(|pod| &**pod);
            let bound = earlier.chain(bound_pods(command)).filter(is_bound_member).count() as u64;
            if bound < required {
                return Err(violation(&format!(
                    "only {bound} of {required} pods of its group have nodes"
                )));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, pod};
    use serde_json::{Value, json};

    fn member(name: &str, node: &str) -> (&'static str, Value) {
        let mut pod = pod(name, node, 1);
        pod["spec"]["schedulingGroup"] = json!({"podGroupName": "g"});
        ("pods", pod)
    }

    #[test]
    fn violations_are_found() {
        let group = json!({
            "apiVersion": "scheduling.k8s.io/v1alpha2", "kind": "PodGroup",
            "metadata": {"namespace": "d", "name": "g"},
            "spec": {"schedulingPolicy": {"gang": {"minCount": 2}}},
        });
        let pending = LogBuilder::default().put_all(
            "a",
            0,
            vec![(GROUPS, group), member("p", ""), member("q", "")],
        );
        let bind = |pods| check(&pending.clone().put_all(scheduler::NAME, 0, pods).build());
        assert_eq!(bind(vec![member("p", "n1"), member("q", "n1")]), Ok(()));
        assert!(
            bind(vec![member("p", "n1")])
                .is_err_and(|found| found.text_at_revision(4).contains("only 1 of 2"))
        );
        let mut gated = member("q", "n1");
        gated.1["spec"]["schedulingGates"] = json!([{"name": "g"}]);
        assert!(
            bind(vec![member("p", "n1"), gated])
                .is_err_and(|found| found.text_at_revision(5).contains("gate"))
        );
    }
}
