//! No pod of a lost node stays ready, or a Service would lead to it (upstream: `MarkPodsNotReady`).
//!
//! Faults can delay the writes for any time, and the node may return meanwhile. So this asks the
//! controller what it decides on each view in which a node is lost and has just changed.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use api::kinds::conditions;
use controllers::framework::controller::Controller;
use model::object::Object;
use store::context::Context;
use store::view::View;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let lifecycle =
        controllers::all().iter().find(|controller| controller.name == "node_lifecycle");
    check_with(evidence, lifecycle.expect("it is built in"))
}

fn check_with(evidence: &Evidence, controller: &Controller) -> Result<(), Counterexample> {
    let reference = &evidence.members.reference;
    let mut views = reference.views.values().peekable();
    for event in reference.events.iter().filter(|event| &*event.object.key.resource == "nodes") {
        while views.next_if(|view| view.revision() < event.revision).is_some() {}
        if let Some(view) = views.peek()
            && let Some(node) = view.get_key(&event.object.key)
            && conditions::find(&node.value(), "Ready")
                .is_some_and(|ready| ready["status"] == "Unknown")
        {
            check_node(view, node, controller).at_revision(event.revision)?;
        }
    }
    Ok(())
}

/// Checks that the decision about a lost node writes each of its ready pods.
fn check_node(view: &View, node: &Object, controller: &Controller) -> Result<(), String> {
    let decision =
        (controller.decide)(Context::of(view), &node.key).map_err(|error| error.to_string())?;
    for pod in view.list_by_field("pods", "spec.nodeName", &node.key.name) {
        let mut writes = decision.commands.iter().flat_map(|command| &command.writes);
        if pod.facet.field("status.phase") == Some("Running")
            && conditions::is_true(&pod.value(), "Ready")
            && !writes.any(|write| write.key == pod.key)
        {
            return Err(format!("{} stays ready on the lost node {}", pod.key, node.key.name));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, node, pod};
    use model::decision::Decision;
    use serde_json::json;

    #[test]
    fn a_pod_that_stays_ready_is_found() {
        let mut ready = pod("p", "n1", 1);
        ready["status"]["phase"] = "Running".into();
        ready["status"]["conditions"] = json!([{"type": "Ready", "status": "True"}]);
        let idle = Controller { decide: |_, _| Ok(Decision::idle()), ..controllers::all()[0] };
        let [healthy, lost] = ["True", "Unknown"].map(|status| {
            let mut node = node("n1", json!({}));
            node["status"]["conditions"] = json!([{"type": "Ready", "status": status}]);
            let log = LogBuilder::default().put("n", "pods", ready.clone()).put("m", "nodes", node);
            check_with(&log.build(), &idle)
        });
        assert_eq!(healthy, Ok(()));
        assert!(lost.is_err_and(|found| found.text_at_revision(2).contains("stays ready")));
    }
}
