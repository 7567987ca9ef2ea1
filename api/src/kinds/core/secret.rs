//! Secret: confidential data such as passwords, tokens and keys.
mod join_token;

use crate::admission::request::AdmissionRequest;
use crate::format::base64;
use crate::format::base64::encode;
use crate::kinds::core::config_map;
use crate::kinds::field_setters::{object_mut, set};
use crate::kinds::selectable_fields::SelectableField;
use crate::kinds::strategy::{QuotaEvaluator, Strategy};
use crate::status::Status;
use crate::table::cells;
use crate::table::column::Column;
use crate::unstructured::text;
use crate::validation::checks::{entries, immutable, invalid_each};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use model::redaction::REDACTED;
use serde_json::{Value, json};

pub const STRATEGY: Strategy = Strategy {
    resource: "secrets",
    default: |_, object| default(object),
    validate: |_, object, errors| validate(object, errors),
    validate_update: |_, old, new, errors| validate_update(old, new, errors),
    selectable_fields: &[SelectableField::at("type")],
    columns: COLUMNS,
    quota: QuotaEvaluator::CountWithAlias,
    prepare: |request, secret| check_writable(request, secret),
    ..Strategy::NONE
};

/// The annotation of a Secret that was read from the history without its values.
pub const WITHHELD: &str = "history.rutter.dev/values-withheld";

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("Type", "The type of the Secret.", |object, _| {
        cells::text_or(&object["type"], "")
    }),
    Column::count("Data", "The number of keys.", |object| cells::count(&object["data"])),
    Column::AGE,
];

/// `stringData` is write-only: it is merged into `data`.
fn default(value: &mut Value) {
    let Some(object) = value.as_object_mut() else { return };
    if let Some(Value::Object(texts)) = object.remove("stringData")
        && let Some(data) = object_mut(value, "data").as_object_mut()
    {
        data.extend(texts.into_iter().map(|(key, text)| {
            (key, Value::String(encode(text.as_str().unwrap_or_default().as_bytes())))
        }));
    }
    set(value, "type", json!("Opaque"));
}

fn validate(value: &Value, errors: &mut FieldErrors) {
    let mut bytes = 0;
    for (key, data) in entries(value, "data") {
        // YAML reads `{password:hunter2}` as a key without a value.
        let may_be_value = !key.is_empty() && config_map::decoded_len(data) == 0;
        let shown = if may_be_value { REDACTED } else { key };
        invalid_each(&format!("data[{shown}]"), shown, names::config_key(key), errors);
        bytes += config_map::decoded_len(data);
    }
    if bytes > config_map::DATA_BYTES_MAX {
        errors.too_long("data", config_map::DATA_BYTES_MAX);
    }
    let has = |key: &str| value["data"].get(key).is_some();
    let required: &[&str] = match text(value, "type") {
        "kubernetes.io/service-account-token" => {
            let annotation = "kubernetes.io/service-account.name";
            if text(&value["metadata"]["annotations"], annotation).is_empty() {
                errors.required(format!("metadata.annotations[{annotation}]"), "");
            }
            &[]
        }
        "kubernetes.io/dockercfg" => &[".dockercfg"],
        "kubernetes.io/dockerconfigjson" => &[".dockerconfigjson"],
        "kubernetes.io/basic-auth" if !has("username") && !has("password") => {
            &["username", "password"]
        }
        "kubernetes.io/ssh-auth" => &["ssh-privatekey"],
        "kubernetes.io/tls" => &["tls.crt", "tls.key"],
        _ => &[],
    };
    for key in required.iter().filter(|key| !has(key)) {
        errors.required(format!("data[{key}]"), "");
    }
    for key in [".dockercfg", ".dockerconfigjson"]
        .into_iter()
        .filter(|key| required.contains(key) && has(key))
    {
        let bytes = base64::decode(text(&value["data"], key)).unwrap_or_default();
        if serde_json::from_slice::<serde::de::IgnoredAny>(&bytes).is_err() {
            errors.invalid_text(
                format!("data[{key}]"),
                "<secret contents redacted>",
                "invalid json",
            );
        }
    }
}

fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    immutable(&old["type"], &new["type"], "type", errors);
    config_map::validate_immutable_data(old, new, &["data"], errors);
}

/// Rejects a Secret whose values were withheld, because it would erase the stored values, and any
/// change of a join token.
fn check_writable(request: &AdmissionRequest<'_>, secret: &Value) -> Result<(), Status> {
    let mut errors = FieldErrors::default();
    if secret["metadata"]["annotations"].get(WITHHELD).is_some() {
        let reason = "this Secret was read from the past, without its values; fill them in and \
            remove the annotation";
        errors.forbidden(format!("metadata.annotations[{WITHHELD}]"), reason);
    } else if join_token::changes(request.old.unwrap_or(&Value::Null), secret) {
        errors.forbidden("data", "join tokens cannot be written directly; use `rutter token`");
    }
    errors.into_result(request.kind, request.name)
}
