//! Explanation: why an object is in its state, and how to repair it.
use crate::history::kind::HistoryKind;
use serde_json::{Value, json};

pub(super) const KIND: HistoryKind = HistoryKind {
    kind: "Explanation",
    plural: "explanations",
    verbs: &["create"],
    schema,
    columns: &[],
};

fn schema() -> Value {
    let field = |kind: &str, description: &str| json!({"type": kind, "description": description});
    json!({
        "type": "object",
        "description": "Explains the state of an object, follows its causes back to a person, and \
            names the command that repairs it. It is answered, and not stored.",
        "properties": {
            "spec": {
                "type": "object",
                "description": "Without an object and a revision, the first unhealthy object of \
                    the namespace is explained.",
                "properties": {
                    "object": field("string", "KIND/NAME, such as pod/web-0. It may be deleted."),
                    "revision": field("integer", "A change whose causes are wanted."),
                    "at": field("string", "A moment of the past, such as a revision or -15m."),
                    "selector": field("string", "Search only the objects with these labels."),
                    "allNamespaces": field("boolean", "Search all namespaces, and the nodes."),
                    "output": field(
                        "string",
                        "The last output of the container that an earlier answer has named. \
                         Its errors tell suspects apart.",
                    ),
                },
            },
            "status": {
                "type": "object",
                "description": "The answer. `findings` describes the state. `causes` is the chain \
                    of changes that led to it, each Recorded, Proved or Probable. `suspects` are \
                    clients' changes that may have caused a problem. `verdict` is Healthy, \
                    Confirmed, Tie, External or Unknown. `episode` says since when. \
                    `repair.commands` says what to run. `omissions` says what is left out.",
                "x-kubernetes-preserve-unknown-fields": true,
            },
        },
    })
}
