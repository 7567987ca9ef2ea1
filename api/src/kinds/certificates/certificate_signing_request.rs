//! CertificateSigningRequest: asks a signer for an X.509 certificate.
use crate::admission::request::AdmissionRequest;
use crate::format::base64;
use crate::kinds::conditions;
use crate::kinds::field_setters::object_mut;
use crate::kinds::selectable_fields::SelectableField;
use crate::kinds::strategy::{Strategy, SubresourceStrategy, copy_field};
use crate::table::cells;
use crate::table::column::Column;
use crate::unstructured::{items, text};
use crate::user::UserInfo;
use crate::validation::checks::{child_path, invalid_each, one_of, texts};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use serde_json::Value;
use std::collections::BTreeSet;

pub const STRATEGY: Strategy = Strategy {
    resource: "certificatesigningrequests.certificates.k8s.io",
    validate_name: |_, _| Vec::new(),
    validate: |_, object, errors| validate(object, errors),
    validate_update: |_, old, new, errors| validate_update(old, new, "", errors),
    subresources: &[
        SubresourceStrategy {
            validate_update: |_, old, new, errors| validate_update(old, new, "status", errors),
            copy_fields: copy_status,
            ..SubresourceStrategy::STATUS
        },
        SubresourceStrategy {
            name: "approval",
            copy_fields: copy_approval,
            metadata: &["annotations", "labels"],
            validate_update: |_, old, new, errors| validate_update(old, new, "approval", errors),
            ..SubresourceStrategy::NONE
        },
    ],
    selectable_fields: &[SelectableField::at("spec.signerName")],
    columns: COLUMNS,
    reset_fields,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::AGE,
    Column::text("SignerName", "The requested signer.", |object, _| {
        cells::text_or(&object["spec"]["signerName"], "<none>")
    }),
    Column::text("Requestor", "The user who created the request.", |object, _| {
        cells::text_or(&object["spec"]["username"], "")
    }),
    Column::text("RequestedDuration", "The requested lifetime of the certificate.", |object, _| {
        cells::text_or(&object["spec"]["expirationSeconds"], "<none>")
    }),
    Column::text("Condition", "The approval and issuance status.", |object, _| {
        condition_cell(object)
    }),
];

const USAGES: [&str; 23] = [
    "any",
    "cert sign",
    "client auth",
    "code signing",
    "content commitment",
    "crl sign",
    "data encipherment",
    "decipher only",
    "digital signature",
    "email protection",
    "encipher only",
    "ipsec end system",
    "ipsec tunnel",
    "ipsec user",
    "key agreement",
    "key encipherment",
    "microsoft sgc",
    "netscape sgc",
    "ocsp signing",
    "s/mime",
    "server auth",
    "signing",
    "timestamping",
];
const LEGACY_SIGNER: &str = "kubernetes.io/legacy-unknown";
/// The minimum `expirationSeconds`.
const SECONDS_MIN: i64 = 600;
/// Conditions whose status must be `True`.
const DECISIONS: [&str; 3] = ["Approved", "Denied", "Failed"];

fn validate(value: &Value, errors: &mut FieldErrors) {
    let spec = &value["spec"];
    let encoded = text(spec, "request");
    let pem = base64::decode(encoded).unwrap_or_default();
    if !String::from_utf8_lossy(&pem).contains("-----BEGIN CERTIFICATE REQUEST-----") {
        errors.invalid(
            "spec.request",
            &spec["request"],
            "PEM block type must be CERTIFICATE REQUEST",
        );
    }
    let usages = texts(spec, "usages");
    if usages.is_empty() {
        errors.required("spec.usages", "");
    }
    for (index, usage) in usages.iter().enumerate() {
        one_of(&format!("spec.usages[{index}]"), usage, &USAGES, errors);
    }
    let mut seen = BTreeSet::new();
    for (index, usage) in usages.iter().enumerate() {
        if !seen.insert(*usage) {
            errors.duplicate(format!("spec.usages[{index}]"), &(*usage).into());
        }
    }
    let signer = text(spec, "signerName");
    if signer == LEGACY_SIGNER {
        let detail = "the legacy signerName is not allowed via this API version";
        errors.invalid_text("spec.signerName", signer, detail);
    } else {
        validate_signer_name(signer, "spec.signerName", errors);
    }
    let seconds = &spec["expirationSeconds"];
    if seconds.as_i64().is_some_and(|seconds| seconds < SECONDS_MIN) {
        let detail = "may not specify a duration less than 600 seconds (10 minutes)";
        errors.invalid("spec.expirationSeconds", seconds, detail);
    }
    validate_conditions(&value["status"], errors);
}

fn validate_signer_name(name: &str, path: &str, errors: &mut FieldErrors) {
    if name.is_empty() {
        errors.required(path, "");
        return;
    }
    let [domain, rest] = name.split('/').collect::<Vec<_>>()[..] else {
        let detail =
            "must be a fully qualified domain and path of the form 'example.com/signer-name'";
        errors.invalid_text(path, name, detail);
        return;
    };
    if let Some((label, details)) = domain
        .split('.')
        .map(|label| (label, names::label(label)))
        .find(|(_, details)| !details.is_empty())
    {
        let details =
            details.into_iter().map(|detail| format!("validating label {label:?}: {detail}"));
        invalid_each(path, domain, details.collect(), errors);
    }
    if !domain.contains('.') {
        errors.invalid_text(
            path,
            domain,
            "should be a domain with at least two segments separated by dots",
        );
    }
    if let Some((label, details)) = rest
        .split('.')
        .map(|label| (label, names::subdomain(label)))
        .find(|(_, details)| !details.is_empty())
    {
        let details =
            details.into_iter().map(|detail| format!("validating label {label:?}: {detail}"));
        invalid_each(path, rest, details.collect(), errors);
    }
}

fn validate_conditions(status: &Value, errors: &mut FieldErrors) {
    let mut seen = BTreeSet::new();
    let field = "status.conditions";
    for (index, condition) in items(status, "conditions").iter().enumerate() {
        let path = format!("{field}[{index}]");
        let kind = text(condition, "type");
        if kind.is_empty() {
            errors.required(child_path(&path, "type"), "");
        }
        let allowed: &[&str] =
            if DECISIONS.contains(&kind) { &["True"] } else { &["False", "True", "Unknown"] };
        match text(condition, "status") {
            "" => errors.required(child_path(&path, "status"), ""),
            found => one_of(&child_path(&path, "status"), found, allowed, errors),
        }
        let other = match kind {
            "Approved" => "Denied",
            "Denied" => "Approved",
            _ => "",
        };
        if seen.contains(other) {
            let detail = "Approved and Denied conditions are mutually exclusive";
            errors.invalid_text(child_path(&path, "type"), kind, detail);
        }
        if !seen.insert(kind) {
            errors.duplicate(child_path(&path, "type"), &condition["type"]);
        }
    }
}

/// Decisions cannot be removed. Only `/approval` may approve or deny, and only `/status` may set
/// the certificate, once.
fn validate_update(old: &Value, new: &Value, subresource: &str, errors: &mut FieldErrors) {
    let before = &old["status"];
    let after = &new["status"];
    let of = |status: &Value, kind: &str| -> Vec<Value> {
        items(status, "conditions")
            .iter()
            .filter(|condition| condition["type"] == kind)
            .cloned()
            .collect()
    };
    for kind in DECISIONS {
        if of(after, kind).len() < of(before, kind).len() {
            let detail = format!("updates may not remove a condition of type {kind:?}");
            errors.forbidden("status.conditions", &detail);
        }
    }
    if subresource != "approval" {
        for kind in ["Approved", "Denied"] {
            let before = of(before, kind);
            let after = of(after, kind);
            if after.len() > before.len() {
                let detail = format!("updates may not add a condition of type {kind:?}");
                errors.forbidden("status.conditions", &detail);
            } else if after.len() == before.len() && after != before {
                let detail = format!("updates may not modify a condition of type {kind:?}");
                errors.forbidden("status.conditions", &detail);
            }
        }
    }
    if before["conditions"] != after["conditions"] {
        validate_conditions(after, errors);
    }
    if before["certificate"] != after["certificate"] {
        if subresource != "status" {
            errors.forbidden("status.certificate", "updates may not set certificate content");
        } else if !text(before, "certificate").is_empty() {
            errors.forbidden(
                "status.certificate",
                "updates may not modify existing certificate content",
            );
        } else {
            validate_certificate(text(after, "certificate"), errors);
        }
    }
}

fn validate_certificate(encoded: &str, errors: &mut FieldErrors) {
    let pem = base64::decode(encoded).unwrap_or_default();
    let pem = String::from_utf8_lossy(&pem);
    let mut blocks = pem.match_indices("-----BEGIN ").map(|(start, begin)| {
        let rest = &pem[start + begin.len()..];
        rest.split("-----").next().unwrap_or_default().to_owned()
    });
    let mut any = false;
    let mut other = None;
    for block in &mut blocks {
        any = true;
        if block != "CERTIFICATE" {
            other = other.or(Some(block));
        }
    }
    let detail = match other {
        Some(block) => format!("only CERTIFICATE PEM blocks are allowed, found {block:?}"),
        None if !any => "must contain at least one CERTIFICATE PEM block".to_owned(),
        None => return,
    };
    errors.invalid_text("status.certificate", "<certificate data>", &detail);
}

fn condition_cell(request: &Value) -> String {
    let mut states: Vec<&str> = Vec::new();
    for kind in ["Approved", "Denied", "Failed"] {
        if conditions::find(request, kind).is_some() {
            states.push(kind);
        }
    }
    if request["status"]["certificate"].as_str().is_some_and(|text| !text.is_empty()) {
        states.push("Issued");
    }
    cells::join(states.into_iter(), "Pending")
}

/// The spec of a request never changes.
fn reset_fields(request: &AdmissionRequest<'_>, object: &mut Value) {
    match request.old {
        None => set_requester(request.user, object),
        Some(old) => copy_field(old, object, "spec"),
    }
}

fn copy_status(request: &AdmissionRequest<'_>, requested: &Value, new: &mut Value) {
    copy_field(requested, new, "status");
    keep_decisions(request.old.unwrap_or(&Value::Null), new);
    set_condition_times(request, new);
}

fn copy_approval(request: &AdmissionRequest<'_>, requested: &Value, new: &mut Value) {
    copy_field(&requested["status"], object_mut(new, "status"), "conditions");
    set_condition_times(request, new);
}

/// Overwrites the requester's fields with the authenticated user.
fn set_requester(user: &UserInfo, value: &mut Value) {
    let Some(spec) = value.get_mut("spec").and_then(Value::as_object_mut) else { return };
    for field in ["username", "uid", "groups", "extra"] {
        spec.remove(field);
    }
    spec.insert("username".into(), (*user.name).into());
    if !user.uid.is_empty() {
        spec.insert("uid".into(), (*user.uid).into());
    }
    let list = |texts: &[Box<str>]| Value::from_iter(texts.iter().map(|text| &**text));
    if !user.groups.is_empty() {
        spec.insert("groups".into(), list(&user.groups));
    }
    if !user.extra.is_empty() {
        let extra = user.extra.iter().map(|(key, values)| (key.to_string(), list(values)));
        spec.insert("extra".into(), Value::Object(extra.collect()));
    }
}

/// Restores the Approved and Denied conditions: only `/approval` changes them.
fn keep_decisions(old: &Value, new: &mut Value) {
    let of = |value: &Value, kind: &str| -> Vec<Value> {
        value["status"]["conditions"]
            .as_array()
            .into_iter()
            .flatten()
            .filter(|condition| condition["type"] == kind)
            .cloned()
            .collect()
    };
    for kind in ["Approved", "Denied"] {
        let mut had = of(old, kind).into_iter();
        let have = conditions_mut(new).into_iter().flatten();
        for condition in have.filter(|condition| condition["type"] == kind) {
            if let Some(previous) = had.next() {
                *condition = previous;
            }
        }
    }
}

fn conditions_mut(value: &mut Value) -> Option<&mut Vec<Value>> {
    value.pointer_mut("/status/conditions").and_then(Value::as_array_mut)
}

/// Fills in missing timestamps of conditions.
fn set_condition_times(request: &AdmissionRequest<'_>, new: &mut Value) {
    let now: Value = request.now.rfc3339().into();
    let known = &request.old.unwrap_or(&Value::Null)["status"]["conditions"];
    for condition in
        conditions_mut(new).into_iter().flatten().filter(|condition| condition.is_object())
    {
        if condition["lastUpdateTime"].is_null() {
            condition["lastUpdateTime"] = now.clone();
        }
        if condition["lastTransitionTime"].is_null() {
            let same = known.as_array().into_iter().flatten().find(|previous| {
                previous["type"] == condition["type"]
                    && previous["status"] == condition["status"]
                    && !previous["lastTransitionTime"].is_null()
            });
            condition["lastTransitionTime"] =
                same.map_or_else(|| now.clone(), |previous| previous["lastTransitionTime"].clone());
        }
    }
}
