//! Validates pod specs and pod templates.
use crate::kinds::core::pod::{affinity, app_armor, containers, os, security_context, volumes};
use crate::unstructured::{items, text};
use crate::validation::checks::{
    child_path, invalid_each, one_of, optional_name, require_text, texts,
};
use crate::validation::errors::FieldErrors;
use crate::validation::{annotations, ip, labels, names, resources};
use serde_json::Value;
use std::collections::BTreeSet;

const HOSTNAME_BYTES_MAX: usize = 64;
const NAMESERVERS_MAX: usize = 3;
const SEARCHES_MAX: usize = 32;
const SEARCH_BYTES_MAX: usize = 2_048;

/// Validates the pod template of a workload.
pub(crate) fn validate_template(template: &Value, path: &str, errors: &mut FieldErrors) {
    let meta = &template["metadata"];
    labels::validate(meta, "labels", &format!("{path}.metadata.labels"), errors);
    labels::validate_annotations(meta, &format!("{path}.metadata.annotations"), errors);
    let rules = super::annotations::RULES;
    annotations::validate(rules, &Value::Null, meta, &format!("{path}.metadata"), errors);
    app_armor::validate(template, path, errors);
    validate_spec(&template["spec"], &child_path(path, "spec"), errors);
    if !items(&template["spec"], "ephemeralContainers").is_empty() {
        let detail = "ephemeral containers not allowed in pod template";
        errors.forbidden(format!("{path}.spec.ephemeralContainers"), detail);
    }
}

/// The checks that apply only on create.
pub(crate) fn validate_create(spec: &Value, errors: &mut FieldErrors) {
    if !items(spec, "ephemeralContainers").is_empty() {
        errors.forbidden("spec.ephemeralContainers", "cannot be set on create");
    }
    if !text(spec, "nodeName").is_empty() && !items(spec, "schedulingGates").is_empty() {
        errors.forbidden(
            "spec.nodeName",
            "cannot be set until all schedulingGates have been cleared",
        );
    }
}

pub(crate) fn validate_spec(spec: &Value, path: &str, errors: &mut FieldErrors) {
    let volumes = volumes::validate(spec, path, errors);
    let claims = validate_resource_claims(spec, path, errors);
    containers::validate(spec, path, &containers::PodScope { spec, volumes, claims }, errors);
    super::environment::validate_file_volumes(spec, path, errors);
    one_of(
        &child_path(path, "restartPolicy"),
        text(spec, "restartPolicy"),
        &["Always", "OnFailure", "Never"],
        errors,
    );
    let policies = ["ClusterFirstWithHostNet", "ClusterFirst", "Default", "None"];
    one_of(&child_path(path, "dnsPolicy"), text(spec, "dnsPolicy"), &policies, errors);
    labels::validate(spec, "nodeSelector", &child_path(path, "nodeSelector"), errors);
    security_context::validate_pod(spec, path, errors);
    if spec["affinity"].is_object() {
        affinity::validate(&spec["affinity"], &child_path(path, "affinity"), errors);
    }
    validate_dns_config(spec, path, errors);
    for (index, gate) in items(spec, "readinessGates").iter().enumerate() {
        let name = text(gate, "conditionType");
        invalid_each(
            &format!("{path}.readinessGates[{index}].conditionType"),
            name,
            names::qualified(name),
            errors,
        );
    }
    affinity::validate_topology_spread(spec, path, errors);
    for (field, check) in [
        ("serviceAccountName", names::subdomain as fn(&str) -> Vec<String>),
        ("nodeName", names::subdomain),
        ("hostname", names::label),
        ("subdomain", names::label),
        ("priorityClassName", names::subdomain),
        ("runtimeClassName", names::subdomain),
    ] {
        optional_name(spec, field, path, check, errors);
    }
    validate_hostname_override(spec, path, errors);
    validate_host_users(spec, path, errors);
    let deadline = &spec["activeDeadlineSeconds"];
    if deadline.as_i64().is_some_and(|seconds| !(1..=i64::from(i32::MAX)).contains(&seconds)) {
        errors.invalid(
            child_path(path, "activeDeadlineSeconds"),
            deadline,
            "must be between 1 and 2147483647, inclusive",
        );
    }
    for (index, toleration) in items(spec, "tolerations").iter().enumerate() {
        affinity::validate_toleration(toleration, &format!("{path}.tolerations[{index}]"), errors);
    }
    for (index, alias) in items(spec, "hostAliases").iter().enumerate() {
        let path = format!("{path}.hostAliases[{index}]");
        ip::validate_legacy(text(alias, "ip"), &child_path(&path, "ip"), errors);
        for host in texts(alias, "hostnames") {
            invalid_each(&child_path(&path, "hostnames"), host, names::subdomain(host), errors);
        }
    }
    nonempty_one_of(spec, "preemptionPolicy", path, &["PreemptLowerPriority", "Never"], errors);
    for (name, amount) in spec["overhead"].as_object().into_iter().flatten() {
        resources::validate_quantity(name, amount, &format!("{path}.overhead[{name}]"), errors);
    }
    nonempty_one_of(&spec["os"], "name", &child_path(path, "os"), &["linux", "windows"], errors);
    os::validate(spec, path, errors);
    validate_scheduling_gates(spec, path, errors);
    if spec["schedulingGroup"].is_object() {
        let name = &spec["schedulingGroup"]["podGroupName"];
        let path = child_path(path, "schedulingGroup.podGroupName");
        match name.as_str() {
            Some(name) => invalid_each(&path, name, names::subdomain(name), errors),
            None => errors.invalid(path, name, "must specify one of: `podGroupName`"),
        }
    }
}

fn validate_host_users(spec: &Value, path: &str, errors: &mut FieldErrors) {
    if spec["hostUsers"] != false {
        return;
    }
    // Kubernetes' messages have these capitals.
    for (field, shown) in
        [("hostNetwork", "hostNetwork"), ("hostPID", "HostPID"), ("hostIPC", "HostIPC")]
    {
        if spec[field] == true {
            errors.forbidden(child_path(path, shown), containers::OWN_USERS);
        }
    }
}

fn validate_hostname_override(spec: &Value, path: &str, errors: &mut FieldErrors) {
    let Some(name) = spec["hostnameOverride"].as_str() else { return };
    let path = child_path(path, "hostnameOverride");
    for other in ["setHostnameAsFQDN", "hostNetwork"] {
        if spec[other] == true {
            errors.forbidden(&path, &format!("may not be specified when {other} is true"));
        }
    }
    if name.len() > HOSTNAME_BYTES_MAX {
        errors.too_long(&path, HOSTNAME_BYTES_MAX);
    }
    invalid_each(&path, name, names::subdomain(name), errors);
}

/// Validates `spec.resourceClaims` and returns their names.
fn validate_resource_claims<'a>(
    spec: &'a Value,
    path: &str,
    errors: &mut FieldErrors,
) -> BTreeSet<&'a str> {
    let mut seen = BTreeSet::new();
    for (index, claim) in items(spec, "resourceClaims").iter().enumerate() {
        let path = format!("{path}.resourceClaims[{index}]");
        let name = require_text(claim, "name", &path, errors);
        if !name.is_empty() {
            if !seen.insert(name) {
                errors.duplicate(child_path(&path, "name"), &name.into());
            }
            invalid_each(&child_path(&path, "name"), name, names::label(name), errors);
        }
        let sources = ["resourceClaimName", "resourceClaimTemplateName"];
        match sources.iter().filter(|field| claim[**field].is_string()).count() {
            0 => {
                let detail =
                    "must specify one of: `resourceClaimName`, `resourceClaimTemplateName`";
                errors.invalid(path.as_str(), claim, detail);
            }
            1 => {}
            _ => {
                let detail = "at most one of `resourceClaimName` or `resourceClaimTemplateName` \
                    may be specified";
                errors.invalid(path.as_str(), claim, detail);
            }
        }
        for field in sources {
            optional_name(claim, field, &path, names::subdomain, errors);
        }
    }
    seen
}

fn validate_dns_config(spec: &Value, path: &str, errors: &mut FieldErrors) {
    let config = &spec["dnsConfig"];
    let path = child_path(path, "dnsConfig");
    let none = spec["dnsPolicy"] == "None";
    if !config.is_object() {
        if none {
            errors.required(path, "must provide `dnsConfig` when `dnsPolicy` is None");
        }
        return;
    }
    let servers = texts(config, "nameservers");
    let searches = texts(config, "searches");
    if none && servers.is_empty() {
        let detail = "must provide at least one DNS nameserver when `dnsPolicy` is None";
        errors.required(child_path(&path, "nameservers"), detail);
    }
    if servers.len() > NAMESERVERS_MAX {
        let detail = format!("must not have more than {NAMESERVERS_MAX} nameservers");
        errors.invalid(child_path(&path, "nameservers"), &config["nameservers"], &detail);
    }
    for (index, server) in servers.into_iter().enumerate() {
        ip::validate_legacy(server, &format!("{path}.nameservers[{index}]"), errors);
    }
    if searches.len() > SEARCHES_MAX {
        let detail = format!("must not have more than {SEARCHES_MAX} search paths");
        errors.invalid(child_path(&path, "searches"), &config["searches"], &detail);
    }
    if searches.join(" ").len() > SEARCH_BYTES_MAX {
        let detail = format!(
            "must not have more than {SEARCH_BYTES_MAX} characters (including spaces) in the \
             search list"
        );
        errors.invalid(child_path(&path, "searches"), &config["searches"], &detail);
    }
    for (index, search) in searches.into_iter().enumerate() {
        // A search path may be a single dot or end with one. Labels may have underscores.
        if search != "." {
            let name = search.strip_suffix('.').unwrap_or(search).replace('_', "a");
            invalid_each(
                &format!("{path}.searches[{index}]"),
                search,
                names::subdomain(&name),
                errors,
            );
        }
    }
    for (index, option) in items(config, "options").iter().enumerate() {
        if text(option, "name").is_empty() {
            errors.required(format!("{path}.options[{index}]"), "must not be empty");
        }
    }
}

fn validate_scheduling_gates(spec: &Value, path: &str, errors: &mut FieldErrors) {
    let mut seen = BTreeSet::new();
    for (index, gate) in items(spec, "schedulingGates").iter().enumerate() {
        let path = format!("{path}.schedulingGates[{index}]");
        let name = text(gate, "name");
        invalid_each(&path, name, names::qualified(name), errors);
        if !seen.insert(name) {
            errors.duplicate(path, &gate["name"]);
        }
    }
}

fn nonempty_one_of(
    value: &Value,
    field: &str,
    path: &str,
    known: &[&str],
    errors: &mut FieldErrors,
) {
    match value[field].as_str() {
        Some("") => errors.required(child_path(path, field), ""),
        Some(found) => one_of(&child_path(path, field), found, known, errors),
        None => {}
    }
}
