//! ConfigMap: configuration data for pods.
use crate::kinds::strategy::{QuotaEvaluator, Strategy};
use crate::table::cells;
use crate::table::column::Column;
use crate::unstructured::text;
use crate::validation::checks::{entries, invalid_each};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use serde_json::Value;

pub const STRATEGY: Strategy = Strategy {
    resource: "configmaps",
    validate: |_, object, errors| validate(object, errors),
    validate_update: |_, old, new, errors| validate_update(old, new, errors),
    warnings,
    columns: COLUMNS,
    quota: QuotaEvaluator::CountWithAlias,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::count("Data", "The number of keys.", |object| {
        cells::count(&object["data"]) + cells::count(&object["binaryData"])
    }),
    Column::AGE,
];

const MARKED_IMMUTABLE: &str = "field is immutable when `immutable` is set";
/// Bytes of all values of one ConfigMap or Secret.
pub(crate) const DATA_BYTES_MAX: usize = 1024 * 1024;

/// k3s and AKS import this ConfigMap of `kube-system` into the configuration of their CoreDNS.
const COREDNS_CUSTOM: &str = "coredns-custom";
const COREDNS_CUSTOM_WARNING: &str = "Rutter's name servers do not read coredns-custom: to forward \
    a domain, set stubDomains in the ConfigMap kube-dns; for names of your own, use hostAliases, \
    or set the part `dns: coredns` and install CoreDNS";

fn warnings(config_map: &Value) -> Vec<String> {
    let metadata = &config_map["metadata"];
    if text(metadata, "name") == COREDNS_CUSTOM && text(metadata, "namespace") == "kube-system" {
        return vec![COREDNS_CUSTOM_WARNING.into()];
    }
    crate::parts::warnings(config_map)
}

fn validate(value: &Value, errors: &mut FieldErrors) {
    let mut bytes = 0;
    for (key, data) in entries(value, "data") {
        let path = format!("data[{key}]");
        invalid_each(&path, key, names::config_key(key), errors);
        if value["binaryData"].get(key).is_some() {
            errors.invalid_text(path, key, "duplicate of key present in binaryData");
        }
        bytes += data.as_str().map_or(0, str::len);
    }
    for (key, data) in entries(value, "binaryData") {
        invalid_each(&format!("binaryData[{key}]"), key, names::config_key(key), errors);
        bytes += decoded_len(data);
    }
    if bytes > DATA_BYTES_MAX {
        errors.too_long("[]", DATA_BYTES_MAX);
    }
    if errors.has_own_rules() {
        crate::parts::validate(value, errors);
    }
}

/// Returns the decoded length of a base64 value.
pub(crate) fn decoded_len(data: &Value) -> usize {
    let text = data.as_str().unwrap_or_default();
    text.len() / 4 * 3
        - text.bytes().rev().take_while(|byte| *byte == b'=').count().min(text.len() / 4 * 3)
}

fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    validate_immutable_data(old, new, &["data", "binaryData"], errors);
}

pub(crate) fn validate_immutable_data(
    old: &Value,
    new: &Value,
    fields: &[&str],
    errors: &mut FieldErrors,
) {
    if old["immutable"] != true {
        return;
    }
    if new["immutable"] != true {
        errors.forbidden("immutable", MARKED_IMMUTABLE);
    }
    for field in fields.iter().filter(|field| old[**field] != new[**field]) {
        errors.forbidden(*field, MARKED_IMMUTABLE);
    }
}
