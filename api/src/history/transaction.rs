//! Transaction: applies many objects or takes back changes, as one command.
use super::kind::HistoryKind;
use serde_json::{Value, json};

pub(super) const KIND: HistoryKind = HistoryKind {
    kind: "Transaction",
    plural: "transactions",
    verbs: &["create"],
    schema,
    columns: &[],
};

fn schema() -> Value {
    let undo = json!({
        "revision": field("integer", "The command that made this revision."),
        "revisions": {
            "type": "array", "items": {"type": "integer"},
            "description": "The commands that made these revisions.",
        },
        "since": field("string", "A moment. Clients' changes after it, up to through or now."),
        "by": field(
            "string",
            "Only this author's changes of the period. What others have changed since is kept.",
        ),
        "allNamespaces": field(
            "boolean",
            "The changes of the period in all namespaces, and of the objects without one.",
        ),
        "through": field("integer", "Clients' changes from revision up to this one."),
        "operation": field("boolean", "The whole operation of revision, such as a Helm upgrade."),
        "object": field("string", "Only this KIND/NAME. Without revision, its last change."),
        "field": field("string", "Only this field, such as data.MODE."),
    });
    let spec = json!({
        "apply": {
            "type": "array", "description": "Objects for server-side apply.",
            "items": {"type": "object", "x-kubernetes-preserve-unknown-fields": true},
        },
        "fieldManager": field("string", "The manager of the applied fields. Default: kubectl."),
        "lenient": field(
            "boolean",
            "Drop the unknown fields of applied objects with a warning, instead of refusing them.",
        ),
        "undo": {
            "type": "object", "properties": undo,
            "description": "The changes to take back. If it is empty, your last operation.",
        },
    });
    with_spec(
        "Writes many objects as one change, or none of them. Each object is authorized, admitted \
         and charged to quotas like a request of its own. A dry run shows the difference.",
        spec,
    )
}

/// The schema of a kind that answers like a Transaction.
pub(super) fn with_spec(description: &str, mut spec: Value) -> Value {
    spec["expect"] =
        field("string", "The digest of a dry run. Nothing is written if the result would differ.");
    spec["force"] = field("boolean", "Overwrite or delete what is in conflict.");
    let list = |description: &str| {
        let items = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
        json!({"type": "array", "description": description, "items": items})
    };
    let status = json!({
        "summary": field("string", "Where the objects come from."),
        "objects": list("The objects that change, each with its action and its fields."),
        "effects": list("The objects that controllers then create, change or delete."),
        "moreEffects": field("integer", "The number of further such objects."),
        "data": list("The claims and volumes that go, each with the fate of its data."),
        "selection": {
            "type": "object", "x-kubernetes-preserve-unknown-fields": true,
            "description": "Whose changes are taken back, and what else their author did.",
        },
        "partial": field("boolean", "Something cannot be taken back. The remarks name it."),
        "result": field("string", "One sentence about what was written, or why nothing is."),
        "conflicts": list("In a dry run: later changes, each with field, author and time."),
        "remarks": list("What is made anew, lost or different, and warnings."),
        "digest": field("string", "For spec.expect."),
        "undo": {
            "type": "object", "x-kubernetes-preserve-unknown-fields": true,
            "description": "For spec.undo: selects the same changes again.",
        },
        "at": field("integer", "The revision whose objects a Restore brings back."),
        "remaining": field("integer", "The objects that are left for the next part."),
        "revisions": {
            "type": "array", "items": {"type": "integer"},
            "description": "The first and the last revision that were written.",
        },
    });
    json!({"type": "object", "description": description, "properties": {
        "spec": {"type": "object", "description": "What to write.", "properties": spec},
        "status": {"type": "object", "description": "What was written.", "properties": status},
    }})
}

pub(super) fn field(json_type: &str, description: &str) -> Value {
    json!({"type": json_type, "description": description})
}
