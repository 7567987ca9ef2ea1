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
                        "The last output of the container that an earlier answer has named, \
                         with timestamps. Its errors are evidence.",
                    ),
                    "outputs": {
                        "type": "object",
                        "description": "The same for each of status.containers, by \
                            NAMESPACE/POD/NAME.",
                        "additionalProperties": {"type": "string"},
                    },
                    "dir": field("string", "The directory of a recording, for the commands."),
                },
            },
            "status": status(),
        },
    })
}

/// The schema of `debugger::why::answer::Explanation`. A test of that crate keeps the two equal.
fn status() -> Value {
    let verdicts = ["Healthy", "Progressing", "Confirmed", "Likely", "Tie", "External", "Unknown"];
    let verdict = "Progressing: a start is under way. Confirmed: a change has a proof. Likely: \
                   one change fits, without a proof. Tie: no evidence tells the tied suspects \
                   apart. External: the source is outside the log.";
    let fields = json!({
        "headline": field("string", "What is wrong and why, in one line."),
        "healthy": field("boolean", "False if a finding is a problem."),
        "verdict": choice(&verdicts, verdict),
        "measured": field("boolean", "Whether only an output or a measurement shows the problem."),
        "episode": episode(),
        "findings": findings("The state of the object, and of the objects that it waits for."),
        "others": findings("Further problems. Those with one cause are one item."),
        "underWay": findings("Further objects that are starting or terminating."),
        "container": object("The first of the containers.", container()),
        "containers": list("The containers whose output may tell more.", container()),
        "scheduling": scheduling(),
        "causes": causes(),
        "lastGood": last_good(),
        "suspects": suspects(),
        "outside": evidence("The evidence that the cause is something outside the log."),
        "alternatives": list("What else the cause may be, and how to find out.", step()),
        "quotedOutput": texts("The lines of the container's output on which the answer rests."),
        "unseen": texts("What the examination of a ready object cannot see."),
        "checked": texts("What the search has examined."),
        "warnings": texts("Undos that would not last, fights over a field, and unread inputs."),
        "needs": needs(),
        "omissions": texts("What the answer lacks, and why."),
        "repair": object("What to do next.", step()),
    });
    object("The answer. A field that does not apply is null or empty.", fields)
}

fn container() -> Value {
    json!({
        "namespace": field("string", "The namespace of the pod."),
        "pod": field("string", "The name of the pod."),
        "name": field("string", "The name of the container."),
        "previous": field("boolean", "Whether the run before the current one has failed."),
    })
}

fn episode() -> Value {
    let fields = json!({
        "since": object("When the problem began.", moment()),
        "until": object("When the problem ended.", moment()),
        "example": field("integer", "A revision at which the problem can be explained."),
        "count": field("integer", "The number of recent episodes of this kind."),
        "endedBy": object("The change that ended the problem.", change()),
        "text": field("string", "The episode as a sentence."),
    });
    object("The present problem, or the last one of a healthy object.", fields)
}

fn findings(description: &str) -> Value {
    let fields = json!({
        "object": field("string", "KIND/NAME, such as deployment/web."),
        "namespace": field("string", "The namespace of the object."),
        "text": field("string", "A sentence that starts with the object."),
        "similar": field("integer", "The number of further objects with the same problem."),
    });
    list(description, fields)
}

fn scheduling() -> Value {
    let mut scores = field("object", "The weighted score of each plug-in, by its name.");
    scores["additionalProperties"] = json!({"type": "integer"});
    let node = json!({
        "name": field("string", "The name of the node."),
        "refusedBy": field("string", "The first plug-in that refused the node."),
        "reasons": texts("Why that plug-in refused the node."),
        "scores": scores,
        "total": field("integer", "The sum of the scores."),
    });
    let fields = json!({
        "revision": field("integer", "The revision at which the decision was made again."),
        "node": field("string", "The node to which the pod is bound."),
        "nominatedNode": field("string", "The node that the pod waits for."),
        "victims": texts("The pods that must leave the nominated node, as NAMESPACE/NAME."),
        "message": field("string", "Why the pod is not placed."),
        "remedies": texts("Alternative changes. Each removes the obstacles on one node."),
        "nodes": list("The chosen node, the other feasible ones, and the refused ones.", node),
    });
    object("The scheduler's result. The caller must be allowed to read all nodes.", fields)
}

fn causes() -> Value {
    let mut fields = change();
    fields["certainty"] = choice(
        &["Recorded", "Proved", "Probable"],
        "Recorded: the log says so. Proved: the controller decides the same again, and not \
         without this change. Probable: the change has only made the controller run.",
    );
    list("A chain of changes. Each is the reason for the one before it.", fields)
}

fn last_good() -> Value {
    let mut fields = moment();
    fields["pod"] = field("string", "The name of that pod.");
    object("When a pod of the same workload last started and stayed ready.", fields)
}

fn suspects() -> Value {
    let mut fields = change();
    fields["confirmed"] = field("boolean", "Whether the change has a proof.");
    fields["tied"] = field("boolean", "No evidence tells it from the other tied suspects.");
    fields["reason"] = field("string", "How the change reaches the object.");
    fields["command"] = field("string", "The command that takes it back, if that would help.");
    fields["evidence"] = evidence("What speaks for and against the change.");
    fields["request"] = object("The request that the command makes.", request());
    let release = json!({
        "namespace": field("string", "The namespace of the release."),
        "name": field("string", "The name of the release."),
        "from": field("integer", "The version before the run, as `helm history` counts."),
        "to": field("integer", "The version that the run has made."),
    });
    fields["release"] = object("The run of Helm that made the change.", release);
    list("Clients' changes that are still in effect, and may have caused the problem.", fields)
}

fn request() -> Value {
    let mut spec = field("object", "The spec of the object to create, to be sent as it is.");
    spec["x-kubernetes-preserve-unknown-fields"] = true.into();
    json!({
        "command": field("string", "The command that makes this request."),
        "kind": choice(&["Transaction", "Restore"], "The kind of the object to create."),
        "namespace": field("string", "The namespace in which to create it. Default: any."),
        "spec": spec,
        "undo": field("integer", "The revision to undo. Without it, the object is restored."),
        "operation": field("boolean", "Whether the undo covers the whole operation."),
        "force": field("boolean", "Whether it also takes back later changes of the same fields."),
        "restoreAt": field("integer", "The revision to restore. Default: before the deletion."),
    })
}

fn evidence(description: &str) -> Value {
    let weight = "Proof connects the candidate with the failure. For fits it, but may be a \
                  coincidence. Against is outweighed only by a proof. RulesOut is final.";
    let fields = json!({
        "name": field("string", "The kind of evidence, such as error_names_input."),
        "weight": choice(&["Proof", "For", "Against", "RulesOut"], weight),
        "text": field("string", "The observation as a sentence."),
    });
    list(description, fields)
}

/// The fields of a repair or an alternative.
fn step() -> Value {
    json!({
        "text": field("string", "The words that introduce the commands."),
        "commands": texts("Commands for a POSIX shell, in order."),
        "requests": list("The request of each command that is an undo or a restore.", request()),
    })
}

fn needs() -> Value {
    let roles =
        ["Configuration", "Service", "Dependency", "Backend", "Policy", "Storage", "Access"];
    let role = "A Service selects the workload's pods, a Dependency is a Service that they call, \
                and a Backend is the workload behind a Dependency.";
    let fields = json!({
        "resource": field("string", "The plural and the group, such as deployments.apps."),
        "namespace": field("string", "The namespace of the object."),
        "name": field("string", "The name of the object."),
        "object": field("string", "KIND/NAME, such as deployment/api."),
        "role": choice(&roles, role),
    });
    list("The objects that the examined workload needs.", fields)
}

/// The fields that describe one change.
fn change() -> Value {
    let mut fields = moment();
    fields["user"] = field("string", "The author of the change.");
    fields["program"] = field("string", "The author's client, unless it is a part of Rutter.");
    fields["object"] = field("string", "KIND/NAME of the changed object.");
    fields["namespace"] = field("string", "The namespace of the changed object.");
    fields["text"] = field("string", "A sentence such as `bob changed configmap/web`.");
    fields["fields"] = texts("The first changed fields, such as `data.MODE: good -> fast`.");
    fields
}

fn moment() -> Value {
    json!({
        "revision": field("integer", "The revision in the log."),
        "time": field("integer", "The time of that revision, in milliseconds since the epoch."),
    })
}

fn field(kind: &str, description: &str) -> Value {
    json!({"type": kind, "description": description})
}

fn choice(values: &[&str], description: &str) -> Value {
    json!({"type": "string", "enum": values, "description": description})
}

fn texts(description: &str) -> Value {
    json!({"type": "array", "description": description, "items": {"type": "string"}})
}

fn object(description: &str, fields: Value) -> Value {
    json!({"type": "object", "description": description, "properties": fields})
}

fn list(description: &str, fields: Value) -> Value {
    let items = json!({"type": "object", "properties": fields});
    json!({"type": "array", "description": description, "items": items})
}
