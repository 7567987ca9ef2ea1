//! Rejects fields that do not apply to the operating system in `spec.os`.
use crate::unstructured::{items, text};
use crate::validation::checks::child_path;
use crate::validation::errors::FieldErrors;
use serde_json::Value;

/// Linux-only fields of a pod spec.
const LINUX_POD: [&str; 4] = ["hostUsers", "hostPID", "hostIPC", "shareProcessNamespace"];
/// Linux-only fields of a pod's security context.
const LINUX_CONTEXT: [&str; 10] = [
    "appArmorProfile",
    "seLinuxOptions",
    "seccompProfile",
    "fsGroup",
    "fsGroupChangePolicy",
    "sysctls",
    "runAsUser",
    "runAsGroup",
    "supplementalGroups",
    "supplementalGroupsPolicy",
];
/// Linux-only fields of a container's security context.
const LINUX_CONTAINER: [&str; 10] = [
    "appArmorProfile",
    "seLinuxOptions",
    "seccompProfile",
    "capabilities",
    "readOnlyRootFilesystem",
    "privileged",
    "allowPrivilegeEscalation",
    "procMount",
    "runAsUser",
    "runAsGroup",
];
const CONTAINERS: [&str; 3] = ["initContainers", "containers", "ephemeralContainers"];

pub(crate) fn validate(spec: &Value, path: &str, errors: &mut FieldErrors) {
    let mut owners = CONTAINERS.iter().flat_map(|list| items(spec, list)).chain([spec]);
    if owners.any(|one| one["securityContext"]["windowsOptions"]["hostProcess"] == true)
        && spec["hostNetwork"] != true
    {
        let detail = "hostNetwork must be true if pod contains any hostProcess containers";
        errors.invalid(child_path(path, "hostNetwork"), &false.into(), detail);
    }
    let detail = match text(&spec["os"], "name") {
        "windows" => "cannot be set for a windows pod",
        "linux" => "windows options cannot be set for a linux pod",
        _ => return,
    };
    let windows = detail.starts_with("cannot");
    let mut refuse = |value: &Value, path: &str, fields: &[&str]| {
        for field in fields.iter().filter(|field| is_set(&value[**field])) {
            errors.forbidden(child_path(path, field), detail);
        }
    };
    if windows {
        // For these flags, except `hostUsers`, false means unset.
        let set: Vec<&str> = LINUX_POD
            .into_iter()
            .filter(|field| spec[*field] == true || *field == "hostUsers")
            .collect();
        refuse(spec, path, &set);
    }
    let context = |value: &Value,
                   path: &str,
                   linux: &[&str],
                   refuse: &mut dyn FnMut(&Value, &str, &[&str])| {
        let fields = if windows { linux } else { &["windowsOptions"] };
        refuse(&value["securityContext"], &child_path(path, "securityContext"), fields);
    };
    context(spec, path, &LINUX_CONTEXT, &mut refuse);
    for list in CONTAINERS {
        for (index, container) in items(spec, list).iter().enumerate() {
            context(container, &format!("{path}.{list}[{index}]"), &LINUX_CONTAINER, &mut refuse);
        }
    }
}

fn is_set(value: &Value) -> bool {
    !value.is_null() && value.as_array().is_none_or(|list| !list.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn fields_of_another_operating_system_are_forbidden() {
        let messages = |spec: Value| {
            let mut errors = FieldErrors::default();
            validate(&spec, "spec", &mut errors);
            errors
                .causes
                .iter()
                .map(|cause| format!("{}: {}", cause.field, cause.message))
                .collect::<Vec<_>>()
        };
        let spec = |os: &str| {
            json!({
                "os": {"name": os},
                "hostPID": true, "hostIPC": false, "hostUsers": false,
                "securityContext": {"runAsUser": 1, "sysctls": [], "windowsOptions": {}},
                "initContainers": [{"securityContext": {"privileged": false}}],
                "containers": [
                    {},
                    {"securityContext": {"windowsOptions": {}, "procMount": "Default"}},
                ],
            })
        };
        let windows = [
            "spec.hostUsers",
            "spec.hostPID",
            "spec.securityContext.runAsUser",
            "spec.initContainers[0].securityContext.privileged",
            "spec.containers[1].securityContext.procMount",
        ];
        let detail = "Forbidden: cannot be set for a windows pod";
        assert_eq!(messages(spec("windows")), windows.map(|field| format!("{field}: {detail}")));
        let linux = [
            "spec.securityContext.windowsOptions",
            "spec.containers[1].securityContext.windowsOptions",
        ];
        let detail = "Forbidden: windows options cannot be set for a linux pod";
        assert_eq!(messages(spec("linux")), linux.map(|field| format!("{field}: {detail}")));
        assert_eq!(messages(spec("")), [""; 0]);
    }
}
