//! Validates object metadata: name, labels, annotations, owner references and finalizers.
use crate::kind::Kind;
use crate::kinds::strategy::Strategy;
use crate::unstructured::{items, text};
use crate::validation::checks::{immutable, invalid_each, optional_name, texts};
use crate::validation::errors::FieldErrors;
use crate::validation::{annotations, labels, names};
use serde_json::Value;
use std::collections::BTreeSet;

/// Finalizers that need no domain prefix.
const STANDARD_FINALIZERS: [&str; 3] = ["orphan", "foregroundDeletion", "kubernetes"];
const BOTH_POLICIES: &str = "finalizer orphan and foregroundDeletion cannot be both set";

pub(crate) fn validate_create(
    kind: &Kind,
    strategy: &Strategy,
    value: &Value,
    errors: &mut FieldErrors,
) {
    let meta = &value["metadata"];
    let check = |name: &str| (strategy.validate_name)(kind, name);
    let prefix = text(meta, "generateName");
    if !prefix.is_empty() {
        invalid_each(
            "metadata.generateName",
            prefix,
            check(&names::mask_trailing_dash(prefix)),
            errors,
        );
    }
    let name = text(meta, "name");
    if name.is_empty() {
        errors.required("metadata.name", "name or generateName is required");
    } else {
        invalid_each("metadata.name", name, check(name), errors);
    }
    labels::validate(meta, "labels", "metadata.labels", errors);
    labels::validate_annotations(meta, "metadata.annotations", errors);
    annotations::validate(strategy.annotations, &Value::Null, meta, "metadata", errors);
    validate_owner_references(meta, errors);
    validate_finalizers(strategy, meta, errors);
}

pub(crate) fn validate_update(
    strategy: &Strategy,
    old: &Value,
    new: &Value,
    errors: &mut FieldErrors,
) {
    let old = &old["metadata"];
    let new = &new["metadata"];
    for field in ["name", "namespace", "uid", "creationTimestamp"] {
        immutable(&old[field], &new[field], &format!("metadata.{field}"), errors);
    }
    validate_changes(strategy, old, new, errors);
}

/// Validates the fields in which the metadata `new` differs from the metadata `old`. The others
/// were validated when they were written.
pub(crate) fn validate_changes(
    strategy: &Strategy,
    old: &Value,
    new: &Value,
    errors: &mut FieldErrors,
) {
    if old["generateName"] != new["generateName"] {
        optional_name(new, "generateName", "metadata", names::path_segment, errors);
    }
    if old["labels"] != new["labels"] {
        labels::validate(new, "labels", "metadata.labels", errors);
    }
    if old["annotations"] != new["annotations"] {
        labels::validate_annotations(new, "metadata.annotations", errors);
        annotations::validate(strategy.annotations, old, new, "metadata", errors);
    }
    if old["finalizers"] != new["finalizers"] {
        validate_added_finalizers(old, new, errors);
    }
    if old["ownerReferences"] != new["ownerReferences"] {
        validate_owner_references(new, errors);
    }
}

/// Validates `apiVersion`, `kind` and `metadata` of the embedded resource at `path`.
pub(crate) fn validate_embedded(value: &Value, path: &str, errors: &mut FieldErrors) {
    for field in ["apiVersion", "kind"] {
        let at = format!("{path}.{field}");
        match &value[field] {
            Value::Null => errors.required(at, "must not be empty"),
            Value::String(text) if text.is_empty() => {
                errors.invalid_text(at, "", "must not be empty")
            }
            Value::String(text) if field == "kind" => {
                let details = names::label_1035(&text.to_lowercase());
                if !details.is_empty() {
                    let detail = format!(
                        "may have mixed case, but should otherwise match: {}",
                        details.join(",")
                    );
                    errors.invalid_text(at, text, &detail);
                }
            }
            Value::String(text) if text.matches('/').count() > 1 => {
                errors.invalid_text(at, text, &format!("unexpected GroupVersion string: {text}"));
            }
            Value::String(_) => {}
            other => errors.invalid(at, other, "must be a string"),
        }
    }
    let meta = &value["metadata"];
    let path = format!("{path}.metadata");
    match meta {
        Value::Null => return,
        Value::Object(_) => {}
        other => return errors.invalid(path, other, "must be an object"),
    }
    for field in ["name", "generateName"] {
        let name = text(meta, field);
        invalid_each(&format!("{path}.{field}"), name, names::path_segment(name), errors);
    }
    let space = text(meta, "namespace");
    if !space.is_empty() {
        invalid_each(&format!("{path}.namespace"), space, names::label(space), errors);
    }
    labels::validate(meta, "labels", &format!("{path}.labels"), errors);
    labels::validate_annotations(meta, &format!("{path}.annotations"), errors);
}

fn validate_owner_references(meta: &Value, errors: &mut FieldErrors) {
    let path = "metadata.ownerReferences";
    let mut first: Option<String> = None;
    for owner in items(meta, "ownerReferences") {
        let version = text(owner, "apiVersion");
        let kind = text(owner, "kind");
        if version.is_empty() || version.ends_with('/') {
            errors.invalid_text(format!("{path}.apiVersion"), version, "version must not be empty");
        }
        for (field, detail) in [
            ("kind", "kind must not be empty"),
            ("name", "name must not be empty"),
            ("uid", "uid must not be empty"),
        ] {
            if text(owner, field).is_empty() {
                errors.invalid_text(format!("{path}.{field}"), "", detail);
            }
        }
        if (version, kind) == ("v1", "Event") {
            errors.invalid(path, owner, "/v1, Kind=Event is disallowed from being an owner");
        }
        if owner["controller"] == true {
            let this = format!("{kind}/{}", text(owner, "name"));
            match &first {
                None => first = Some(this),
                Some(first) => {
                    let detail = format!(
                        "Only one reference can have Controller set to true. Found \"true\" in \
                         references for {first} and {this}"
                    );
                    errors.invalid(path, &meta["ownerReferences"], &detail);
                }
            }
        }
    }
}

fn validate_finalizers(strategy: &Strategy, meta: &Value, errors: &mut FieldErrors) {
    let path = "metadata.finalizers";
    let list: Vec<&str> = items(meta, "finalizers").iter().filter_map(Value::as_str).collect();
    for finalizer in &list {
        invalid_each(path, finalizer, names::qualified(finalizer), errors);
        if !strategy.unqualified_finalizers
            && !finalizer.contains('/')
            && !STANDARD_FINALIZERS.contains(finalizer)
        {
            let detail = "name is neither a standard finalizer name nor is it fully qualified";
            errors.invalid_text(path, finalizer, detail);
        }
    }
    if has_both_policies(meta) {
        errors.invalid(path, &meta["finalizers"], BOTH_POLICIES);
    }
}

/// As in Kubernetes, an update may add a finalizer without a domain.
fn validate_added_finalizers(old: &Value, new: &Value, errors: &mut FieldErrors) {
    let path = "metadata.finalizers";
    let known: BTreeSet<&str> = texts(old, "finalizers").into_iter().collect();
    for finalizer in texts(new, "finalizers") {
        if !known.contains(finalizer) {
            invalid_each(path, finalizer, names::qualified(finalizer), errors);
        }
    }
    if has_both_policies(new) && !has_both_policies(old) {
        errors.invalid(path, &new["finalizers"], BOTH_POLICIES);
    }
}

fn has_both_policies(meta: &Value) -> bool {
    let finalizers = texts(meta, "finalizers");
    finalizers.contains(&"orphan") && finalizers.contains(&"foregroundDeletion")
}
