//! The annotations that restrict a pod: seccomp profiles, bandwidth, and the mark of a mirror pod.
//! Those of AppArmor are in `app_armor`.
use super::app_armor;
use super::references::MIRROR;
use crate::kinds::field_setters::{is_missing, items_mut, object_mut, set};
use crate::unstructured::{items, text};
use crate::validation::annotations::AnnotationRule;
use crate::validation::checks::entries;
use crate::validation::errors::FieldErrors;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The annotations that limit the traffic to and from a pod, in bits a second.
pub const BANDWIDTH: [&str; 2] =
    ["kubernetes.io/ingress-bandwidth", "kubernetes.io/egress-bandwidth"];

const POD_SECCOMP: &str = "seccomp.security.alpha.kubernetes.io/pod";
/// The name of a container follows this prefix.
const CONTAINER_SECCOMP: &str = "container.seccomp.security.alpha.kubernetes.io/";

pub(super) const RULES: &[AnnotationRule] = &[
    AnnotationRule { name: POD_SECCOMP, problem: seccomp_problem, is_own: false },
    AnnotationRule { name: CONTAINER_SECCOMP, problem: seccomp_problem, is_own: false },
    AnnotationRule {
        name: "experimental.windows.kubernetes.io/isolation-type",
        problem: |value| {
            let problem = "nodes have no Hyper-V isolation: use a RuntimeClass such as gVisor's";
            (value == "hyperv").then(|| problem.to_owned())
        },
        is_own: true,
    },
];

/// Copies the seccomp annotations of a new pod into its `seccompProfile` fields.
///
/// Kubernetes has ignored these annotations since version 1.27, but many charts still have them.
/// An annotation never replaces a profile that a field names, for the container or for the whole
/// pod, so it can only add a restriction.
pub(super) fn apply_seccomp(pod: &mut Value) {
    let has_annotation = entries(&pod["metadata"], "annotations").any(|(name, _)| is_seccomp(name));
    let has_field = !is_missing(&pod["spec"]["securityContext"], "seccompProfile");
    // A pod for Windows may not have the field, and no node starts such a pod.
    if !has_annotation || has_field || pod["spec"]["os"]["name"] == "windows" {
        return;
    }

    let annotations = pod["metadata"]["annotations"].clone();
    let spec = object_mut(pod, "spec");
    set_seccomp_profile(spec, &annotations[POD_SECCOMP]);
    for list in ["initContainers", "containers"] {
        for container in items_mut(spec, list) {
            let name = container["name"].as_str().unwrap_or_default();
            let annotation = &annotations[format!("{CONTAINER_SECCOMP}{name}")];
            set_seccomp_profile(container, annotation);
        }
    }
}

/// Refuses a seccomp annotation of a new pod that would have no effect, because a field names
/// another profile. The annotation `unconfined` restricts nothing, so a field may override it.
pub(super) fn validate_seccomp(pod: &Value, errors: &mut FieldErrors) {
    if !entries(&pod["metadata"], "annotations").any(|(name, _)| is_seccomp(name)) {
        return;
    }
    let of_pod = (POD_SECCOMP.to_owned(), &pod["spec"]["securityContext"]["seccompProfile"]);
    let containers = ["initContainers", "containers"].map(|list| items(&pod["spec"], list));
    let containers = containers.into_iter().flatten();
    for (name, profile) in containers.map(|container| seccomp_of(pod, container)).chain([of_pod]) {
        // A controller's pod is also validated before its webhooks, and so before `apply_seccomp`.
        if !profile.is_null() {
            require_profile(pod, &name, profile, errors);
        }
    }
}

/// Refuses a new ephemeral container that lacks the profile which an annotation names for it.
pub(super) fn validate_ephemeral_seccomp(old: &Value, new: &Value, errors: &mut FieldErrors) {
    let existing = items(&old["spec"], "ephemeralContainers");
    let existing: BTreeSet<_> = existing.iter().map(|container| text(container, "name")).collect();
    for container in items(&new["spec"], "ephemeralContainers") {
        if !existing.contains(text(container, "name")) {
            let (name, profile) = seccomp_of(new, container);
            require_profile(new, &name, profile, errors);
        }
    }
}

/// Refuses a change of an annotation that was read when the pod was created or started. The change
/// would either have no effect, or would lift a restriction.
pub(super) fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    let before = &old["metadata"]["annotations"];
    let after = &new["metadata"]["annotations"];
    if before == after {
        return;
    }
    app_armor::validate_update(old, new, errors);

    let field = |name: &str| format!("metadata.annotations[{name}]");
    if before[MIRROR] != after[MIRROR] {
        let detail = match before[MIRROR] {
            Value::Null => "may not add mirror pod annotation",
            _ => "may not remove or update mirror pod annotation",
        };
        errors.forbidden(field(MIRROR), detail);
    }

    let has_node = !is_missing(&old["spec"], "nodeName");
    for (name, value) in entries(&new["metadata"], "annotations") {
        let was_read = is_seccomp(name) || has_node && BANDWIDTH.contains(&name);
        if was_read && before[name] != *value && errors.has_own_rules() {
            let detail = "would have no effect on this pod: create a new pod with the annotation";
            errors.forbidden(field(name), detail);
        }
    }
}

/// Returns the name of a container's annotation, and the profile that the fields give it, or null.
fn seccomp_of<'a>(pod: &'a Value, container: &'a Value) -> (String, &'a Value) {
    let mut profile = &container["securityContext"]["seccompProfile"];
    if profile.is_null() {
        profile = &pod["spec"]["securityContext"]["seccompProfile"];
    }
    (format!("{CONTAINER_SECCOMP}{}", text(container, "name")), profile)
}

/// Compares the pod's annotation `name`, if it restricts, with the `profile` that the node applies.
fn require_profile(pod: &Value, name: &str, profile: &Value, errors: &mut FieldErrors) {
    let annotation = text(&pod["metadata"]["annotations"], name);
    let Some(wanted) = seccomp_profile(annotation) else { return };
    if annotation != "unconfined" && *profile != wanted && errors.has_own_rules() {
        let detail = "would have no effect: give the field seccompProfile the same profile";
        errors.forbidden(format!("metadata.annotations[{name}]"), detail);
    }
}

fn is_seccomp(name: &str) -> bool {
    name == POD_SECCOMP || name.starts_with(CONTAINER_SECCOMP)
}

/// Sets the profile of a pod's spec or of a container, unless it has one.
fn set_seccomp_profile(parent: &mut Value, annotation: &Value) {
    if let Some(profile) = annotation.as_str().and_then(seccomp_profile) {
        set(object_mut(parent, "securityContext"), "seccompProfile", profile);
    }
}

/// Returns the value of the field `seccompProfile` that means the same as an annotation.
fn seccomp_profile(annotation: &str) -> Option<Value> {
    match annotation {
        "runtime/default" | "docker/default" => Some(json!({"type": "RuntimeDefault"})),
        "unconfined" => Some(json!({"type": "Unconfined"})),
        _ => {
            let file = annotation.strip_prefix("localhost/")?;
            Some(json!({"type": "Localhost", "localhostProfile": file}))
        }
    }
}

fn seccomp_problem(value: &str) -> Option<String> {
    let is_valid = value.is_empty() || seccomp_profile(value).is_some();
    (!is_valid).then(|| "must be a valid seccomp profile".to_owned())
}
