//! Fuzzes JSON, YAML and protobuf bodies: decoding, defaulting, validation, storage and printing.
use api::codec::manifests::{Lists, Manifests};
use api::kind::Kind;
use api::kinds::registry::KindRegistry;
use api::server_side_apply::schema_path::SchemaPath;
use api::server_side_apply::{self, FieldManager};
use api::{codec, schema};
use model::object::Uid;
use model::object::key::Key;
use model::revision::{Millis, Revision};
use serde_json::Value;
use std::sync::{Arc, LazyLock};

static KINDS: LazyLock<KindRegistry> = LazyLock::new(|| KindRegistry::new([]));

/// A JSON body must survive a round trip.
pub fn json(bytes: &[u8]) {
    let Ok(parsed) = codec::json::parse(bytes) else { return };
    let printed = serde_json::to_vec(&parsed.value).expect("a value is printed");
    let again = codec::json::parse(&printed).expect("the printed value parses");
    assert_eq!(again.value, parsed.value, "the round trip changed the value");
    assert!(again.duplicates.is_empty());
    let _ = codec::json::in_document_order(bytes, parsed.strict_errors());
    take(parsed.value);
}

/// A YAML body must survive a round trip.
pub fn yaml(bytes: &[u8]) {
    // The console sends files of manifests too, whose documents are split before they are parsed.
    for manifest in Manifests::of_request(&String::from_utf8_lossy(bytes), Lists::Expand).objects {
        assert!(manifest.line("kind") >= 1);
    }

    let Ok(parsed) = codec::yaml::parse(bytes) else { return };
    let printed = codec::yaml::print(&parsed.value).expect("a value is printed");
    let again = codec::yaml::parse(printed.as_bytes()).expect("the printed value parses");
    assert_eq!(again.value, parsed.value, "the round trip changed the value");
    take(parsed.value);
}

/// The input is a protobuf envelope, or a line `KIND VERSION` followed by the raw message.
pub fn protobuf(bytes: &[u8]) {
    let enveloped = bytes.starts_with(b"k8s\0").then(|| bytes.to_vec()).or_else(|| envelope(bytes));
    if let Some(value) = enveloped.and_then(|bytes| codec::protobuf::parse(&bytes).ok()) {
        take(value);
    }
}

fn envelope(bytes: &[u8]) -> Option<Vec<u8>> {
    let end = bytes.iter().position(|byte| *byte == b'\n')?;
    let (kind, version) = std::str::from_utf8(&bytes[..end]).ok()?.split_once(' ')?;
    let mut meta = Vec::new();
    field(&mut meta, 1, version.as_bytes());
    field(&mut meta, 2, kind.as_bytes());
    let mut out = b"k8s\0".to_vec();
    field(&mut out, 1, &meta);
    field(&mut out, 2, &bytes[end + 1..]);
    Some(out)
}

/// Appends a length-delimited field.
fn field(out: &mut Vec<u8>, number: u8, bytes: &[u8]) {
    out.push(number << 3 | 2);
    let mut length = bytes.len();
    while length > 0x7f {
        out.push((length & 0x7f) as u8 | 0x80);
        length >>= 7;
    }
    out.push(length as u8);
    out.extend_from_slice(bytes);
}

/// The object's kind, or Pod if it is unknown.
pub fn kind_of(value: &Value) -> Arc<Kind> {
    let text = |member: &str| value.get(member).and_then(Value::as_str).unwrap_or_default();
    let found =
        KINDS.by_api_version(text("apiVersion"), text("kind")).or_else(|| KINDS.by_name("pods"));
    found.cloned().expect("pods are known")
}

/// Runs an object through field checks, defaulting, validation and storage.
fn take(mut value: Value) {
    let kind = kind_of(&value);
    let Ok(complaints) = schema::check_fields(&kind, &mut value) else { return };
    let mut again = value.clone();
    assert_eq!(schema::check_fields(&kind, &mut again), Ok(Vec::new()), "after {complaints:?}");
    assert_eq!(again, value, "pruning is idempotent");
    api::kinds::default(&kind, &mut value);
    let mut again = value.clone();
    api::kinds::default(&kind, &mut again);
    assert_eq!(again, value, "defaulting is idempotent");
    let _ = api::validation::create(&kind, &value);
    let _ = api::validation::update(&kind, &value, &value, "");
    if &*kind.kind == "CustomResourceDefinition" {
        define(&value);
    }
    store(&kind, &value);
}

/// Builds the kinds of a CustomResourceDefinition, and uses the definition itself as an object of
/// each.
fn define(definition: &Value) {
    for kind in api::kinds::custom::from_crd(definition) {
        let mut value = definition.clone();
        value["apiVersion"] = kind.api_version().into();
        value["kind"] = (*kind.kind).into();
        let Ok(_) = schema::check_fields(&kind, &mut value) else { continue };
        api::kinds::default(&kind, &mut value);
        let _ = api::validation::create(&kind, &value);
        store(&kind, &value);
    }
}

fn store(kind: &Kind, value: &Value) {
    let Ok(body) = api::kinds::body(&kind.resource, value) else { return };
    let object = body.join(Key::new(&kind.resource, "n", "x"), Uid(7), Millis(1_000), Revision(12));
    assert_eq!(object.body(), body, "the body survives a round trip through the stored object");
    let stored = object.value();
    assert!(stored.is_object(), "the stored object decodes");
    assert_eq!(stored.get("spec"), value.get("spec"));
    let _ = api::table::columns(kind);
    let mut noted = stored;
    let writer = FieldManager {
        name: "m",
        api_version: "v1",
        subresource: "",
        time: "2026-01-01T00:00:00Z",
        force: false,
    };
    server_side_apply::record_update(SchemaPath::of(kind), None, &mut noted, writer);
}
