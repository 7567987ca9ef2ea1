//! Fuzzes patches. The input has three lines: the patch type (json, merge, strategic or apply), the
//! object, and the patch.
use crate::targets::body::kind_of;
use api::kind::Kind;
use api::schema::structure::message;
use api::server_side_apply::schema_path::SchemaPath;
use api::server_side_apply::{self, FieldManager};
use api::{codec, patch};
use serde_json::Value;

pub fn run(bytes: &[u8]) {
    let mut lines = bytes.splitn(3, |byte| *byte == b'\n');
    let (Some(patch_type), Some(old), Some(new)) = (lines.next(), lines.next(), lines.next())
    else {
        return;
    };
    let (Ok(old), Ok(new)) = (codec::json::parse(old), codec::json::parse(new)) else { return };
    let old = old.value;
    let new = new.value;
    let kind = kind_of(&old);
    let patched = match patch_type {
        b"json" => patch::json::apply(&old, &new),
        b"merge" => patch::merge::apply(&old, &new),
        b"strategic" => match kind.message().and_then(message) {
            Some(message) => patch::strategic::apply(message, &old, &new),
            None => return,
        },
        b"apply" => return twice(&kind, &old, &new),
        _ => return,
    };
    // The result may be nested too deeply. That must be an error, not a stack overflow.
    if let Ok(patched) = patched {
        let _ = api::kinds::body(&kind.resource, &patched);
    }
}

/// Applying the same configuration again changes nothing. Applying it as another manager changes
/// only the managed fields.
fn twice(kind: &Kind, old: &Value, config: &Value) {
    if !config.is_object() || !old.is_object() {
        return;
    }
    let writer =
        |name, time, force| FieldManager { name, api_version: "v1", subresource: "", time, force };
    let schema = SchemaPath::of(kind);
    // The server checks both objects before it applies.
    if server_side_apply::check(schema, config).is_err()
        || server_side_apply::check(schema, old).is_err()
    {
        return;
    }
    let Ok(once) = server_side_apply::apply(
        schema,
        Some(old),
        config,
        writer("a", "2026-01-01T00:00:00Z", true),
    ) else {
        return;
    };
    let again = server_side_apply::apply(
        schema,
        Some(&once),
        config,
        writer("a", "2026-01-01T00:00:01Z", false),
    );
    assert_eq!(again.as_ref(), Ok(&once), "a repeated apply changed the object");
    let other = server_side_apply::apply(
        schema,
        Some(&once),
        config,
        writer("b", "2026-01-01T00:00:02Z", false),
    );
    let without = |mut value: Value| {
        if let Some(meta) = value.get_mut("metadata").and_then(Value::as_object_mut) {
            meta.remove("managedFields");
        }
        value
    };
    assert_eq!(
        other.map(without),
        Ok(without(once)),
        "the same apply by another manager changed the object"
    );
}
