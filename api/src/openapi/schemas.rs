//! The schemas of an OpenAPI document: all messages reachable from its kinds, and the schemas of
//! custom kinds.
use crate::codec::protobuf::envelope::of_kind;
use crate::kind::{Kind, Schema, Subresource};
use crate::schema::structure::{Message, MessageField, OBJECT_META, Shape, Type, message};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

pub(super) const STATUS: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.Status";
pub(super) const DELETE_OPTIONS: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.DeleteOptions";
pub(super) const PATCH: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.Patch";
const LIST_META: &str = "apimachinery.pkg.apis.meta.v1.ListMeta";

/// Descriptions by field name, used in every message.
const DESCRIPTIONS: [(&str, &str); 23] = [
    (
        "apiVersion",
        "APIVersion defines the group and version of the schema that this object is written in.",
    ),
    ("kind", "Kind is the name of the object's type within its API group."),
    (
        "metadata",
        "Standard object's metadata: name, labels and the other fields that all objects have.",
    ),
    (
        "creationTimestamp",
        "CreationTimestamp is a timestamp of when the object was created, in RFC 3339 and UTC. Set \
         by the system.",
    ),
    (
        "deletionTimestamp",
        "When the grace period of a deletion ends. Finalizers can delay the removal.",
    ),
    (
        "deletionGracePeriodSeconds",
        "The seconds that the object has to terminate after a delete request.",
    ),
    ("finalizers", "The object is not removed until this list is empty."),
    ("generateName", "A prefix from which the system generates a name, if none is given."),
    ("generation", "Increases with each change of the desired state. Set by the system."),
    ("managedFields", "Which manager owns which fields, for server-side apply."),
    ("ownerReferences", "The owners of the object. It is deleted when all its owners are deleted."),
    (
        "resourceVersion",
        "The revision of the last write. An update with a different value is rejected.",
    ),
    ("selfLink", "Unused."),
    (
        "uid",
        "A unique id, which differs even between objects that had the same name. Set by the \
         system.",
    ),
    ("spec", "The desired state."),
    ("status", "The observed state. Set by the system."),
    ("labels", "Keys and values by which objects are grouped and selected."),
    ("annotations", "Keys and values that tools store with an object. Selectors do not use them."),
    ("namespace", "The namespace of the object."),
    ("name", "The name, which is unique within its scope."),
    ("replicas", "The number of replicas."),
    ("selector", "Selects objects by their labels."),
    ("template", "The template for the objects to create."),
];

/// Required fields of the messages that users most often write by hand.
const REQUIRED: [(&str, &[&str]); 10] = [
    ("api.core.v1.PodSpec", &["containers"]),
    ("api.core.v1.Container", &["name"]),
    ("api.core.v1.ContainerPort", &["containerPort"]),
    ("api.core.v1.EnvVar", &["name"]),
    ("api.core.v1.Volume", &["name"]),
    ("api.core.v1.VolumeMount", &["name", "mountPath"]),
    ("api.core.v1.ServicePort", &["port"]),
    ("api.apps.v1.DeploymentSpec", &["selector", "template"]),
    ("api.apps.v1.ReplicaSetSpec", &["selector"]),
    ("api.apps.v1.StatefulSetSpec", &["selector", "template"]),
];

/// Messages whose list key includes `protocol`, which has a default.
const PROTOCOLS: [&str; 3] =
    ["api.core.v1.ContainerPort", "api.core.v1.ServicePort", "api.core.v1.EndpointPort"];

/// `io.k8s.api.apps.v1.Deployment`, `com.example.v1.Foo`.
pub(super) fn name(kind: &Kind) -> String {
    match &kind.schema {
        Schema::Message(name) => format!("io.k8s.{name}"),
        Schema::Custom(_) => {
            let mut parts: Vec<&str> = kind.group.split('.').collect();
            parts.reverse();
            format!("{}.{}.{}", parts.join("."), kind.version, kind.kind)
        }
    }
}

pub(super) fn reference(name: &str) -> Value {
    json!({"$ref": format!("#/components/schemas/{name}")})
}

/// Returns the schema of a subresource's request and response body.
pub(super) fn body(kind: &Kind, subresource: &Subresource) -> Value {
    if (&subresource.group, &subresource.version, &subresource.kind)
        == (&kind.group, &kind.version, &kind.kind)
    {
        return reference(&name(kind));
    }
    of_body(subresource).map_or_else(
        || json!({"type": "object"}),
        |message| reference(&format!("io.k8s.{}", message.name)),
    )
}

fn of_body(subresource: &Subresource) -> Option<&'static Message> {
    let Subresource { group, version, kind, .. } = subresource;
    let api_version =
        if group.is_empty() { version.to_string() } else { format!("{group}/{version}") };
    of_kind(&api_version, kind)
}

/// All schemas that `kinds` need.
pub(super) fn collect(kinds: &[&Kind]) -> Map<String, Value> {
    let mut found: BTreeMap<&'static str, Value> = BTreeMap::new();
    let mut out = Map::new();
    for root in [
        "apimachinery.pkg.apis.meta.v1.Status",
        "apimachinery.pkg.apis.meta.v1.DeleteOptions",
        OBJECT_META,
        LIST_META,
    ] {
        add_reachable(root, &mut found);
    }
    for kind in kinds {
        for subresource in &kind.subresources {
            if let Some(message) = of_body(subresource) {
                add_reachable(message.name, &mut found);
            }
        }
        match &kind.schema {
            Schema::Message(name) => add_reachable(name, &mut found),
            Schema::Custom(schema) => {
                out.insert(name(kind), custom(&schema.source()));
            }
        }
    }
    out.insert(PATCH.into(), json!({"type": "object"}));
    out.extend(found.into_iter().map(|(name, schema)| (format!("io.k8s.{name}"), schema)));
    let options = json!([
        {"group": "", "version": "v1", "kind": "DeleteOptions"},
        {"group": "apps", "version": "v1", "kind": "DeleteOptions"},
    ]);
    out[DELETE_OPTIONS]["x-kubernetes-group-version-kind"] = options;
    for kind in kinds {
        let id = json!([{"group": kind.group, "version": kind.version, "kind": kind.kind}]);
        let own = name(kind);
        if let Some(schema) = out.get_mut(&own) {
            schema["x-kubernetes-group-version-kind"] = id;
        }
        if kind.has("list") {
            out.insert(format!("{own}List"), list(kind, &own));
        }
    }
    out
}

fn list(kind: &Kind, own: &str) -> Value {
    json!({
        "type": "object",
        "required": ["items"],
        "properties": {
            "apiVersion": {"type": "string", "description": description("apiVersion")},
            "kind": {"type": "string", "description": description("kind")},
            "metadata": wrap_in_all_of(reference(&format!("io.k8s.{LIST_META}"))),
            "items": {"type": "array", "items": wrap_in_all_of(reference(own))},
        },
        "x-kubernetes-group-version-kind": [{
            "group": kind.group, "version": kind.version, "kind": kind.list_kind,
        }],
    })
}

fn custom(source: &Value) -> Value {
    let mut schema = if source.is_object() {
        source.clone()
    } else {
        json!({"x-kubernetes-preserve-unknown-fields": true})
    };
    embed(&mut schema);
    schema["type"] = "object".into();
    add_object_members(&mut schema);
    schema
}

/// Adds `apiVersion`, `kind` and `metadata` to the schemas of embedded resources.
fn embed(schema: &mut Value) {
    for (name, inner) in schema.as_object_mut().into_iter().flatten() {
        match (name.as_str(), inner) {
            ("properties", Value::Object(fields)) => fields.values_mut().for_each(embed),
            ("items" | "additionalProperties", inner @ Value::Object(_)) => embed(inner),
            _ => {}
        }
    }
    if schema["x-kubernetes-embedded-resource"] == true {
        add_object_members(schema);
        let required = schema["required"].as_array().cloned().unwrap_or_default();
        let more = ["kind", "apiVersion"]
            .into_iter()
            .map(Value::from)
            .filter(|name| !required.contains(name));
        schema["required"] = required.iter().cloned().chain(more).collect();
    }
}

pub(super) fn add_object_members(schema: &mut Value) {
    if !schema["properties"].is_object() {
        schema["properties"] = json!({});
    }
    let properties = &mut schema["properties"];
    properties["apiVersion"] = json!({"type": "string", "description": description("apiVersion")});
    properties["kind"] = json!({"type": "string", "description": description("kind")});
    properties["metadata"] = wrap_in_all_of(reference(&format!("io.k8s.{OBJECT_META}")));
    properties["metadata"]["description"] = description("metadata").into();
}

fn add_reachable(name: &str, found: &mut BTreeMap<&'static str, Value>) {
    let Some(message) = message(name) else { return };
    if found.contains_key(message.name) {
        return;
    }
    found.insert(message.name, Value::Null);
    let fields = message.json_fields();
    for field in &fields {
        match (field.message(), named_scalar(field.kind)) {
            (Some(inner), _) => add_reachable(inner.name, found),
            (_, Some((name, schema))) => {
                found.entry(name).or_insert_with(schema);
            }
            _ => {}
        }
    }
    found.insert(message.name, schema(message, &fields));
}

fn schema(message: &Message, fields: &[&'static MessageField]) -> Value {
    let mut properties: Map<String, Value> =
        fields.iter().map(|field| (field.name.to_owned(), property(field))).collect();
    if message.typed() {
        for name in ["apiVersion", "kind"] {
            properties
                .insert(name.into(), json!({"type": "string", "description": description(name)}));
        }
    }
    let mut schema = json!({"type": "object"});
    if !properties.is_empty() {
        schema["properties"] = properties.into();
    }
    if let Some((_, required)) = REQUIRED.iter().find(|(known, _)| *known == message.name) {
        schema["required"] = json!(required);
    }
    if PROTOCOLS.contains(&message.name) {
        schema["properties"]["protocol"]["default"] = "TCP".into();
    }
    if message.atomic {
        schema["x-kubernetes-map-type"] = "atomic".into();
    }
    schema
}

fn property(field: &MessageField) -> Value {
    let value = value(field.kind);
    let mut property = match field.shape {
        Shape::One => value,
        Shape::List => json!({"type": "array", "items": value}),
        Shape::Map => json!({"type": "object", "additionalProperties": value}),
    };
    let known = description(field.name);
    if !known.is_empty() {
        property["description"] = known.into();
    }
    if field.patch.merge || field.patch.retain_keys || field.patch.replace {
        let strategies = [
            (field.patch.merge, "merge"),
            (field.patch.retain_keys, "retainKeys"),
            (field.patch.replace, "replace"),
        ];
        let strategies: Vec<&str> =
            strategies.iter().filter(|(set, _)| *set).map(|(_, word)| *word).collect();
        property["x-kubernetes-patch-strategy"] = strategies.join(",").into();
    }
    if !field.patch.key.is_empty() {
        property["x-kubernetes-patch-merge-key"] = field.patch.key.into();
    }
    if !field.list.is_empty() {
        property["x-kubernetes-list-type"] = field.list.into();
    }
    if !field.list_keys.is_empty() {
        property["x-kubernetes-list-map-keys"] = field.list_keys.split(',').collect();
    }
    if !field.map.is_empty() {
        property["x-kubernetes-map-type"] = field.map.into();
    }
    property
}

fn value(kind: Type) -> Value {
    if let Some((name, _)) = named_scalar(kind) {
        return wrap_in_all_of(reference(&format!("io.k8s.{name}")));
    }
    match kind {
        Type::Bool => json!({"type": "boolean"}),
        Type::Int32 => json!({"type": "integer", "format": "int32"}),
        Type::Int64 => json!({"type": "integer", "format": "int64"}),
        Type::Double => json!({"type": "number", "format": "double"}),
        Type::Bytes => json!({"type": "string", "format": "byte"}),
        Type::SchemaOr(_) => json!({}),
        Type::Any => json!({"type": "object"}),
        Type::Strings => json!({"type": "array", "items": {"type": "string"}}),
        Type::Message(name) => wrap_in_all_of(reference(&format!("io.k8s.{name}"))),
        _ => json!({"type": "string"}),
    }
}

/// Returns name and schema of the scalar types that have a named schema.
fn named_scalar(kind: Type) -> Option<(&'static str, fn() -> Value)> {
    Some(match kind {
        Type::Quantity => (
            "apimachinery.pkg.api.resource.Quantity",
            || json!({"oneOf": [{"type": "string"}, {"type": "number"}]}),
        ),
        Type::IntOrString => ("apimachinery.pkg.util.intstr.IntOrString", || {
            json!({
                "format": "int-or-string",
                "oneOf": [{"type": "integer"}, {"type": "string"}],
            })
        }),
        Type::Time => (
            "apimachinery.pkg.apis.meta.v1.Time",
            || json!({"type": "string", "format": "date-time"}),
        ),
        Type::MicroTime => (
            "apimachinery.pkg.apis.meta.v1.MicroTime",
            || json!({"type": "string", "format": "date-time"}),
        ),
        _ => return None,
    })
}

/// Wraps a reference in `allOf`, so that it may have sibling keys, as Kubernetes does.
fn wrap_in_all_of(reference: Value) -> Value {
    json!({"allOf": [reference]})
}

fn description(name: &str) -> &'static str {
    DESCRIPTIONS.iter().find(|(known, _)| *known == name).map_or("", |(_, text)| text)
}
