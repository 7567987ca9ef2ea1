//! Validates security contexts and sysctls. Pod security admission decides whether they are
//! permitted.
use crate::kinds::core::pod::volumes;
use crate::unstructured::{items, text};
use crate::validation::checks::{child_path, optional_name, optional_one_of};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use serde_json::Value;
use std::collections::BTreeSet;

const ID_RANGE: &str = "must be between 0 and 2147483647, inclusive";
const SYSCTL_BYTES_MAX: usize = 253;

/// Validates the pod-level security context in `spec`.
pub(crate) fn validate_pod(spec: &Value, path: &str, errors: &mut FieldErrors) {
    let context = &spec["securityContext"];
    let path = child_path(path, "securityContext");
    if spec["shareProcessNamespace"] == true && spec["hostPID"] == true {
        let detail = "ShareProcessNamespace and HostPID cannot both be enabled";
        errors.invalid(child_path(&path, "shareProcessNamespace"), &true.into(), detail);
    }
    if !context.is_object() {
        return;
    }
    for field in ["fsGroup", "runAsUser", "runAsGroup"] {
        validate_id(&context[field], child_path(&path, field), errors);
    }
    for (index, group) in items(context, "supplementalGroups").iter().enumerate() {
        validate_id(group, format!("{path}.supplementalGroups[{index}]"), errors);
    }
    optional_one_of(context, "fsGroupChangePolicy", &path, &["Always", "OnRootMismatch"], errors);
    optional_one_of(context, "supplementalGroupsPolicy", &path, &["Merge", "Strict"], errors);
    optional_one_of(context, "seLinuxChangePolicy", &path, &["MountOption", "Recursive"], errors);
    validate_profiles(context, &path, errors);
    validate_windows_options(context, &path, errors);
    validate_sysctls(spec, context, &child_path(&path, "sysctls"), errors);
}

fn validate_id(id: &Value, path: String, errors: &mut FieldErrors) {
    if id.as_i64().is_some_and(|number| !(0..=i64::from(i32::MAX)).contains(&number)) {
        errors.invalid(path, id, ID_RANGE);
    }
}

fn validate_windows_options(context: &Value, path: &str, errors: &mut FieldErrors) {
    let Some(options) = context.get("windowsOptions") else { return };
    let path = child_path(path, "windowsOptions");
    optional_name(options, "gmsaCredentialSpecName", &path, names::subdomain, errors);
    for field in ["gmsaCredentialSpec", "runAsUserName"] {
        if options[field] == "" {
            let detail = format!("{field} cannot be an empty string");
            errors.invalid_text(child_path(&path, field), "", &detail);
        }
    }
}

fn validate_profiles(context: &Value, path: &str, errors: &mut FieldErrors) {
    for (field_name, what) in [("seccompProfile", "seccomp"), ("appArmorProfile", "AppArmor")] {
        let profile = &context[field_name];
        let path = child_path(path, field_name);
        if !profile.is_object() {
            continue;
        }
        let file = text(profile, "localhostProfile");
        let field = child_path(&path, "localhostProfile");
        match text(profile, "type") {
            "" => errors.required(
                child_path(&path, "type"),
                &format!("type is required when {field_name} is set"),
            ),
            // Kubernetes requires only that the field is present.
            "Localhost"
                if field_name == "seccompProfile"
                    && profile["localhostProfile"] == ""
                    && !errors.has_own_rules() => {}
            "Localhost" if file.is_empty() => {
                errors.required(field, &format!("must be set when {what} type is Localhost"));
            }
            // An AppArmor profile is no file, and is often named after a program's path.
            "Localhost" if field_name == "appArmorProfile" => {
                if file.trim() != file {
                    errors.invalid_text(field, file, "must not be padded with whitespace");
                }
            }
            "Localhost" => volumes::validate_descending_path(file, &field, errors),
            _ if !file.is_empty() => {
                let detail = format!("can only be set when {what} type is Localhost");
                errors.invalid_text(field, file, &detail);
            }
            _ => optional_one_of(
                profile,
                "type",
                &path,
                &["Localhost", "RuntimeDefault", "Unconfined"],
                errors,
            ),
        }
    }
}

fn validate_sysctls(spec: &Value, context: &Value, path: &str, errors: &mut FieldErrors) {
    let mut seen = BTreeSet::new();
    for (index, sysctl) in items(context, "sysctls").iter().enumerate() {
        let name = text(sysctl, "name");
        let field = format!("{path}[{index}].name");
        if name.is_empty() {
            errors.required(field.as_str(), "");
        } else if name.len() > SYSCTL_BYTES_MAX || !is_sysctl_name(name) {
            let detail = "must have at most 253 characters and match regex \
                       ^([a-z0-9]([-_a-z0-9]*[a-z0-9])?[\\./])*[a-z0-9]([-_a-z0-9]*[a-z0-9])?$";
            errors.invalid_text(field.as_str(), name, detail);
        } else if !seen.insert(name) {
            errors.duplicate(field.as_str(), &name.into());
        }
        let dotted = name.replace('/', ".");
        if spec["hostNetwork"] == true && dotted.starts_with("net.") {
            errors.invalid_text(
                field.as_str(),
                name,
                "may not be specified when 'hostNetwork' is true",
            );
        }
        let shared = ["kernel.shm", "kernel.msg", "fs.mqueue."]
            .iter()
            .any(|prefix| dotted.starts_with(prefix));
        if spec["hostIPC"] == true && (shared || dotted == "kernel.sem") {
            errors.invalid_text(field, name, "may not be specified when 'hostIPC' is true");
        }
    }
}

fn is_sysctl_name(name: &str) -> bool {
    name.split(['.', '/']).all(|part| {
        let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
        part.starts_with(plain)
            && part.ends_with(plain)
            && part.chars().all(|c| plain(c) || matches!(c, '-' | '_'))
    })
}

/// Validates a container's security context.
pub(crate) fn validate_container(
    spec: &Value,
    context: &Value,
    path: &str,
    errors: &mut FieldErrors,
) {
    if !context.is_object() {
        return;
    }
    for field in ["runAsUser", "runAsGroup"] {
        validate_id(&context[field], child_path(path, field), errors);
    }
    optional_one_of(context, "procMount", path, &["Default", "Unmasked"], errors);
    if context["procMount"] == "Unmasked" && spec["hostUsers"] != false {
        let detail = "`hostUsers` must be false to use `Unmasked`";
        errors.invalid_text(child_path(path, "procMount"), "Unmasked", detail);
    }
    validate_profiles(context, path, errors);
    validate_windows_options(context, path, errors);
    if context["allowPrivilegeEscalation"] == false {
        if context["privileged"] == true {
            let detail = "cannot set `allowPrivilegeEscalation` to false and `privileged` to true";
            errors.invalid(path, context, detail);
        }
        if items(&context["capabilities"], "add")
            .iter()
            .any(|capability| capability == "CAP_SYS_ADMIN")
        {
            let detail = "cannot set `allowPrivilegeEscalation` to false and `capabilities.Add` \
                CAP_SYS_ADMIN";
            errors.invalid(path, context, detail);
        }
    }
}
