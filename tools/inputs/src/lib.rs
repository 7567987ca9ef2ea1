//! Generates large and deep objects of each built-in kind from its schema. The valid objects and
//! values are those of the comparison with kube-apiserver.
use api::kind::Kind;
use api::schema::structure::{self, Message, MessageField, Shape, Type};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::LazyLock;

/// A string grows by this many bytes where a list grows by one item.
pub const BYTES_AN_ITEM: usize = 64;
/// The first of these fields that a message has makes the items of a list differ.
const IDENTITIES: [&str; 13] = [
    "mountPath",
    "devicePath",
    "path",
    "uid",
    "name",
    "key",
    "ip",
    "host",
    "topologyKey",
    "address",
    "conditionType",
    "manager",
    "type",
];

static MATERIAL: LazyLock<Value> = LazyLock::new(|| {
    let text = include_str!("../../compat/kube-apiserver/objects.yaml")
        .replace("NAMESPACE", "default")
        .replace("NAME", "x")
        // Here, the scheduler and the controllers are to act.
        .replace("schedulerName: none", "schedulerName: default-scheduler")
        .replace("replicas: 0", "replicas: 1")
        .replace("suspend: true", "suspend: false")
        .replace("spec: {ports: [{port: 80}]}", "spec: {ports: [{port: 80}], selector: {a: b}}");
    api::codec::yaml::parse(text.as_bytes()).expect("the file is YAML").value
});

/// A valid object, with the fields that no earlier sample has.
pub struct Sample {
    pub kind: &'static Kind,
    pub object: Value,
    pub fields: Vec<Field>,
}

/// The steps from an object to one field. In a list or map, the path continues in the first item.
#[derive(Clone)]
pub struct Field(Vec<Step>);

type Step = (&'static Message, &'static MessageField);

/// Returns one sample of each kind. Pods come first, because the most code reads them.
#[must_use]
pub fn samples() -> Vec<Sample> {
    let mut objects = MATERIAL["objects"].as_array().expect("a list").clone();
    objects.sort_by_key(|object| object["kind"] != "Pod");
    let mut seen = BTreeSet::new();
    let sample = |mut object: Value| {
        let kind = api::kinds::builtin().iter().find(|kind| {
            object["kind"] == *kind.kind && object["apiVersion"] == kind.api_version()
        });
        let kind = kind.expect("the kind is built in");
        if object["metadata"]["name"].is_null() {
            object["metadata"]["name"] = "x".into();
        }
        let mut fields = Vec::new();
        let message = kind.message().and_then(structure::message).expect("the kind has a schema");
        collect(message, &[], &mut seen, &mut fields);
        Sample { kind, object, fields }
    };
    objects.into_iter().map(sample).collect()
}

fn collect(
    message: &'static Message,
    path: &[Step],
    seen: &mut BTreeSet<&'static str>,
    fields: &mut Vec<Field>,
) {
    let is_new = seen.insert(message.name);
    for field in message.json_fields() {
        let path = [path, &[(message, field)]].concat();
        // Only the metadata of a whole object is validated, so that of each template counts too.
        if is_new
            || message.name == structure::OBJECT_META && field.name == "managedFields"
            || field.name == "fieldsV1"
        {
            fields.push(Field(path.clone()));
            if let Some(inner) = field.message() {
                collect(inner, &path, seen, fields);
            }
        }
    }
}

impl Field {
    #[must_use]
    pub fn name(&self) -> String {
        self.0.iter().map(|(_, field)| field.name).collect::<Vec<_>>().join(".")
    }

    #[must_use]
    pub fn is_collection(&self) -> bool {
        self.last().1.shape != Shape::One
    }

    #[must_use]
    pub fn can_grow(&self) -> bool {
        self.is_collection() || matches!(self.last().1.kind, Type::String | Type::Bytes)
    }

    /// Whether the field takes any JSON.
    #[must_use]
    pub fn can_nest(&self) -> bool {
        !self.is_collection() && self.last().1.kind == Type::Any
    }

    /// Whether `other` belongs to the same message, or both are collections and `other` belongs to
    /// a message around this field.
    #[must_use]
    pub fn is_near(&self, other: &Self) -> bool {
        let parent = &other.0[..other.0.len() - 1];
        let is_around = parent.len() < self.0.len()
            && parent.iter().zip(&self.0).all(|(one, own)| one.1.name == own.1.name);
        let is_sibling = self.0.len() == other.0.len();
        is_around
            && self.is_collection()
            && match other.is_collection() {
                true => !is_sibling || self.name() < other.name(),
                false => is_sibling,
            }
    }

    /// Gives the field `items` distinct items, or `BYTES_AN_ITEM` times as many bytes. The first
    /// item stays as it is.
    pub fn grow(&self, object: &mut Value, items: usize) {
        let (_, field) = self.last();
        let value = self.get_or_insert(object);
        let item = valid_value(self.last());
        match (field.shape, value) {
            (Shape::List, Value::Array(list)) => {
                let item =
                    if item == json!({}) && field.name == "ports" { list[0].clone() } else { item };
                if field.name == "ports" {
                    list[0]["name"] = "first".into();
                }
                list.extend((1..items).map(|number| distinct(field, item.clone(), number)));
            }
            (Shape::Map, Value::Object(map)) => {
                map.extend((1..items).map(|number| (key(field, number), item.clone())));
            }
            (_, Value::String(text)) => text.push_str(&"a".repeat(items * BYTES_AN_ITEM)),
            _ => {}
        }
    }

    /// Makes a list of `items` equal items, which many lists do not allow.
    pub fn repeat(&self, object: &mut Value, items: usize) {
        if let Value::Array(list) = self.get_or_insert(object) {
            list.resize(items, list[0].clone());
        }
    }

    /// Sets the field to an object with this many levels.
    pub fn nest(&self, object: &mut Value, levels: usize) {
        let mut value = self.get_or_insert(object);
        for _ in 0..levels {
            value = &mut value["f:a"];
        }
        *value = json!({});
    }

    fn last(&self) -> Step {
        *self.0.last().expect("a path has a step")
    }

    fn get_or_insert<'a>(&self, mut value: &'a mut Value) -> &'a mut Value {
        for (at, &(message, field)) in self.0.iter().enumerate() {
            if value[field.name].is_null() {
                insert(value, (message, field));
            }
            value = match (field.shape, &mut value[field.name]) {
                (_, last) if at + 1 == self.0.len() => last,
                (Shape::List, list) => &mut list[0],
                (Shape::Map, map) => &mut map[key(field, 0)],
                (Shape::One, inner) => inner,
            };
        }
        value
    }
}

fn insert(parent: &mut Value, (message, field): Step) {
    let union = MATERIAL["unions"][message.short()].as_array();
    if let (Some(union), Some(fields)) = (union, parent.as_object_mut())
        && union.iter().any(|name| name == field.name)
    {
        fields.retain(|name, _| !union.iter().any(|other| other == name));
    }
    let required = &MATERIAL["requires"][format!("{}.{}", message.short(), field.name)];
    for (name, value) in required.as_object().into_iter().flatten() {
        parent[name] = value.clone();
    }
    let item = valid_value((message, field));
    parent[field.name] = match field.shape {
        Shape::One => item,
        Shape::List => json!([item]),
        Shape::Map => json!({key(field, 0): item}),
    };
}

fn key(field: &MessageField, number: usize) -> String {
    let prefix = if field.kind == Type::Quantity { "example.com/" } else { "" };
    format!("{prefix}k{number}")
}

/// The value of the field, or of one of its items.
fn valid_value((message, field): Step) -> Value {
    let inner = field.message().map_or("", Message::short);
    let names = [&format!("{}.{}", message.short(), field.name), field.name, inner];
    let mut known = names.into_iter().filter_map(|name| MATERIAL["values"].get(name));
    if let Some(known) = known.find(|known| inner.is_empty() || known.is_object()) {
        return known.clone();
    }
    match field.kind {
        _ if inner == "ManagedFieldsEntry" => json!({
            "manager": "a", "operation": "Apply", "apiVersion": "v1", "fieldsType": "FieldsV1",
            "fieldsV1": {"f:a": {}},
        }),
        Type::String => json!("a"),
        Type::Bytes => json!("aaaa"),
        Type::Quantity => json!("1"),
        Type::Int32 | Type::Int64 | Type::Double | Type::IntOrString => json!(1),
        Type::Bool => json!(true),
        Type::Time | Type::MicroTime => json!("2030-01-01T00:00:00Z"),
        Type::Duration => json!("1s"),
        Type::Strings => json!(["a"]),
        Type::Message(_) | Type::Any | Type::SchemaOr(_) => json!({}),
    }
}

fn distinct(field: &MessageField, mut item: Value, number: usize) -> Value {
    let scalar = |value: &Value| match value.as_str().unwrap_or("a") {
        _ if value.is_number() => json!(100 + number),
        text if text.starts_with("192.0.2.") => {
            let length = if text.contains('/') { "/32" } else { "" };
            json!(format!("198.18.{}.{}{length}", number / 256, number % 256))
        }
        text => json!(format!("{text}{number:06}")),
    };
    let Some(message) = field.message() else { return scalar(&item) };
    let is_text = |name: &&str| message.field(name).is_some_and(|one| one.kind == Type::String);
    let identity = IDENTITIES.into_iter().find(is_text);
    let port = ["port", "containerPort"].into_iter().find(|name| item[name].is_number());
    for name in identity.into_iter().chain(port) {
        item[name] = scalar(&item[name]);
    }
    item
}
