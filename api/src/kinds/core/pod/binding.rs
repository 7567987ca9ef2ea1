//! Binds a stored pod to a node without decoding the pod. The scheduler does this thousands of
//! times a second.
use super::conditions::mark_scheduled;
use crate::admission::approval::APPROVED;
use crate::admission::pod_topology_labels::LABELS;
use model::command::{Change, Condition, Write};
use model::limits::OBJECT_BYTES_MAX;
use model::object::edit::{self, Edit};
use model::object::{Object, raw};
use model::revision::Millis;
use serde_json::{Value, json};
use std::sync::Arc;

const NODE_NAME: &str = "spec.nodeName";

/// Returns the write that sets the pod's node, its missing topology labels and `PodScheduled`, and
/// clears its nominated node, on the condition that the pod has not changed. Returns `None` if the
/// pod would become too large.
#[must_use]
pub fn bind(pod: &Object, node: &Object, now: Millis) -> Option<Write> {
    let mut body = pod.body();
    let facet = Arc::make_mut(&mut body.facet);
    let mut labels = Vec::new();
    for label in LABELS {
        if let (None, Some(value)) = (pod.facet.label(label), node.facet.label(label)) {
            labels.push((label, Edit::Text(value)));
            let others = facet.labels.iter().cloned().collect();
            facet.labels = with_sorted(others, (label.into(), value.into())).into();
        }
    }
    let is_replaced = |path| matches!(path, NODE_NAME | "status.nominatedNodeName");
    let others = pod.facet.fields.iter().filter(|(path, _)| !is_replaced(*path)).collect();
    facet.fields = with_sorted(others, (NODE_NAME, &*node.key.name)).into_iter().collect();
    let conditions =
        |old: &[u8], out: &mut Vec<u8>| push_conditions(old, pod.facet.generation, now, out);
    let metadata = [("labels", Edit::Within(&labels))];
    let spec = [("nodeName", Edit::Text(&node.key.name))];
    let status = [("conditions", Edit::With(&conditions)), ("nominatedNodeName", Edit::Remove)];
    let edits = [
        ("metadata", Edit::Within(&metadata)),
        ("spec", Edit::Within(&spec)),
        ("status", Edit::Within(&status)),
    ];
    body.text =
        edit::apply(&body.text, &edits).filter(|text| text.len() <= OBJECT_BYTES_MAX)?.into();
    Some(Write {
        key: pod.key.clone(),
        condition: Condition::Revision(pod.revision),
        change: Change::Put(body),
    })
}

/// Gives a decoded pod its node, and the labels and annotations of `binding`.
pub fn assign(pod: &mut Value, binding: &Value, node: &str, now: Millis) {
    pod["spec"]["nodeName"] = node.into();
    for field in ["annotations", "labels"] {
        for (key, value) in
            binding["metadata"].get(field).and_then(Value::as_object).into_iter().flatten()
        {
            // The right to bind a pod is not the right to approve its command.
            if key == APPROVED {
                continue;
            }
            // Existing labels are not overwritten.
            if field == "annotations" || pod["metadata"][field][key].is_null() {
                pod["metadata"][field][key] = value.clone();
            }
        }
    }
    if !pod["status"].is_object() {
        pod["status"] = json!({"phase": "Pending"});
    }
    mark_scheduled(pod, now);
}

/// Whether the change from `old` to `new` bound a pod. Only a binding can set the node of an
/// existing pod. It may add labels and annotations, but changes neither phase nor readiness.
#[must_use]
pub fn is_bind(old: &Object, new: &Object) -> bool {
    old.facet.field(NODE_NAME).is_none()
        && new.facet.field(NODE_NAME).is_some()
        && old.facet.field("status.phase") == new.facet.field("status.phase")
}

/// Adds an item to a sorted list.
fn with_sorted<T: Ord>(mut list: Vec<T>, item: T) -> Vec<T> {
    list.insert(list.partition_point(|other| *other < item), item);
    list
}

/// Appends the conditions `old`, changed as by `conditions::mark_scheduled`.
fn push_conditions(old: &[u8], generation: u64, now: Millis, out: &mut Vec<u8>) {
    out.push(b'[');
    for other in
        raw::items(old).filter(|old| raw::get(old, &["type"]) != Some(br#""PodScheduled""#))
    {
        out.extend_from_slice(other);
        out.push(b',');
    }
    out.extend_from_slice(br#"{"lastProbeTime":null,"lastTransitionTime":""#);
    out.extend_from_slice(now.rfc3339().as_bytes());
    out.push(b'"');
    if generation > 0 {
        out.extend_from_slice(br#","observedGeneration":"#);
        out.extend_from_slice(generation.to_string().as_bytes());
    }
    out.extend_from_slice(br#","status":"True","type":"PodScheduled"}]"#);
}
