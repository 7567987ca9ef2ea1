//! Finds pods whose volumes or security settings can be read in more than one way.
//!
//! Admission and the node read a pod with different code. If a volume has two sources, Pod Security
//! may approve the one while the node mounts the other. Validation keeps such pods out of the log,
//! but an earlier version has stored some, so the node checks each pod again.
use super::validation::validate_spec;
use crate::schema::{fields, structure};
use crate::validation::errors::FieldErrors;
use model::limits::FIELD_ERRORS_MAX;
use serde_json::{Value, json};

/// Parts of the paths of the fields that decide what a container can reach. Other errors are left
/// to the API server, whose rules may be newer than those of a node.
const GUARDED_FIELDS: [&str; 7] = [
    ".volumes[",
    ".volumeMounts[",
    ".volumeDevices[",
    ".securityContext",
    "spec.hostNetwork",
    "spec.HostPID",
    "spec.HostIPC",
];

/// Describes the first ambiguous setting in the spec of a pod, or returns `None` if there is none.
#[must_use]
pub fn find(spec: &Value) -> Option<String> {
    let message = structure::message("api.core.v1.Pod").expect("the table of fields has pods");
    let mut pod = json!({"spec": spec});
    // An unknown field is no problem, because it may come from a newer API server.
    if let Err(wrong_type) = fields::check(message, &mut pod) {
        return Some(wrong_type);
    }
    super::defaults::default(&mut pod);

    let mut errors = FieldErrors::default();
    validate_spec(&pod["spec"], "spec", &mut errors);
    // A full list may lack the error that matters.
    let is_full = errors.causes.len() >= FIELD_ERRORS_MAX;
    let is_guarded = |field: &str| GUARDED_FIELDS.iter().any(|part| field.contains(part));
    let cause = errors.causes.iter().find(|cause| is_full || is_guarded(&cause.field))?;
    Some(format!("{}: {}", cause.field, cause.message))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problem(field: &str, value: Value) -> String {
        let mut spec = json!({"containers": [{"name": "c", "image": "i"}]});
        match field.strip_prefix("container.") {
            Some(field) => spec["containers"][0][field] = value,
            None => spec[field] = value,
        }
        find(&spec).unwrap_or_default()
    }

    #[test]
    fn ambiguous_volumes_and_security_settings_are_found() {
        let volume = json!({"name": "v", "emptyDir": {}});
        let two_sources = json!({"name": "v", "emptyDir": {}, "hostPath": {"path": "/"}});
        let contradiction = json!({"privileged": true, "allowPrivilegeEscalation": false});
        for (field, value, expected) in [
            ("volumes", json!([two_sources]), "more than 1 volume type"),
            ("volumes", json!([volume, volume]), "Duplicate value"),
            ("volumes", json!([{"name": "v", "hostPath": ["/"]}]), "cannot unmarshal array"),
            ("securityContext", json!([0]), "cannot unmarshal array"),
            ("securityContext", json!({"seccompProfile": {"type": "None"}}), "Unsupported value"),
            ("container.securityContext", contradiction, "allowPrivilegeEscalation"),
            ("container.securityContext", json!({"procMount": "unmasked"}), "procMount"),
            ("container.volumeMounts", json!([{"name": "x", "mountPath": "/x"}]), "Not found"),
        ] {
            let found = problem(field, value.clone());
            assert!(found.contains(expected), "{field} {value}: {found:?}");
        }
    }

    #[test]
    fn other_errors_and_unknown_fields_do_not_stop_a_pod() {
        assert_eq!(problem("volumes", json!([{"name": "v", "emptyDir": {}}])), "");
        assert_eq!(problem("dnsPolicy", json!("FromTheFuture")), "");
        assert_eq!(problem("futureField", json!(true)), "");
    }
}
