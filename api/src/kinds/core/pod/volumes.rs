//! Validates the volume sources of pods and PersistentVolumes.
use crate::kinds::core::persistent_volume_claim::validate_template;
use crate::kinds::core::pod::environment;
use crate::quantity::Quantity;
use crate::unstructured::{items, text};
use crate::validation::checks::{
    child_path, invalid_each, number, optional_one_of, require_name, require_text,
    validate_driver_name,
};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The volume sources with their required fields, in the order in which Kubernetes checks them.
const SOURCES: [(&str, &[&str]); 30] = [
    ("emptyDir", &[]),
    ("hostPath", &["path"]),
    ("gitRepo", &["repository"]),
    ("gcePersistentDisk", &["pdName"]),
    ("awsElasticBlockStore", &["volumeID"]),
    ("secret", &["secretName"]),
    ("nfs", &["server", "path"]),
    ("iscsi", &["targetPortal", "iqn"]),
    ("glusterfs", &["endpoints", "path"]),
    ("flocker", &[]),
    ("persistentVolumeClaim", &["claimName"]),
    ("rbd", &["image"]),
    ("cinder", &["volumeID"]),
    ("cephfs", &[]),
    ("quobyte", &["registry", "volume"]),
    ("downwardAPI", &[]),
    ("fc", &[]),
    ("flexVolume", &["driver"]),
    ("configMap", &["name"]),
    ("azureFile", &["secretName", "shareName"]),
    ("vsphereVolume", &["volumePath"]),
    ("photonPersistentDisk", &["pdID"]),
    ("portworxVolume", &["volumeID"]),
    ("azureDisk", &["diskName", "diskURI"]),
    ("storageos", &[]),
    ("projected", &[]),
    ("scaleIO", &["gateway", "system", "volumeName"]),
    ("csi", &[]),
    ("ephemeral", &[]),
    ("image", &[]),
];
const HOST_PATHS: [&str; 8] = [
    "",
    "BlockDevice",
    "CharDevice",
    "Directory",
    "DirectoryOrCreate",
    "File",
    "FileOrCreate",
    "Socket",
];
const MODE_RANGE: &str = "must be a number between 0 and 0777 (octal), both inclusive";

/// Whether a field name is a volume source.
pub(crate) fn is_source(field: &str) -> bool {
    field == "local" || SOURCES.iter().any(|(source, _)| *source == field)
}

/// Validates a pod's volume, which must have exactly one source.
fn validate_volume(volume: &Value, path: &str, errors: &mut FieldErrors) {
    let mut found = 0;
    for (source, needed) in SOURCES.iter().filter(|(source, _)| volume[*source].is_object()) {
        found += 1;
        if found > 1 {
            errors.forbidden(child_path(path, source), "may not specify more than 1 volume type");
            continue;
        }
        validate_source(source, &volume[*source], needed, &child_path(path, source), errors);
    }
    if found == 0 {
        errors.required(path, "must specify a volume type");
    }
}

fn validate_source(
    kind: &str,
    source: &Value,
    needed: &[&str],
    path: &str,
    errors: &mut FieldErrors,
) {
    for field in needed {
        require_text(source, field, path, errors);
    }
    match kind {
        "emptyDir" => {
            let limit = text(source, "sizeLimit");
            if Quantity::parse(limit).is_ok_and(|limit| limit.is_negative()) {
                let detail = "SizeLimit field must be a valid resource quantity";
                errors.forbidden(child_path(path, "sizeLimit"), detail);
            }
        }
        "hostPath" => {
            validate_no_backsteps(text(source, "path"), &child_path(path, "path"), errors);
            optional_one_of(source, "type", path, &HOST_PATHS, errors);
        }
        "gitRepo" => validate_descending_path(
            text(source, "directory"),
            &child_path(path, "directory"),
            errors,
        ),
        "nfs" => {
            let file_path = text(source, "path");
            if !file_path.is_empty() && !file_path.starts_with('/') {
                errors.invalid_text(
                    child_path(path, "path"),
                    file_path,
                    "must be an absolute path",
                );
            }
        }
        "gcePersistentDisk" | "awsElasticBlockStore" => {
            let partition = number(source, "partition");
            if !(0..=255).contains(&partition) {
                let detail = "must be between 0 and 255, inclusive";
                errors.invalid(child_path(path, "partition"), &partition.into(), detail);
            }
        }
        "rbd" | "cephfs" if items(source, "monitors").is_empty() => {
            errors.required(child_path(path, "monitors"), "");
        }
        "secret" | "configMap" | "downwardAPI" => validate_files(kind, source, path, errors),
        "projected" => validate_projected(source, path, errors),
        "ephemeral" => {
            if source["volumeClaimTemplate"].is_null() {
                errors.required(child_path(path, "volumeClaimTemplate"), "");
            } else {
                validate_template(
                    &source["volumeClaimTemplate"],
                    &child_path(path, "volumeClaimTemplate"),
                    errors,
                );
            }
        }
        "csi" => validate_csi(source, path, errors),
        "image" => optional_one_of(
            source,
            "pullPolicy",
            path,
            &["Always", "IfNotPresent", "Never"],
            errors,
        ),
        _ => {}
    }
}

fn validate_csi(source: &Value, path: &str, errors: &mut FieldErrors) {
    validate_driver_name(text(source, "driver"), &child_path(path, "driver"), errors);
    for (path, secret) in csi_secrets(source, path) {
        require_name(secret, "name", &path, names::subdomain, errors);
    }
}

/// The references that Kubernetes validates, with their paths.
fn csi_secrets<'a>(source: &'a Value, path: &str) -> impl Iterator<Item = (String, &'a Value)> {
    let calls = ["controllerPublish", "controllerExpand", "nodePublish", "nodeExpand"];
    calls.into_iter().filter_map(move |call| {
        let field = format!("{call}SecretRef");
        source.get(&field).map(|secret| (child_path(path, &field), secret))
    })
}

fn validate_mode(value: &Value, path: String, errors: &mut FieldErrors) {
    if value.as_i64().is_some_and(|mode| !(0..=0o777).contains(&mode)) {
        errors.invalid(path, value, MODE_RANGE);
    }
}

/// Validates a source whose items become files.
fn validate_files(kind: &str, source: &Value, path: &str, errors: &mut FieldErrors) {
    validate_mode(&source["defaultMode"], child_path(path, "defaultMode"), errors);
    for (index, item) in items(source, "items").iter().enumerate() {
        let path = format!("{path}.items[{index}]");
        if kind == "downwardAPI" {
            validate_downward_api_file(item, &path, errors);
        } else {
            require_text(item, "key", &path, errors);
            validate_file_path(text(item, "path"), &child_path(&path, "path"), errors);
        }
        validate_mode(&item["mode"], child_path(&path, "mode"), errors);
    }
}

fn validate_downward_api_file(item: &Value, path: &str, errors: &mut FieldErrors) {
    validate_file_path(text(item, "path"), &child_path(path, "path"), errors);
    let field = &item["fieldRef"];
    let resource = &item["resourceFieldRef"];
    if field.is_object() {
        environment::validate_volume_field_ref(field, &child_path(path, "fieldRef"), errors);
        if resource.is_object() {
            let detail = "fieldRef and resourceFieldRef can not be specified simultaneously";
            errors.invalid_text(path, "resource", detail);
        }
    } else if resource.is_object() {
        if text(resource, "containerName").is_empty() {
            errors.required(child_path(&child_path(path, "resourceFieldRef"), "containerName"), "");
        } else {
            environment::validate_resource_field_ref(
                resource,
                &child_path(path, "resourceFieldRef"),
                errors,
            );
        }
    } else {
        errors.required(path, "one of fieldRef and resourceFieldRef is required");
    }
}

fn validate_projected(source: &Value, path: &str, errors: &mut FieldErrors) {
    validate_mode(&source["defaultMode"], child_path(path, "defaultMode"), errors);
    let mut paths = BTreeSet::new();
    for (index, part) in items(source, "sources").iter().enumerate() {
        let path = format!("{path}.sources[{index}]");
        let kinds =
            ["secret", "configMap", "downwardAPI", "serviceAccountToken", "clusterTrustBundle"];
        for (nth, kind) in kinds.into_iter().filter(|kind| part[*kind].is_object()).enumerate() {
            let inner = &part[kind];
            let path = child_path(&path, kind);
            if nth > 0 {
                errors.forbidden(path, "may not specify more than 1 volume type");
                continue;
            }
            match kind {
                "serviceAccountToken" => validate_token(inner, &path, errors),
                "clusterTrustBundle" => {
                    validate_file_path(text(inner, "path"), &child_path(&path, "path"), errors)
                }
                _ => {
                    if kind != "downwardAPI" {
                        require_text(inner, "name", &path, errors);
                    }
                    validate_files(kind, inner, &path, errors);
                }
            }
            let file_path =
                std::iter::once(inner).chain(items(inner, "items")).map(|item| text(item, "path"));
            for file_path in file_path.filter(|file_path| !file_path.is_empty()) {
                if !paths.insert(file_path) {
                    let detail = "conflicting duplicate paths";
                    errors.invalid_text(path.as_str(), file_path, detail);
                }
            }
        }
    }
}

fn validate_token(token: &Value, path: &str, errors: &mut FieldErrors) {
    let seconds = &token["expirationSeconds"];
    let field = child_path(path, "expirationSeconds");
    match seconds.as_i64() {
        Some(short) if short < 600 => {
            errors.invalid(field, seconds, "may not specify a duration less than 10 minutes");
        }
        Some(long) if long > 1 << 32 => {
            errors.invalid(field, seconds, "may not specify a duration larger than 2^32 seconds");
        }
        _ => {}
    }
    validate_file_path(text(token, "path"), &child_path(path, "path"), errors);
}

/// Validates a file path, which must stay inside the volume.
fn validate_file_path(file: &str, path: &str, errors: &mut FieldErrors) {
    if file.is_empty() {
        errors.required(path, "");
    } else if file.starts_with("..") && !file.starts_with("../") && file != ".." {
        errors.invalid_text(path, file, "must not start with '..'");
    } else {
        validate_descending_path(file, path, errors);
    }
}

/// Checks that a path is relative and has no `..`.
pub(crate) fn validate_descending_path(file: &str, path: &str, errors: &mut FieldErrors) {
    if file.starts_with('/') {
        errors.invalid_text(path, file, "must be a relative path");
    }
    validate_no_backsteps(file, path, errors);
}

fn validate_no_backsteps(file: &str, path: &str, errors: &mut FieldErrors) {
    if file.split('/').any(|part| part == "..") {
        errors.invalid_text(path, file, "must not contain '..'");
    }
}

/// Validates the source of a PersistentVolume, which is inlined in its spec.
pub(crate) fn validate_persistent_source(spec: &Value, path: &str, errors: &mut FieldErrors) {
    let mut found = 0;
    let durable = |source: &str| {
        !matches!(
            source,
            "emptyDir"
                | "gitRepo"
                | "secret"
                | "persistentVolumeClaim"
                | "downwardAPI"
                | "configMap"
                | "projected"
                | "ephemeral"
                | "image"
        )
    };
    for (source, needed) in
        SOURCES.iter().filter(|(source, _)| durable(source) && spec[*source].is_object())
    {
        found += 1;
        if found > 1 {
            errors.forbidden(child_path(path, source), "may not specify more than 1 volume type");
            continue;
        }
        validate_source(source, &spec[*source], needed, &child_path(path, source), errors);
        if *source == "csi" {
            require_text(&spec["csi"], "volumeHandle", &child_path(path, "csi"), errors);
            for (path, secret) in csi_secrets(&spec["csi"], &child_path(path, "csi")) {
                require_name(secret, "namespace", &path, names::label, errors);
            }
        }
    }
    let local = &spec["local"];
    if local.is_object() {
        found += 1;
        if found > 1 {
            errors.forbidden(child_path(path, "local"), "may not specify more than 1 volume type");
        }
        let file_path = require_text(local, "path", &child_path(path, "local"), errors);
        validate_no_backsteps(file_path, &format!("{path}.local.path"), errors);
        if spec["nodeAffinity"].is_null() {
            errors
                .required(child_path(path, "nodeAffinity"), "Local volume requires node affinity");
        }
    }
    if found == 0 {
        errors.required(path, "must specify a volume type");
    }
    if spec["hostPath"]["path"] == "/" && spec["persistentVolumeReclaimPolicy"] == "Recycle" {
        let detail = "may not be 'recycle' for a hostPath mount of '/'";
        errors.forbidden(child_path(path, "persistentVolumeReclaimPolicy"), detail);
    }
}

/// Validates a pod's volumes and returns them by their names, which must be unique.
pub(crate) fn validate<'a>(
    spec: &'a Value,
    path: &str,
    errors: &mut FieldErrors,
) -> BTreeMap<&'a str, &'a Value> {
    let mut names = BTreeMap::new();
    for (index, volume) in items(spec, "volumes").iter().enumerate() {
        let path = format!("{path}.volumes[{index}]");
        let name = text(volume, "name");
        if name.is_empty() {
            errors.required(child_path(&path, "name"), "");
        } else {
            invalid_each(&child_path(&path, "name"), name, names::label(name), errors);
            if names.insert(name, volume).is_some() {
                errors.duplicate(child_path(&path, "name"), &volume["name"]);
            }
        }
        validate_volume(volume, &path, errors);
    }
    names
}
