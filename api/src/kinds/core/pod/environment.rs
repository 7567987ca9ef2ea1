//! Validates environment variables, and the downward API references in variables and volumes.
use crate::unstructured::{items, text};
use crate::validation::checks::{child_path, invalid_each, one_of, require_text};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use serde_json::Value;
use std::cell::LazyCell;
use std::collections::BTreeMap;

/// Pod fields that an environment variable may refer to.
const FIELDS: [&str; 9] = [
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
    "spec.nodeName",
    "spec.serviceAccountName",
    "status.hostIP",
    "status.hostIPs",
    "status.podIP",
    "status.podIPs",
];
/// Pod fields that a downward API volume may refer to.
const FILE_FIELDS: [&str; 5] = [
    "metadata.annotations",
    "metadata.labels",
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
];
/// All known field paths. An unknown path gets a different error than a known but unsupported one.
const FIELD_LABELS: [&str; 14] = [
    "metadata.annotations",
    "metadata.labels",
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
    "spec.nodeName",
    "spec.restartPolicy",
    "spec.schedulerName",
    "spec.serviceAccountName",
    "status.hostIP",
    "status.hostIPs",
    "status.phase",
    "status.podIP",
    "status.podIPs",
];
/// Resources that a `resourceFieldRef` may name, in addition to huge pages of any size.
const RESOURCE_FIELDS: [&str; 6] = [
    "limits.cpu",
    "limits.ephemeral-storage",
    "limits.memory",
    "requests.cpu",
    "requests.ephemeral-storage",
    "requests.memory",
];

/// Validates `env` and `envFrom` of a container.
pub(crate) fn validate(container: &Value, path: &str, errors: &mut FieldErrors) {
    for (index, variable) in items(container, "env").iter().enumerate() {
        validate_variable(variable, &format!("{path}.env[{index}]"), errors);
    }
    for (index, source) in items(container, "envFrom").iter().enumerate() {
        validate_env_from(source, &format!("{path}.envFrom[{index}]"), errors);
    }
}

/// A variable from a file must name an emptyDir of the pod.
pub(crate) fn validate_file_volumes(spec: &Value, path: &str, errors: &mut FieldErrors) {
    let volumes = LazyCell::new(|| {
        let volumes = items(spec, "volumes").iter();
        volumes
            .map(|one| (text(one, "name"), one["emptyDir"].is_object()))
            .collect::<BTreeMap<_, _>>()
    });
    for list in ["initContainers", "containers", "ephemeralContainers"] {
        for (index, container) in items(spec, list).iter().enumerate() {
            for (at, variable) in items(container, "env").iter().enumerate() {
                let Some(source) = variable["valueFrom"].get("fileKeyRef") else { continue };
                let name = text(source, "volumeName");
                let field =
                    format!("{path}.{list}[{index}].env[{at}].valueFrom.fileKeyRef.volumeName");
                match volumes.get(name) {
                    Some(true) => {}
                    Some(false) => errors.invalid_text(
                        field,
                        name,
                        "referenced volume must be of type emptyDir",
                    ),
                    None => errors.not_found(field, name),
                }
            }
        }
    }
}

fn validate_variable(variable: &Value, path: &str, errors: &mut FieldErrors) {
    let name = require_text(variable, "name", path, errors);
    if !name.is_empty() {
        invalid_each(&child_path(path, "name"), name, names::variable(name), errors);
    }
    let from = &variable["valueFrom"];
    if from.is_null() {
        return;
    }
    let path = child_path(path, "valueFrom");
    if from["fieldRef"].is_object() {
        validate_field_ref(&from["fieldRef"], &child_path(&path, "fieldRef"), &FIELDS, errors);
    }
    if from["resourceFieldRef"].is_object() {
        validate_resource_field_ref(
            &from["resourceFieldRef"],
            &child_path(&path, "resourceFieldRef"),
            errors,
        );
    }
    for source in
        ["configMapKeyRef", "secretKeyRef"].into_iter().filter(|source| from[*source].is_object())
    {
        let path = child_path(&path, source);
        let name = text(&from[source], "name");
        invalid_each(&child_path(&path, "name"), name, names::subdomain(name), errors);
        let key = require_text(&from[source], "key", &path, errors);
        if !key.is_empty() {
            invalid_each(&child_path(&path, "key"), key, names::config_key(key), errors);
        }
    }
    if from["fileKeyRef"].is_object() {
        let path = child_path(&path, "fileKeyRef");
        for field in ["key", "volumeName", "path"] {
            let value = require_text(&from["fileKeyRef"], field, &path, errors);
            let problems = match field {
                _ if value.is_empty() => continue,
                "key" => names::variable(value),
                "volumeName" => names::label(value),
                _ if value.split('/').any(|part| part == "..") => {
                    vec!["must not contain '..'".into()]
                }
                _ => continue,
            };
            invalid_each(&child_path(&path, field), value, problems, errors);
        }
    }
    let sources = from.as_object().map_or(0, serde_json::Map::len);
    if sources == 0 {
        let detail = "must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef` or \
            `secretKeyRef`";
        errors.invalid_text(path, "", detail);
    } else if !text(variable, "value").is_empty() {
        errors.invalid_text(path, "", "may not be specified when `value` is not empty");
    } else if sources > 1 {
        errors.invalid_text(path, "", "may not have more than one field specified at a time");
    }
}

fn validate_env_from(source: &Value, path: &str, errors: &mut FieldErrors) {
    let prefix = text(source, "prefix");
    if !prefix.is_empty() {
        invalid_each(&child_path(path, "prefix"), prefix, names::variable(prefix), errors);
    }
    let found: Vec<&str> = ["configMapRef", "secretRef"]
        .into_iter()
        .filter(|field| source[*field].is_object())
        .collect();
    match found[..] {
        [] => errors.invalid_text(path, "", "must specify one of: `configMapRef` or `secretRef`"),
        [one] => {
            require_text(&source[one], "name", &child_path(path, one), errors);
        }
        _ => errors.invalid_text(path, "", "may not have more than one field specified at a time"),
    }
}

/// Validates the `fieldRef` of a downward API file.
pub(crate) fn validate_volume_field_ref(reference: &Value, path: &str, errors: &mut FieldErrors) {
    validate_field_ref(reference, path, &FILE_FIELDS, errors);
}

fn validate_field_ref(reference: &Value, path: &str, known: &[&str], errors: &mut FieldErrors) {
    require_text(reference, "apiVersion", path, errors);
    let field_path = require_text(reference, "fieldPath", path, errors);
    if field_path.is_empty() {
        return;
    }
    let version = text(reference, "apiVersion");
    let of_map = field_path.strip_suffix("']").and_then(|path| path.split_once("['"));
    let label = match (version, of_map) {
        ("v1", Some(("metadata.annotations" | "metadata.labels", key))) => {
            invalid_each(path, key, names::qualified(&key.to_lowercase()), errors);
            return;
        }
        ("v1", Some(_)) => Err(format!("field label does not support subscript: {field_path}")),
        ("v1", None) if field_path == "spec.host" => Ok("spec.nodeName"),
        ("v1", None) if FIELD_LABELS.contains(&field_path) => Ok(field_path),
        ("v1", None) => Err(format!("field label not supported: {field_path}")),
        _ => Err(format!("unsupported pod version: {version}")),
    };
    match label {
        Err(detail) => errors.invalid_text(
            child_path(path, "fieldPath"),
            field_path,
            &format!("error converting fieldPath: {detail}"),
        ),
        Ok(label) if !known.contains(&field_path) => {
            one_of(&child_path(path, "fieldPath"), label, known, errors)
        }
        Ok(_) => {}
    }
}

/// Validates a `resourceFieldRef`.
pub(crate) fn validate_resource_field_ref(reference: &Value, path: &str, errors: &mut FieldErrors) {
    let name = require_text(reference, "resource", path, errors);
    let huge =
        ["limits.hugepages-", "requests.hugepages-"].iter().any(|kind| name.starts_with(kind));
    if !name.is_empty() && !huge {
        one_of(&child_path(path, "resource"), name, &RESOURCE_FIELDS, errors);
    }
}
