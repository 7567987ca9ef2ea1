//! Validates the containers of a pod.
use crate::kinds::core::pod::{environment, probes, security_context, volumes};
use crate::quantity::thousandths;
use crate::unstructured::{items, text};
use crate::validation::checks::{
    child_path, entries, invalid_each, number, one_of, optional_one_of, require_text,
};
use crate::validation::errors::FieldErrors;
use crate::validation::{ip, names, resources};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of restart rules of a container, and of exit codes in a rule.
const RESTART_RULES_MAX: u64 = 20;
const EXIT_CODES_MAX: u64 = 255;
const PROTOCOLS: [&str; 3] = ["SCTP", "TCP", "UDP"];
/// Fields that are forbidden in an ephemeral container.
const FORBIDDEN_IN_EPHEMERAL: [&str; 9] = [
    "restartPolicy",
    "restartPolicyRules",
    "ports",
    "resources",
    "resizePolicy",
    "lifecycle",
    "livenessProbe",
    "readinessProbe",
    "startupProbe",
];

/// The names in a pod spec that its containers may refer to.
pub(crate) struct PodScope<'a> {
    pub volumes: BTreeMap<&'a str, &'a Value>,
    /// The names in `spec.resourceClaims`.
    pub claims: BTreeSet<&'a str>,
}

/// Validates all containers of a pod.
pub(crate) fn validate(spec: &Value, path: &str, pod: &PodScope, errors: &mut FieldErrors) {
    let mut names = BTreeSet::new();
    let containers = items(spec, "containers");
    if containers.is_empty() {
        errors.required(child_path(path, "containers"), "");
    }
    for (index, container) in containers.iter().enumerate() {
        let path = format!("{path}.containers[{index}]");
        validate_container(container, &path, pod, errors);
        validate_unique_name(container, &path, &mut names, errors);
        validate_restart_policy(container, &path, errors);
        probes::validate(container, &path, errors);
    }
    for (index, container) in items(spec, "initContainers").iter().enumerate() {
        let path = format!("{path}.initContainers[{index}]");
        validate_container(container, &path, pod, errors);
        validate_unique_name(container, &path, &mut names, errors);
        validate_restart_policy(container, &path, errors);
        if text(container, "restartPolicy") == "Always" {
            probes::validate(container, &path, errors);
        } else {
            for field in ["lifecycle"].into_iter().chain(probes::PROBES) {
                if container[field].is_object() {
                    let detail = "may not be set for init containers without restartPolicy=Always";
                    errors.forbidden(child_path(&path, field), detail);
                }
            }
        }
    }
    validate_host_ports(spec, path, errors);
    validate_ephemeral(spec, path, pod, &mut names, errors);
}

/// Validates a container's own restart policy.
fn validate_restart_policy(container: &Value, path: &str, errors: &mut FieldErrors) {
    if container["restartPolicy"].is_string() {
        one_of(
            &child_path(path, "restartPolicy"),
            text(container, "restartPolicy"),
            &["Always", "Never", "OnFailure"],
            errors,
        );
    }
    let rules = items(container, "restartPolicyRules");
    if !rules.is_empty() && !container["restartPolicy"].is_string() {
        errors.required(
            child_path(path, "restartPolicy"),
            "must specify restartPolicy when restart rules are used",
        );
    }
    validate_max_items(rules, RESTART_RULES_MAX, child_path(path, "restartPolicyRules"), errors);
    for (index, rule) in rules.iter().enumerate() {
        let path = format!("{path}.restartPolicyRules[{index}]");
        one_of(
            &child_path(&path, "action"),
            text(rule, "action"),
            &["Restart", "RestartAllContainers"],
            errors,
        );
        let codes = child_path(&path, "exitCodes");
        if !rule["exitCodes"].is_object() {
            errors.required(codes, "must be specified");
            continue;
        }
        let operator = text(&rule["exitCodes"], "operator");
        let values = items(&rule["exitCodes"], "values");
        one_of(&child_path(&codes, "operator"), operator, &["In", "NotIn"], errors);
        validate_max_items(values, EXIT_CODES_MAX, child_path(&codes, "values"), errors);
    }
}

fn validate_max_items(list: &[Value], max: u64, path: String, errors: &mut FieldErrors) {
    if list.len() as u64 > max {
        errors.too_many(path, list.len() as u64, max);
    }
}

fn validate_ephemeral<'a>(
    spec: &'a Value,
    path: &str,
    pod: &PodScope,
    names: &mut BTreeSet<&'a str>,
    errors: &mut FieldErrors,
) {
    let lasting = names.clone();
    for (index, container) in items(spec, "ephemeralContainers").iter().enumerate() {
        let path = format!("{path}.ephemeralContainers[{index}]");
        let detail = "cannot be set for an Ephemeral Container";
        validate_container(container, &path, pod, errors);
        validate_unique_name(container, &path, names, errors);
        let target = text(container, "targetContainerName");
        if !target.is_empty() && !lasting.contains(target) {
            errors.not_found(child_path(&path, "targetContainerName"), target);
        }
        for field in FORBIDDEN_IN_EPHEMERAL {
            let empty = field == "resources"
                && container[field].as_object().is_some_and(serde_json::Map::is_empty);
            if !container[field].is_null() && !empty {
                errors.forbidden(child_path(&path, field), detail);
            }
        }
        for (index, mount) in items(container, "volumeMounts").iter().enumerate() {
            for field in ["subPath", "subPathExpr"]
                .into_iter()
                .filter(|field| !text(mount, field).is_empty())
            {
                errors.forbidden(format!("{path}.volumeMounts[{index}].{field}"), detail);
            }
        }
    }
}

/// Host ports must be unique. With `hostNetwork`, a host port must equal its container port.
fn validate_host_ports(spec: &Value, path: &str, errors: &mut FieldErrors) {
    let mut used = BTreeSet::new();
    for list in ["containers", "initContainers"] {
        for (index, container) in items(spec, list).iter().enumerate() {
            for (port_index, port) in items(container, "ports").iter().enumerate() {
                let field = format!("{path}.{list}[{index}].ports[{port_index}]");
                let port_number = number(port, "containerPort");
                let host = number(port, "hostPort");
                if spec["hostNetwork"] == true && host != 0 && host != port_number {
                    let detail = "must match `hostPort` when `hostNetwork` is true";
                    errors.invalid(
                        child_path(&field, "containerPort"),
                        &port_number.into(),
                        detail,
                    );
                }
                if host == 0 || list == "initContainers" {
                    continue;
                }
                let host_port =
                    format!("{}/{}/{host}", text(port, "protocol"), text(port, "hostIP"));
                if !used.insert(host_port.clone()) {
                    errors.duplicate(child_path(&field, "hostPort"), &host_port.into());
                }
            }
        }
    }
}

fn validate_unique_name<'a>(
    container: &'a Value,
    path: &str,
    names: &mut BTreeSet<&'a str>,
    errors: &mut FieldErrors,
) {
    let name = text(container, "name");
    if !names.insert(name) && !name.is_empty() {
        errors.duplicate(format!("{path}.name"), &container["name"]);
    }
}

fn validate_container(container: &Value, path: &str, pod: &PodScope, errors: &mut FieldErrors) {
    let name = text(container, "name");
    let image = text(container, "image");
    if name.is_empty() {
        errors.required(child_path(path, "name"), "");
    } else {
        invalid_each(&child_path(path, "name"), name, names::label(name), errors);
    }
    if image.is_empty() {
        errors.required(child_path(path, "image"), "");
    } else if image.trim() != image {
        errors.invalid_text(
            child_path(path, "image"),
            image,
            "must not have leading or trailing whitespace",
        );
    }
    optional_one_of(
        container,
        "imagePullPolicy",
        path,
        &["Always", "IfNotPresent", "Never"],
        errors,
    );
    optional_one_of(
        container,
        "terminationMessagePolicy",
        path,
        &["File", "FallbackToLogsOnError"],
        errors,
    );
    validate_ports(container, path, errors);
    environment::validate(container, path, errors);
    let devices = validate_devices(container, path, pod, errors);
    validate_mounts(container, path, pod, &devices, errors);
    validate_resources(&container["resources"], &child_path(path, "resources"), pod, errors);
    validate_resize_policy(container, path, errors);
    security_context::validate_container(
        &container["securityContext"],
        &child_path(path, "securityContext"),
        errors,
    );
}

fn validate_resize_policy(container: &Value, path: &str, errors: &mut FieldErrors) {
    let mut seen = BTreeSet::new();
    for (index, policy) in items(container, "resizePolicy").iter().enumerate() {
        let path = format!("{path}.resizePolicy[{index}]");
        let name = text(policy, "resourceName");
        if !seen.insert(name) {
            errors.duplicate(path.as_str(), &name.into());
        }
        match name {
            "" => errors.required(path.as_str(), ""),
            name => one_of(&path, name, &["cpu", "memory"], errors),
        }
        match text(policy, "restartPolicy") {
            "" => errors.required(path, ""),
            policy => one_of(&path, policy, &["NotRequired", "RestartContainer"], errors),
        }
    }
}

fn validate_ports(container: &Value, path: &str, errors: &mut FieldErrors) {
    let mut names = BTreeSet::new();
    for (index, port) in items(container, "ports").iter().enumerate() {
        let path = format!("{path}.ports[{index}]");
        let name = text(port, "name");
        if !name.is_empty() {
            let details = names::port(name);
            if details.is_empty() && !names.insert(name) {
                errors.duplicate(format!("{path}.name"), &port["name"]);
            }
            invalid_each(&format!("{path}.name"), name, details, errors);
        }
        if number(port, "containerPort") == 0 {
            errors.required(format!("{path}.containerPort"), "");
        }
        let ip = text(port, "hostIP");
        if !ip.is_empty() {
            ip::validate_legacy(ip, &format!("{path}.hostIP"), errors);
        }
        for field in ["containerPort", "hostPort"] {
            if !(0..=65_535).contains(&number(port, field)) {
                errors.invalid(
                    format!("{path}.{field}"),
                    &port[field],
                    "must be between 1 and 65535, inclusive",
                );
            }
        }
        match text(port, "protocol") {
            "" => errors.required(format!("{path}.protocol"), ""),
            protocol => one_of(&format!("{path}.protocol"), protocol, &PROTOCOLS, errors),
        }
    }
}

/// Validates `volumeDevices`, which must name volumes of the pod. Returns the device paths.
fn validate_devices<'a>(
    container: &'a Value,
    path: &str,
    pod: &PodScope,
    errors: &mut FieldErrors,
) -> BTreeSet<&'a str> {
    let mut names = BTreeSet::new();
    let mut paths = BTreeSet::new();
    for (index, device) in items(container, "volumeDevices").iter().enumerate() {
        let path = format!("{path}.volumeDevices[{index}]");
        let name = require_text(device, "name", &path, errors);
        let device_path = text(device, "devicePath");
        if !name.is_empty() && !names.insert(name) {
            errors.invalid_text(child_path(&path, "name"), name, "must be unique");
        }
        if !name.is_empty() && !pod.volumes.contains_key(name) {
            errors.not_found(child_path(&path, "name"), name);
        }
        if let Some(volume) = pod.volumes.get(name)
            && volume["persistentVolumeClaim"].is_null()
            && volume["ephemeral"].is_null()
        {
            let detail = "can only use volume source type of PersistentVolumeClaim or Ephemeral \
                for block mode";
            errors.invalid_text(child_path(&path, "name"), name, detail);
        }
        if device_path.is_empty() {
            errors.required(child_path(&path, "devicePath"), "");
        } else if !paths.insert(device_path) {
            errors.invalid_text(child_path(&path, "devicePath"), device_path, "must be unique");
        }
    }
    paths
}

fn validate_mounts(
    container: &Value,
    path: &str,
    pod: &PodScope,
    devices: &BTreeSet<&str>,
    errors: &mut FieldErrors,
) {
    let mut paths = BTreeSet::new();
    for (index, mount) in items(container, "volumeMounts").iter().enumerate() {
        let path = format!("{path}.volumeMounts[{index}]");
        let name = text(mount, "name");
        if name.is_empty() {
            errors.required(child_path(&path, "name"), "");
        } else if !pod.volumes.contains_key(name) {
            errors.not_found(child_path(&path, "name"), name);
        }
        let mount_path = text(mount, "mountPath");
        if mount_path.is_empty() {
            errors.required(child_path(&path, "mountPath"), "");
        } else if !paths.insert(mount_path) {
            errors.invalid_text(child_path(&path, "mountPath"), mount_path, "must be unique");
        }
        if devices.contains(mount_path) {
            let detail = "must not already exist as a path in volumeDevices";
            errors.invalid_text(child_path(&path, "mountPath"), mount_path, detail);
        }
        for field in ["subPath", "subPathExpr"] {
            volumes::validate_descending_path(
                text(mount, field),
                &child_path(&path, field),
                errors,
            );
        }
        if !text(mount, "subPath").is_empty() && !text(mount, "subPathExpr").is_empty() {
            let detail = "subPathExpr and subPath are mutually exclusive";
            errors.invalid_text(
                child_path(&path, "subPathExpr"),
                text(mount, "subPathExpr"),
                detail,
            );
        }
        let modes = ["Bidirectional", "HostToContainer", "None"];
        optional_one_of(mount, "mountPropagation", &path, &modes, errors);
        let modes = ["Disabled", "Enabled", "IfPossible"];
        optional_one_of(mount, "recursiveReadOnly", &path, &modes, errors);
        let privileged = container["securityContext"]["privileged"] == true;
        if mount["mountPropagation"] == "Bidirectional" && !privileged {
            let detail =
                "Bidirectional mount propagation is available only to privileged containers";
            errors.forbidden(child_path(&path, "mountPropagation"), detail);
        }
    }
}

fn validate_resources(resources: &Value, path: &str, pod: &PodScope, errors: &mut FieldErrors) {
    for part in ["limits", "requests"] {
        for (name, amount) in entries(resources, part) {
            let field = format!("{path}.{part}[{name}]");
            resources::validate_container_resource_name(name, &child_path(path, part), errors);
            resources::validate_quantity(name, amount, &field, errors);
        }
    }
    for (name, request) in entries(resources, "requests") {
        let Some(request) = request.as_str() else { continue };
        let scarce = name.contains('/') && !name.contains("kubernetes.io/")
            || name.starts_with("hugepages-");
        let Some(limit) = resources["limits"][name].as_str() else {
            if scarce {
                errors.required(
                    child_path(path, "limits"),
                    "Limit must be set for non overcommitable resources",
                );
            }
            continue;
        };
        let requested = thousandths(request);
        let max = thousandths(limit);
        if scarce && requested != max {
            let detail = format!("must be equal to {name} limit of {limit}");
            errors.invalid_text(child_path(path, "requests"), request, &detail);
        } else if requested > max {
            let detail = format!("must be less than or equal to {name} limit of {limit}");
            errors.invalid_text(child_path(path, "requests"), request, &detail);
        }
    }
    let named = |wanted: &dyn Fn(&str) -> bool| {
        ["limits", "requests"]
            .iter()
            .flat_map(|part| entries(resources, part))
            .any(|(name, _)| wanted(name))
    };
    if named(&|name| name.starts_with("hugepages-"))
        && !named(&|name| matches!(name, "cpu" | "memory"))
    {
        errors.forbidden(path, "HugePages require cpu or memory");
    }
    let mut seen = BTreeSet::new();
    for (index, claim) in items(resources, "claims").iter().enumerate() {
        let path = format!("{path}.claims[{index}]");
        let name = text(claim, "name");
        if name.is_empty() {
            errors.required(path, "");
        } else if !seen.insert((name, text(claim, "request"))) {
            errors.duplicate(path, &name.into());
        } else if !pod.claims.contains(name) {
            errors.not_found(path, name);
        }
    }
}
