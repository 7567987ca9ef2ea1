//! Validates the containers of a pod.
use crate::kinds::core::pod::resources::{
    aggregate_containers, amounts, container_limits, is_supported_at_pod_level,
};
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

pub(super) const LISTS: [&str; 3] = ["initContainers", "containers", "ephemeralContainers"];
pub(super) const OWN_USERS: &str = "when `hostUsers` is false";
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

/// A pod spec, and the names in it that its containers may refer to.
pub(crate) struct PodScope<'a> {
    pub spec: &'a Value,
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
        probes::validate(spec, container, &path, errors);
    }
    for (index, container) in items(spec, "initContainers").iter().enumerate() {
        let path = format!("{path}.initContainers[{index}]");
        validate_container(container, &path, pod, errors);
        validate_unique_name(container, &path, &mut names, errors);
        validate_restart_policy(container, &path, errors);
        if text(container, "restartPolicy") == "Always" {
            probes::validate(spec, container, &path, errors);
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
    if spec["resources"].is_object() {
        validate_pod_resources(pod, &child_path(path, "resources"), errors);
    }
}

/// A template may have a blank image, which a controller or a webhook replaces. A pod may not.
pub(super) fn validate_pod_images(spec: &Value, errors: &mut FieldErrors) {
    for list in LISTS {
        for (index, container) in items(spec, list).iter().enumerate() {
            let image = text(container, "image");
            if image.trim() != image {
                let detail = "must not have leading or trailing whitespace";
                errors.invalid_text(format!("spec.{list}[{index}].image"), image, detail);
            }
        }
    }
}

/// The resources of the whole pod must cover those of its containers.
fn validate_pod_resources(pod: &PodScope, path: &str, errors: &mut FieldErrors) {
    let whole = &pod.spec["resources"];
    validate_resources(whole, path, pod, errors);
    for part in ["limits", "requests"] {
        for (name, _) in entries(whole, part).filter(|(name, _)| !is_supported_at_pod_level(name)) {
            let known = ["cpu", "hugepages-", "memory"];
            errors.unsupported(format!("{path}.{part}[{name}]"), &name.into(), &known);
        }
    }

    let needed = aggregate_containers(pod.spec, |container| {
        let mut requests = amounts(&container["resources"]["requests"]);
        requests.retain(|name, _| matches!(name.as_str(), "cpu" | "memory"));
        requests
    });
    for (name, request) in amounts(&whole["requests"]) {
        if let Some(sum) = needed.get(&name).filter(|sum| sum.exceeds(&request)) {
            let detail = format!(
                "must be greater than or equal to aggregate container requests of {}",
                sum.canonical()
            );
            errors.invalid_text(format!("{path}.requests[{name}]"), &request.canonical(), &detail);
        }
    }

    let limits = amounts(&whole["limits"]);
    for (index, container) in items(pod.spec, "containers").iter().enumerate() {
        for (name, limit) in container_limits(container) {
            if let Some(max) = limits.get(&name).filter(|max| limit.exceeds(max)) {
                let field = format!("{path}.containers[{index}][{name}].limits");
                let detail =
                    format!("must be less than or equal to pod limits of {}", max.canonical());
                errors.invalid_text(field, &limit.canonical(), &detail);
            }
        }
    }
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
    for (index, container) in items(spec, "containers").iter().enumerate() {
        for (at, port) in items(container, "ports").iter().enumerate() {
            let host = number(port, "hostPort");
            if host == 0 {
                continue;
            }
            let field = format!("{path}.containers[{index}].ports[{at}].hostPort");
            if spec["hostNetwork"] == true && host != number(port, "containerPort") {
                let detail = "must match `containerPort` when `hostNetwork` is true";
                errors.invalid(&field, &host.into(), detail);
            }
            let host_port = format!("{}/{}/{host}", text(port, "protocol"), text(port, "hostIP"));
            if !used.insert(host_port.clone()) {
                errors.duplicate(field, &host_port.into());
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
    validate_devices(container, path, pod, errors);
    validate_mounts(container, path, pod, errors);
    if !items(container, "volumeDevices").is_empty() {
        let mounts = ("volumeMounts", "mountPath");
        let devices = ("volumeDevices", "devicePath");
        validate_disjoint(container, path, mounts, devices, errors);
        validate_disjoint(container, path, devices, mounts, errors);
        if pod.spec["hostUsers"] == false {
            errors.forbidden(child_path(path, "volumeDevices"), OWN_USERS);
        }
    }
    validate_resources(&container["resources"], &child_path(path, "resources"), pod, errors);
    validate_resize_policy(container, path, pod, errors);
    security_context::validate_container(
        pod.spec,
        &container["securityContext"],
        &child_path(path, "securityContext"),
        errors,
    );
}

fn validate_resize_policy(container: &Value, path: &str, pod: &PodScope, errors: &mut FieldErrors) {
    let mut seen = BTreeSet::new();
    for (index, policy) in items(container, "resizePolicy").iter().enumerate() {
        if pod.spec["restartPolicy"] == "Never" && policy["restartPolicy"] == "RestartContainer" {
            let detail = "must be 'NotRequired' when pod `restartPolicy` is 'Never'";
            errors.invalid(child_path(path, "resizePolicy"), &policy["restartPolicy"], detail);
        }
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
        if !ip.is_empty() && errors.has_own_rules() {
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

/// Validates `volumeDevices`, which must name volumes of the pod.
fn validate_devices(container: &Value, path: &str, pod: &PodScope, errors: &mut FieldErrors) {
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
        } else if device_path.split('/').any(|part| part == "..") {
            let detail = "can not contain backsteps ('..')";
            errors.invalid_text(child_path(&path, "devicePath"), device_path, detail);
        }
    }
}

/// No item of `list` may have the volume or the path of an item of `other`.
fn validate_disjoint(
    container: &Value,
    path: &str,
    (list, list_path): (&str, &str),
    (other, other_path): (&str, &str),
    errors: &mut FieldErrors,
) {
    for (field, other_field, role) in [("name", "name", ""), (list_path, other_path, " as a path")]
    {
        let used: BTreeSet<_> =
            items(container, other).iter().map(|item| text(item, other_field)).collect();
        for (index, item) in items(container, list).iter().enumerate() {
            if used.contains(text(item, field)) {
                let detail = format!("must not already exist{role} in {other}");
                errors.invalid(format!("{path}.{list}[{index}].{field}"), &item[field], &detail);
            }
        }
    }
}

fn validate_mounts(container: &Value, path: &str, pod: &PodScope, errors: &mut FieldErrors) {
    let mut paths = BTreeSet::new();
    for (index, mount) in items(container, "volumeMounts").iter().enumerate() {
        validate_recursive_read_only(mount, path, errors);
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

/// `path` is the container's, because Kubernetes does not name the mount.
fn validate_recursive_read_only(mount: &Value, path: &str, errors: &mut FieldErrors) {
    if !matches!(text(mount, "recursiveReadOnly"), "Enabled" | "IfPossible") {
        return;
    }
    let field = child_path(path, "volumeMounts.recursiveReadOnly");
    if mount["readOnly"] != true {
        errors.forbidden(&field, "may only be specified when readOnly is true");
    }
    if !matches!(text(mount, "mountPropagation"), "" | "None") {
        let detail = "may only be specified when mountPropagation is None or not specified";
        errors.forbidden(field, detail);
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
