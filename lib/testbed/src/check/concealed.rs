//! Judges the refused update of an object of which `--from` has only hashes for some values. A hash
//! never equals the value in a manifest, so an immutable field may only seem to change.
use super::report::FieldMessage;
use super::requests::Collection;
use api::typed::core_v1::Secret;
use api::unstructured::{set, unset};
use control::single::test_cluster::Reply;
use model::object::Object;
use model::recording::CONCEALED;
use serde_json::{Value, json};
use std::sync::Arc;

/// Turns those errors of `reply` into warnings that the hashes can explain. An error stays if its
/// field has no hash, or if it also occurs when the manifest has the same hashes.
pub(super) async fn keep_certain_errors(
    collection: Collection<'_>,
    existing: &Arc<Object>,
    manifest: &Value,
    mut reply: Reply,
) -> Reply {
    let old = collection.cluster.open(existing).value();
    let is_secret = &*existing.key.resource == Secret::RESOURCE;
    let mut with_hashes = manifest.clone();
    if is_secret {
        unset(&mut with_hashes, &["stringData"]);
        set(&mut with_hashes, &["data"], old["data"].clone());
    } else {
        copy_hashes(&old, &mut with_hashes);
    }
    let again = collection.update(existing, &with_hashes).await.refusal;
    let again = again.iter().flat_map(FieldMessage::of_status);
    let repeated = Vec::from_iter(again.map(|about| about.field));

    let has_hash = |field: &str| {
        let path = field.split('[').next().unwrap_or_default();
        let names = path.split('.').filter(|name| !name.is_empty());
        let value = names.fold(&old, |value, name| value.get(name).unwrap_or(value));
        if is_secret { matches!(path, "" | "data") } else { value.to_string().contains(CONCEALED) }
    };
    let mut causes = Vec::new();
    for about in reply.refusal.take().iter().flat_map(FieldMessage::of_status) {
        let FieldMessage { field, message } = about;
        if has_hash(&field) && !repeated.contains(&field) {
            reply.warnings.push(format!("{message} (perhaps only because --from lacks a value)"));
        } else {
            let message = message.strip_prefix(&format!("{field}: ")).unwrap_or(&message);
            causes.push(json!({"field": field, "message": message}));
        }
    }
    reply.refusal = (!causes.is_empty()).then(|| json!({"details": {"causes": causes}}));
    reply
}

/// Puts each hash of `old` into `new`, where that has a value at the same path.
fn copy_hashes(old: &Value, new: &mut Value) {
    match (old, new) {
        (Value::String(hash), new) if hash.starts_with(CONCEALED) => *new = old.clone(),
        (Value::Object(old), Value::Object(new)) => {
            for (name, new) in new {
                copy_hashes(old.get(name).unwrap_or(&Value::Null), new);
            }
        }
        (Value::Array(old), Value::Array(new)) => {
            for (old, new) in old.iter().zip(new) {
                copy_hashes(old, new);
            }
        }
        _ => {}
    }
}
