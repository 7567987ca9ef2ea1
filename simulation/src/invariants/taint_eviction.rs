//! A pod is evicted only for a `NoExecute` taint of its node, and only after its toleration of that
//! taint has run out (upstream: `tainteviction`).
use super::node_capacity::tolerates;
use crate::evidence::Evidence;
use crate::evidence::counterexample::Counterexample;
use crate::evidence::pods::begins_deletion;
use crate::evidence::scheduling::node_of;
use api::unstructured::{elements, items};
use model::watch_event::WatchEvent;
use serde_json::Value;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    evidence.check_changes_by("node_lifecycle", |command, event| {
        let pod = &event.object;
        if &*pod.key.resource != "pods" || !begins_deletion(event) {
            return Ok(());
        }
        let node = command.read.get("nodes", "", node_of(pod));
        let taints = node.map(|node| node.value_at(&["spec", "taints"])).unwrap_or_default();
        if elements(&taints).iter().any(|taint| justifies(evidence, event, taint)) {
            return Ok(());
        }
        Err(format!("{} is evicted, although it still tolerates {taints}", pod.key))
    })
}

fn justifies(evidence: &Evidence, eviction: &WatchEvent, taint: &Value) -> bool {
    if taint["effect"] != "NoExecute" {
        return false;
    }
    let pod = eviction.object.value();
    let mut tolerations = items(&pod, "/spec/tolerations").iter();
    let Some(toleration) = tolerations.find(|toleration| tolerates(toleration, taint)) else {
        return true;
    };
    let Some(seconds) = toleration["tolerationSeconds"].as_i64() else { return false };
    let starts = [&taint["timeAdded"], &pod["metadata"]["creationTimestamp"]];
    seconds <= 0
        || !starts.iter().any(|start| evidence.is_early(eviction, start, seconds.unsigned_abs()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, node, pod};
    use serde_json::json;

    #[test]
    fn an_eviction_must_wait_for_the_end_of_the_toleration() {
        let taint = json!({"key": "k", "effect": "NoExecute", "timeAdded": "1970-01-01T00:00:01Z"});
        for (seconds, is_allowed) in [(Some(1), true), (Some(5), false), (None, false)] {
            let mut pod = pod("p", "n1", 1);
            pod["spec"]["tolerations"] = json!([{"key": "k", "tolerationSeconds": seconds}]);
            let log = LogBuilder::default()
                .put("a", "nodes", node("n1", json!({"taints": [taint]})))
                .put("a", "pods", pod)
                .delete("system:controller:node_lifecycle", "pods", "d", "p");
            assert_eq!(check(&log.build()).is_ok(), is_allowed, "{seconds:?}");
        }
    }
}
