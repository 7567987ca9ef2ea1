//! Validation of a pod's status.
use super::containers::LISTS;
use crate::unstructured::{items, text};
use crate::validation::checks::{child_path, immutable, invalid_each, number};
use crate::validation::errors::FieldErrors;
use crate::validation::{ip, names};
use serde_json::Value;
use std::collections::BTreeSet;

/// Validates a status update. A terminated container that will not restart must remain terminated.
pub(crate) fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    super::annotations::validate_update(old, new, errors);
    let before = &old["status"];
    let after = &new["status"];
    if text(before, "nominatedNodeName") != text(after, "nominatedNodeName") {
        let name = text(after, "nominatedNodeName");
        if !name.is_empty() {
            invalid_each("status.nominatedNodeName", name, names::subdomain(name), errors);
        }
    }
    if !before["qosClass"].is_null() && before["qosClass"] != after["qosClass"] {
        immutable(&before["qosClass"], &after["qosClass"], "status.qosClass", errors);
    }
    for list in ["podIPs", "hostIPs"] {
        if before[list] != after[list] {
            validate_ips(after, list, errors);
        }
    }
    if text(&new["spec"], "restartPolicy") != "Always" && !may_restart_all(&new["spec"]) {
        for list in ["containerStatuses", "initContainerStatuses"] {
            validate_container_state_transitions(new, before, after, list, errors);
        }
    }
    let mut seen = BTreeSet::new();
    for (index, condition) in items(after, "conditions").iter().enumerate() {
        if !seen.insert(text(condition, "type")) {
            errors.duplicate(format!("status.conditions[{index}].type"), &condition["type"]);
        }
    }
}

fn may_restart_all(spec: &Value) -> bool {
    let containers = LISTS.iter().flat_map(|list| items(spec, list));
    let mut rules = containers.flat_map(|container| items(container, "restartPolicyRules"));
    rules.any(|rule| rule["action"] == "RestartAllContainers")
}

fn validate_ips(status: &Value, list: &str, errors: &mut FieldErrors) {
    let ips: Vec<&str> = items(status, list).iter().map(|item| text(item, "ip")).collect();
    for (index, ip) in ips.iter().enumerate() {
        ip::validate_legacy(ip, &format!("status.{list}[{index}]"), errors);
    }
    if ips.len() > 2 {
        let detail = "may specify no more than one IP for each IP family";
        errors.invalid(child_path("status", list), &status[list], detail);
    } else if ips.len() == 2 {
        let families: Vec<bool> =
            ips.iter().filter_map(|ip| ip::parse(ip)).map(|ip| ip.is_ipv4()).collect();
        if families.len() == 2 && families[0] == families[1] {
            let detail = "may specify no more than one IP for each IP family";
            errors.invalid(child_path("status", list), &status[list], detail);
        }
    }
}

fn validate_container_state_transitions(
    pod: &Value,
    before: &Value,
    after: &Value,
    list: &str,
    errors: &mut FieldErrors,
) {
    let sidecar = |name: &str| {
        items(&pod["spec"], "initContainers")
            .iter()
            .any(|container| container["name"] == name && container["restartPolicy"] == "Always")
    };
    for previous in items(before, list) {
        let name = text(previous, "name");
        let end = &previous["state"]["terminated"];
        let is_final = end.is_object()
            && (text(&pod["spec"], "restartPolicy") == "Never" || number(end, "exitCode") == 0)
            && !sidecar(name);
        let restarts = items(
            &pod["spec"],
            if list == "containerStatuses" { "containers" } else { "initContainers" },
        )
        .iter()
        .any(|container| container["name"] == name && !container["restartPolicy"].is_null());
        let now = items(after, list).iter().position(|status| status["name"] == name);
        let Some(index) = now else { continue };
        let next = &items(after, list)[index];
        // An init container runs again in each new sandbox, such as after a reboot. kube-apiserver
        // refuses that change too, and the pod's whole status is then stale for as long as it runs.
        let is_next_init_run = list == "initContainerStatuses"
            && number(next, "restartCount") > number(previous, "restartCount");
        if is_final && !restarts && !is_next_init_run && !next["state"]["terminated"].is_object() {
            let path = format!("status.{list}[{index}].state");
            errors.forbidden(path, "may not be transitioned to non-terminated state");
        }
    }
}

/// Keeps the QoS class if a status update omits it.
pub(super) fn keep_qos_class(old: &Value, new: &mut Value) {
    let class = text(&old["status"], "qosClass");
    if let Some(status) = new.get_mut("status").filter(|status| status.is_object())
        && text(status, "qosClass").is_empty()
        && !class.is_empty()
    {
        status["qosClass"] = class.into();
    }
}
