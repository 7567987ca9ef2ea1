//! The healthy part of a cluster serves while the rest stays broken, and its nodes stay Ready, also
//! when the rest returns. `harness/service.rs` makes the requests.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _, earliest};
use api::unstructured::items;

pub(crate) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let errors = evidence.service.error.iter();
    let requests = errors.map(|error| Err(error.value.clone()).at_time(error.time));
    earliest(&evidence.members, requests.chain([check_nodes(evidence)]))
}

/// Checks that the healthy nodes stay Ready.
fn check_nodes(evidence: &Evidence) -> Result<(), Counterexample> {
    let service = &evidence.service;
    for node in evidence.members.reference.events.iter().map(|event| &event.object) {
        let is_healthy =
            &*node.key.resource == "nodes" && service.healthy_nodes.contains(&*node.key.name);
        if !is_healthy || node.revision <= service.from {
            continue;
        }
        for condition in items(&node.value(), "/status/conditions") {
            if condition["type"] == "Ready" && condition["status"] != "True" {
                let name = &node.key.name;
                let revision = node.revision.0;
                return Err(format!(
                    "the healthy node {name} has at revision {revision} {condition}"
                ))
                .at_revision(node.revision);
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::invariants::api_example::{LogBuilder, node};
    use serde_json::json;

    #[test]
    fn a_healthy_node_must_stay_ready() {
        let mut lost = node("n1", json!({}));
        lost["status"]["conditions"] = json!([{"type": "Ready", "status": "Unknown"}]);
        let mut evidence = LogBuilder::default().put("member", "nodes", lost).build();
        assert_eq!(check(&evidence), Ok(()));
        evidence.service.healthy_nodes.insert("n1".into());
        assert!(
            check(&evidence)
                .is_err_and(|found| found.text_at_revision(1).contains("healthy node n1"))
        );
    }
}
