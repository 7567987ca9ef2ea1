//! Restore: brings back an object, or a namespace with its content, as one command.
use super::kind::HistoryKind;
use super::transaction::{field, with_spec};
use serde_json::{Value, json};

pub(super) const KIND: HistoryKind =
    HistoryKind { kind: "Restore", plural: "restores", verbs: &["create"], schema, columns: &[] };

fn schema() -> Value {
    let spec = json!({
        "object": field("string", "KIND/NAME, such as namespace/shop."),
        "at": field(
            "string",
            "A revision, a time, an age like -15m, or a mark. Existing objects then get their \
             earlier fields too. Default: just before the last deletion.",
        ),
        "intoNewNamespace": field("boolean", "Allow objects of an earlier namespace of this name."),
        "inParts": field("boolean", "Bring back only as many missing objects as one change holds."),
        "reset": {
            "type": "object",
            "description": "In place of object: put all objects back to the moment, and delete the \
                newer ones. Repeat the request until status.remaining is 0.",
            "properties": {
                "began": field("integer", "What was created or edited after this revision stays."),
                "savedClaims": {
                    "type": "array", "items": {"type": "string"},
                    "description": "The claims whose files the client puts back: NAMESPACE/NAME.",
                },
                "removeFinalizers": field("boolean", "Do not wait for operators' finalizers."),
            },
        },
    });
    with_spec(
        "Brings back an object, or a namespace with its content. It is written like a Transaction.",
        spec,
    )
}
