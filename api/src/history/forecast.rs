//! Forecast: asks what would happen after a change, without making it.
use crate::history::kind::HistoryKind;
use serde_json::{Value, json};

pub(super) const KIND: HistoryKind =
    HistoryKind { kind: "Forecast", plural: "forecasts", verbs: &["create"], schema, columns: &[] };

fn schema() -> Value {
    let text = |description| json!({"type": "string", "description": description});
    let scale = json!({
        "type": "object", "description": "Sets the replicas of a workload.",
        "required": ["object", "replicas"],
        "properties": {
            "object": text("The workload, such as deployment/web."),
            "replicas": {"type": "integer", "minimum": 0, "maximum": i32::MAX},
        },
    });
    let any = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let spec = json!({
        "type": "object", "description": "The change. Exactly one field is set.",
        "properties": {
            "drain": text("A node to cordon. Its pods are evicted, except those of DaemonSets."),
            "lose": text("A node that stops reporting and does not come back."),
            "scale": scale,
            "delete": text("An object to delete, such as configmap/web."),
            "apply": {"type": "array", "items": any, "description": "Objects to apply."},
        },
    });
    let status = json!({
        "type": "object", "x-kubernetes-preserve-unknown-fields": true,
        "description": "The consequences, as far as the caller may read them. `workloads` has the \
            pods that would start, stop, stay pending or block a drain, and the number of ready \
            ones. `data` has the fate of each affected volume's data. `newProblems` is empty \
            unless a problem would begin, such as a loss of data. `skipped` names the webhooks, \
            policies and servers that were not asked.",
        "properties": {
            "revision": {"type": "integer", "description": "The revision that was copied."},
            "complete": {"type": "boolean", "description": "False if a limit ended the forecast."},
            "sentences": {"type": "array", "items": text("One line of `rutter forecast`.")},
        },
    });
    json!({
        "type": "object", "required": ["spec"], "properties": {"spec": spec, "status": status},
        "description": "Makes a change on a copy of the cluster, in which pods start at once, and \
            returns its consequences. Nothing is stored.",
    })
}
