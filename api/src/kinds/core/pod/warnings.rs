//! Warnings about valid pods and templates that are probably mistakes (Kubernetes:
//! `pkg/api/pod/warnings.go`).
use crate::kind::Kind;
use crate::kinds;
use crate::quantity::thousandths;
use crate::unstructured::{items, text};
use crate::validation::checks::{child_path, number};
use model::limits::STRICT_ERRORS_MAX;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

const NO_SELECTOR: &str = "labelSelector: a null labelSelector results in matching no pod";

/// Returns the warnings for a new pod, or for a pod template that differs from the one in `old`.
#[must_use]
pub fn on_write(kind: &Kind, old: Option<&Value>, new: &Value) -> Vec<String> {
    let strategy = kinds::strategy(kind);
    let template = match kinds::pod_template(kind, new) {
        Some(template) if old.and_then(|old| kinds::pod_template(kind, old)) != Some(template) => {
            template
        }
        None if old.is_none() && strategy.resource == super::STRATEGY.resource => new,
        _ => return Vec::new(),
    };
    let spec = &template["spec"];
    let path = child_path(strategy.pod_template.unwrap_or_default(), "spec");

    let mut warnings = Vec::new();
    check_selectors(spec, &path, &mut warnings);
    check_pull_secrets(spec, &path, &mut warnings);
    for volume in items(spec, "volumes") {
        let name = text(volume, "name");
        if items(&volume["projected"], "sources").contains(&serde_json::json!({})) {
            warnings.push(format!("volume {name:?} (Projected) has no sources provided"));
        }
    }
    let mut ports = BTreeMap::new();
    for list in ["initContainers", "containers"] {
        for (index, container) in items(spec, list).iter().enumerate() {
            let path = format!("{path}.{list}[{index}]");
            check_bytes(container, &path, &mut warnings);
            check_environment(container, &path, &mut warnings);
            check_ports(container, &path, &mut ports, &mut warnings);
        }
    }
    warnings.truncate(STRICT_ERRORS_MAX);
    warnings
}

fn check_selectors(spec: &Value, path: &str, warnings: &mut Vec<String>) {
    let mut check = |term: &Value, path: String| {
        if term["labelSelector"].is_null() {
            warnings.push(format!("{path}.{NO_SELECTOR}"));
        }
    };
    for (index, term) in items(spec, "topologySpreadConstraints").iter().enumerate() {
        check(term, format!("{path}.topologySpreadConstraints[{index}]"));
    }
    for name in ["podAffinity", "podAntiAffinity"] {
        let affinity = &spec["affinity"][name];
        let path = format!("{path}.affinity.{name}");
        let list = "requiredDuringSchedulingIgnoredDuringExecution";
        for (index, term) in items(affinity, list).iter().enumerate() {
            check(term, format!("{path}.{list}[{index}]"));
        }
        let list = "preferredDuringSchedulingIgnoredDuringExecution";
        for (index, term) in items(affinity, list).iter().enumerate() {
            check(&term["podAffinityTerm"], format!("{path}.{list}[{index}].podAffinityTerm"));
        }
    }
}

fn check_pull_secrets(spec: &Value, path: &str, warnings: &mut Vec<String>) {
    let mut seen = BTreeSet::new();
    for (index, secret) in items(spec, "imagePullSecrets").iter().enumerate() {
        let name = text(secret, "name");
        let path = format!("{path}.imagePullSecrets[{index}].name");
        if !seen.insert(name) {
            warnings.push(format!("{path}: duplicate name {name:?}"));
        }
        if name.is_empty() {
            warnings.push(format!("{path}: invalid empty name \"\""));
        }
    }
}

/// Finds `100m` where `100M` was meant.
fn check_bytes(container: &Value, path: &str, warnings: &mut Vec<String>) {
    for name in ["memory", "ephemeral-storage"] {
        for part in ["limits", "requests"] {
            if let Some(amount) = container["resources"][part][name].as_str()
                && amount.ends_with('m')
                && thousandths(amount) % 1_000 != 0
            {
                warnings.push(format!(
                    "{path}.resources.{part}[{name}]: fractional byte value {amount:?} is invalid, \
                     must be an integer"
                ));
            }
        }
    }
}

/// A repeated variable is intended if it extends the earlier value.
fn check_environment(container: &Value, path: &str, warnings: &mut Vec<String>) {
    let mut seen = BTreeSet::new();
    for (index, variable) in items(container, "env").iter().enumerate() {
        let name = text(variable, "name");
        let value = text(variable, "value");
        if seen.insert(name) {
            continue;
        }
        let reference = format!("$({name})");
        if value == reference || !value.contains(&reference) {
            warnings.push(format!(
                "{path}.env[{index}]: hides previous definition of {name:?}, which may be dropped \
                 when using apply"
            ));
        }
    }
}

/// `names` maps each port name of the pod to the path of its first use.
fn check_ports<'a>(
    container: &'a Value,
    path: &str,
    names: &mut BTreeMap<&'a str, String>,
    warnings: &mut Vec<String>,
) {
    for (index, port) in items(container, "ports").iter().enumerate() {
        let name = text(port, "name");
        let address = text(port, "hostIP");
        let path = format!("{path}.ports[{index}]");
        if !address.is_empty() && number(port, "hostPort") == 0 {
            warnings.push(format!(
                "{path}: hostIP set without hostPort: {{Name:{name} HostPort:0 ContainerPort:{} \
                 Protocol:{} HostIP:{address}}}",
                number(port, "containerPort"),
                text(port, "protocol")
            ));
        }
        if let Some(first) = names.get(name) {
            warnings.push(format!(
                "{path}: duplicate port name {name:?} with {first}, services and probes that \
                 select ports by name will use {first}"
            ));
        } else if !name.is_empty() {
            names.insert(name, path);
        }
    }
}
