//! Validates the names, scope and versions of a CustomResourceDefinition. `schema::structural`
//! validates its schemas.
use crate::kinds::apiextensions::custom_resource_definition::names::established;
use crate::kinds::apiextensions::custom_resource_definition::{approval, conversion, version};
use crate::kinds::names::builtin;
use crate::schema::structural::RuleLinter;
use crate::status::qualified;
use crate::unstructured::{items, text};
use crate::validation::checks::{immutable, one_of, require_text};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use serde_json::Value;
use std::collections::BTreeSet;

/// Internal storage resources, whose names no CRD may use.
const RESERVED: [&str; 6] = [
    model::cluster::RESOURCE,
    "containerlogs.rutter.dev",
    "memories.rutter.dev",
    "bindreviews.rutter.dev",
    "ingresshosts.rutter.dev",
    "nodeports.rutter.dev",
];

pub(crate) fn validate(value: &Value, errors: &mut FieldErrors) {
    let spec = &value["spec"];
    validate_object_name(value, errors);
    let group = require_text(spec, "group", "spec", errors);
    if !group.is_empty() {
        let details = names::subdomain(group);
        if !details.is_empty() {
            errors.invalid_text("spec.group", group, &details.join(","));
        } else if !group.contains('.') {
            errors.invalid_text("spec.group", group, "should be a domain with at least one dot");
        }
    }
    match text(spec, "scope") {
        "" => errors.required("spec.scope", ""),
        scope => one_of("spec.scope", scope, &["Cluster", "Namespaced"], errors),
    }
    validate_versions(spec, errors);
    for field in ["plural", "singular", "kind", "listKind"] {
        require_text(&spec["names"], field, "spec.names", errors);
    }
    validate_names(&spec["names"], "spec.names", errors);
    if spec["preserveUnknownFields"] == true {
        let detail = "cannot set to true, set x-kubernetes-preserve-unknown-fields to true in \
            spec.versions[*].schema instead";
        errors.invalid("spec.preserveUnknownFields", &true.into(), detail);
    }
    conversion::validate(&spec["conversion"], errors);
    validate_names(&value["status"]["acceptedNames"], "status.acceptedNames", errors);
    validate_stored_versions(value, errors);
}

/// Compiles the rules of an otherwise valid definition. A stored schema is not checked again, so a
/// definition with a rule that an earlier version accepted can still be updated.
pub(crate) fn validate_rules(
    old: Option<&Value>,
    new: &Value,
    effort: &cel::Effort,
    errors: &mut FieldErrors,
) {
    if !errors.causes.is_empty() {
        return;
    }
    let stored = old.map_or(&[][..], |old| items(&old["spec"], "versions"));
    let mut linter = RuleLinter::new(effort, errors);
    for (index, version) in items(&new["spec"], "versions").iter().enumerate() {
        let is_stored =
            |old: &Value| old["name"] == version["name"] && old["schema"] == version["schema"];
        if !stored.iter().any(is_stored) {
            let path = format!("spec.versions[{index}].schema.openAPIV3Schema");
            linter.check(&version["schema"]["openAPIV3Schema"], &path);
        }
    }
}

/// The CRD's name is the storage resource of its objects, so it must not collide with another
/// resource.
fn validate_object_name(value: &Value, errors: &mut FieldErrors) {
    let group = text(&value["spec"], "group");
    let plural = text(&value["spec"]["names"], "plural");
    let name = text(&value["metadata"], "name");
    if name != format!("{plural}.{group}") {
        errors.invalid_text("metadata.name", name, "must be spec.names.plural+\".\"+spec.group");
    }
    let resource = qualified(group, plural);
    if RESERVED.contains(&resource.as_str())
        || builtin().iter().any(|kind| *kind.resource == *resource)
    {
        errors.forbidden("metadata.name", "this name is reserved for a built-in resource");
    }
}

fn validate_versions(spec: &Value, errors: &mut FieldErrors) {
    let versions = items(spec, "versions");
    let mut seen = BTreeSet::new();
    let mut unique = true;
    for (index, one) in versions.iter().enumerate() {
        if one["schema"]["openAPIV3Schema"].is_null() {
            errors.required(
                format!("spec.versions[{index}].schema.openAPIV3Schema"),
                "schemas are required",
            );
        }
    }
    for (index, one) in versions.iter().enumerate() {
        let name = text(one, "name");
        let path = format!("spec.versions[{index}]");
        validate_label(&format!("{path}.name"), name, errors);
        unique &= seen.insert(name);
        version::validate(one, &path, errors);
    }
    let names = || versions.iter().map(|version| version["name"].clone()).collect();
    if !unique {
        errors.invalid("spec.versions", &names(), "must contain unique version names");
    }
    if versions.iter().filter(|version| version["storage"] == true).count() != 1 {
        errors.invalid(
            "spec.versions",
            &names(),
            "must have exactly one version marked as storage version",
        );
    }
}

fn validate_label(path: &str, name: &str, errors: &mut FieldErrors) {
    let details = names::label_1035(name);
    if !details.is_empty() {
        errors.invalid_text(path, name, &details.join(","));
    }
}

fn validate_names(names: &Value, path: &str, errors: &mut FieldErrors) {
    for field in ["plural", "singular", "kind", "listKind"] {
        let path = format!("{path}.{field}");
        let name = text(names, field);
        if name.is_empty() {
            continue;
        }
        if !field.ends_with("ind") {
            validate_label(&path, name, errors);
            continue;
        }
        let details = names::label_1035(&name.to_lowercase());
        if !details.is_empty() {
            let detail =
                format!("may have mixed case, but should otherwise match: {}", details.join(","));
            errors.invalid_text(path, name, &detail);
        }
    }
    for (index, name) in items(names, "shortNames").iter().enumerate() {
        validate_label(
            &format!("{path}.shortNames[{index}]"),
            name.as_str().unwrap_or_default(),
            errors,
        );
    }
    let kind = text(names, "kind");
    if !kind.is_empty() && kind == text(names, "listKind") {
        errors.invalid_text(
            format!("{path}.listKind"),
            kind,
            "kind and listKind may not be the same",
        );
    }
    for (index, name) in items(names, "categories").iter().enumerate() {
        validate_label(
            &format!("{path}.categories[{index}]"),
            name.as_str().unwrap_or_default(),
            errors,
        );
    }
}

/// Every stored version must still be in `spec.versions`.
fn validate_stored_versions(value: &Value, errors: &mut FieldErrors) {
    let path = "status.storedVersions";
    let stored = items(&value["status"], "storedVersions");
    let list = Value::from(stored.to_vec());
    if stored.is_empty() {
        return errors.invalid(path, &list, "must have at least one stored version");
    }
    let versions = items(&value["spec"], "versions");
    if let Some(missing) =
        versions.iter().find(|one| one["storage"] == true && !stored.contains(&one["name"]))
    {
        let detail = format!("must have the storage version {}", text(missing, "name"));
        errors.invalid(path, &list, &detail);
    }
    for (index, stored_version) in stored.iter().enumerate() {
        if versions.iter().all(|version| version["name"] != *stored_version) {
            let stored_version = stored_version.as_str().unwrap_or_default();
            let detail = format!(
                "missing from spec.versions; {stored_version} was previously a storage version, \
                 and must remain in spec.versions until a \
                 storage migration ensures no data remains persisted in {stored_version} and \
                 removes {stored_version} from status.storedVersions"
            );
            errors.invalid_text(format!("{path}[{index}]"), stored_version, &detail);
        }
    }
}

pub(crate) fn validate_create(value: &Value, errors: &mut FieldErrors) {
    validate_approval(value, None, errors);
}

fn validate_approval(value: &Value, old: Option<&Value>, errors: &mut FieldErrors) {
    if !approval::is_protected(text(&value["spec"], "group")) {
        return;
    }
    let (state, detail) = approval::state(value);
    // An update that leaves the approval state unchanged is allowed.
    if old.is_some_and(|old| approval::state(old).0 == state) {
        return;
    }
    let path = format!("metadata.annotations[{}]", approval::ANNOTATION);
    match state {
        approval::Approval::Missing => errors.required(path, &detail),
        approval::Approval::Invalid => {
            errors.invalid_text(
                path,
                text(&value["metadata"]["annotations"], approval::ANNOTATION),
                &detail,
            );
        }
        _ => {}
    }
}

pub(crate) fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    let before = &old["spec"];
    let after = &new["spec"];
    if established(old) {
        immutable(&before["scope"], &after["scope"], "spec.scope", errors);
        immutable(&before["names"]["kind"], &after["names"]["kind"], "spec.names.kind", errors);
    }
    immutable(&before["group"], &after["group"], "spec.group", errors);
    immutable(&before["names"]["plural"], &after["names"]["plural"], "spec.names.plural", errors);
    validate_approval(new, Some(old), errors);
}
