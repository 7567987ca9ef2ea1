//! The healthy part of a cluster serves while the rest stays broken, and its nodes stay Ready, also
//! when the rest returns. `harness/service.rs` makes the requests.
use crate::evidence::Evidence;
use api::unstructured::items;

pub(crate) fn check(evidence: &Evidence) -> Result<(), String> {
    let service = &evidence.service;
    if let Some(error) = &service.error {
        return Err(error.clone());
    }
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
                ));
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
        assert!(check(&evidence).is_err_and(|found| found.contains("healthy node n1")));
    }
}
