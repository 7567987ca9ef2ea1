//! The kinds that say what changed: Change, Version, Difference, Blame, Timeline and Trace.
use crate::history::kind::HistoryKind;
use serde_json::{Value, json};

pub(super) const CHANGE: HistoryKind = HistoryKind {
    kind: "Change",
    plural: "changes",
    verbs: &["get", "list"],
    schema: change,
    columns: CHANGE_COLUMNS,
};
pub(super) const VERSION: HistoryKind = HistoryKind {
    kind: "Version",
    plural: "versions",
    verbs: &["get", "list"],
    schema: version,
    columns: CHANGE_COLUMNS,
};
pub(super) const DIFFERENCE: HistoryKind = HistoryKind {
    kind: "Difference",
    plural: "differences",
    verbs: &["list"],
    schema: difference,
    columns: &[("Object", ".object"), ("Changed", ".summary")],
};
pub(super) const BLAME: HistoryKind = HistoryKind {
    kind: "Blame",
    plural: "blames",
    verbs: &["list"],
    schema: blame,
    columns: &[("Object", ".object")],
};
pub(super) const TIMELINE: HistoryKind = HistoryKind {
    kind: "Timeline",
    plural: "timelines",
    verbs: &["list"],
    schema: timeline,
    columns: &[
        ("Time", ".time"),
        ("Clients", ".clients"),
        ("Components", ".components"),
        ("Warnings", ".warnings"),
    ],
};
pub(super) const TRACE: HistoryKind = HistoryKind {
    kind: "Trace",
    plural: "traces",
    verbs: &["get"],
    schema: trace,
    columns: &[("Who", ".spans[0].who"), ("Began with", ".spans[0].summary")],
};

const CHANGE_COLUMNS: &[(&str, &str)] = &[
    ("Time", ".time"),
    ("Object", ".object"),
    ("Who", ".who"),
    ("With", ".author.program"),
    ("Changed", ".summary"),
];

/// The name, the type and the description of a field.
type Field = (&'static str, &'static str, &'static str);

const OBJECT: Field = ("object", "string", "KIND/NAME, such as configmap/web.");
const ORIGIN: &[Field] = &[
    ("revision", "integer", "The resourceVersion that the change made."),
    ("time", "string", "When the log recorded it."),
    ("author", "object", "Its `user`, `program` and, if there was one, `impersonator`."),
    ("who", "string", "The author in a few words."),
    ("requested", "object", "In a list of deletions, the change that began the deletion."),
];
const FIELDS: &[Field] = &[
    OBJECT,
    ("resource", "string", "The object's plural and group."),
    ("namespace", "string", "The object's namespace, if it has one."),
    ("action", "string", "Created, Updated, Terminating, Deleted or Replaced."),
    (
        "fields",
        "array",
        "The `path` of each changed field, with its `old` and `new` value. If `abridged` is true, \
         the values are excerpts, or are hidden because they are those of a Secret.",
    ),
    ("moreFields", "integer", "How many changed fields are left out."),
    ("summary", "string", "The action, or the first fields, in one line."),
];

fn change() -> Value {
    let description = "One change of one object. Its name is its revision. A list has the newest \
        500 changes by clients, without the status, Events and Leases. Its field selector takes \
        object=KIND/NAME or object=KIND, since=MOMENT, until=MOMENT, by=USER or by=people, \
        field=PATH, search=WORDS, deleted=true and all=true. With `since` it is not limited to \
        500. A moment is a revision, an RFC 3339 time, an age such as -15m, or a mark.";
    schema(description, &[ORIGIN, FIELDS])
}

fn version() -> Value {
    let description = "A Change with the whole object. It is selected as a Change is.";
    let content = "The object after the change, or before its deletion. The values and \
        annotations of a Secret are hidden.";
    schema(description, &[ORIGIN, FIELDS, &[("content", "object", content)]])
}

fn difference() -> Value {
    let description = "How one object differs between two moments. The field selector takes \
        since=MOMENT, without which the list is empty, and until=MOMENT, object=KIND/NAME or \
        object=KIND, field=PATH and all=true.";
    schema(description, &[FIELDS])
}

fn blame() -> Value {
    let description = "An object as YAML, with the change that gave each field its value. The \
        field selector takes object=KIND/NAME, without which the list is empty, and until=MOMENT \
        and all=true.";
    let fields = [
        OBJECT,
        ("revision", "integer", "The revision of this version."),
        ("deleted", "boolean", "Whether this is the last version of a deleted object."),
        ("lines", "array", "The `text` of each line. A value has its `path` and `revision`."),
        ("origins", "array", "The `time` and `author` of each of these revisions."),
        ("searched", "integer", "A value without a revision is at least as old as this one."),
    ];
    schema(description, &[&fields])
}

fn timeline() -> Value {
    let description = "Counts the changes of one minute, of all kinds. A list has the newest 500 \
        minutes in which something changed. Its field selector takes since=MOMENT and \
        until=MOMENT. With `since` it is not limited to 500.";
    let fields = [
        ("revision", "integer", "The first revision that is counted."),
        ("time", "string", "The start of the minute."),
        ("clients", "integer", "Changes by people and their programs."),
        ("components", "integer", "Changes by controllers, the scheduler, nodes and members."),
        ("warnings", "integer", "Events of the type Warning that were created or repeated."),
    ];
    schema(description, &[&fields])
}

fn trace() -> Value {
    let description = "The change that led to a revision, and all that followed from it. Its name \
        is that revision.";
    let spans = "The commands in the order of the log, each with `who`, `summary`, `startMs` and \
        `endMs`. Its `context` and its `parent` have the form of a W3C traceparent.";
    let fields = [
        ("revision", "integer", "The revision that was asked for."),
        ("spans", "array", spans),
        ("omissions", "array", "Sentences about what the trace lacks."),
        ("incomplete", "boolean", "Whether damage or a limit has cost spans."),
    ];
    let mut schema = schema(description, &[&fields]);
    schema["properties"]["omissions"]["items"] = json!({"type": "string"});
    schema
}

fn schema(description: &str, fields: &[&[Field]]) -> Value {
    let property = |(name, kind, description): Field| {
        let open = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
        let mut property = match kind {
            "object" => open,
            "array" => json!({"type": kind, "items": open}),
            _ => json!({"type": kind}),
        };
        property["description"] = description.into();
        (name, property)
    };
    let properties: Value = fields.concat().into_iter().map(property).collect();
    json!({"type": "object", "description": description, "properties": properties})
}
