//! Validates Services. Allocation checks whether their addresses and ports are free.
use crate::unstructured::{items, text};
use crate::validation::checks::{
    duplicate_formatted, invalid_each, number, one_of, optional_name, optional_one_of, texts,
};
use crate::validation::errors::FieldErrors;
use crate::validation::{ip, labels, names};
use serde_json::Value;
use std::collections::BTreeSet;

const TYPES: [&str; 4] = ["ClusterIP", "ExternalName", "LoadBalancer", "NodePort"];
const PROTOCOLS: [&str; 3] = ["SCTP", "TCP", "UDP"];
const OUT_OF_RANGE: &str = "must be between 1 and 65535, inclusive";

pub(crate) fn validate(spec: &Value, errors: &mut FieldErrors) {
    let kind = text(spec, "type");
    let ports = items(spec, "ports");
    let headless = text(spec, "clusterIP") == "None";
    if ports.is_empty() && !headless && kind != "ExternalName" {
        errors.required("spec.ports", "");
    }
    match kind {
        "LoadBalancer" | "NodePort" if headless => {
            let detail = format!("may not be set to 'None' for {kind} services");
            errors.invalid("spec.clusterIPs[0]", &spec["clusterIP"], &detail);
        }
        "ExternalName" => validate_external_name(spec, errors),
        _ => {}
    }
    validate_ports(ports, errors);
    labels::validate(spec, "selector", "spec.selector", errors);
    let affinity = text(spec, "sessionAffinity");
    if affinity.is_empty() {
        errors.required("spec.sessionAffinity", "");
    } else {
        one_of("spec.sessionAffinity", affinity, &["ClientIP", "None"], errors);
    }
    if affinity == "ClientIP" {
        let seconds = &spec["sessionAffinityConfig"]["clientIP"]["timeoutSeconds"];
        if seconds.as_i64().is_some_and(|seconds| !(1..=86_400).contains(&seconds)) {
            let path = "spec.sessionAffinityConfig.clientIP.timeoutSeconds";
            errors.invalid(path, seconds, "must be greater than 0 and less than 86400");
        }
    }
    for (index, ip) in texts(spec, "externalIPs").into_iter().enumerate() {
        let field = format!("spec.externalIPs[{index}]");
        ip::validate_legacy(ip, &field, errors);
        ip::validate_not_special(ip, &field, errors);
    }
    if kind.is_empty() {
        errors.required("spec.type", "");
    } else {
        one_of("spec.type", kind, &TYPES, errors);
    }
    optional_one_of(spec, "internalTrafficPolicy", "spec", &["Cluster", "Local"], errors);
    validate_ip_families(spec, errors);
    validate_external_access(spec, kind, errors);
}

/// Validates `ipFamilies` and `clusterIPs`.
fn validate_ip_families(spec: &Value, errors: &mut FieldErrors) {
    let families = texts(spec, "ipFamilies");
    let ips = texts(spec, "clusterIPs");
    for (index, family) in families.iter().enumerate() {
        let field = format!("spec.ipFamilies[{index}]");
        if !matches!(*family, "IPv4" | "IPv6") {
            errors.unsupported(field.as_str(), &(*family).into(), &["IPv4", "IPv6"]);
        }
        if families[..index.min(2)].contains(family) {
            errors.duplicate(field, &(*family).into());
        }
    }
    let policies = ["PreferDualStack", "RequireDualStack", "SingleStack"];
    optional_one_of(spec, "ipFamilyPolicy", "spec", &policies, errors);
    for (index, ip) in ips.iter().enumerate() {
        let field = format!("spec.clusterIPs[{index}]");
        if *ip == "None" {
            if ips.len() > 1 {
                errors.invalid_text(field, ip, "'None' must be the first and only value");
            }
        } else if ip::parse(ip).is_none() {
            errors.invalid_text(field, ip, ip::INVALID_IP);
        }
    }
    if ips.len() > 2 {
        let detail = "may only hold up to 2 values";
        errors.invalid("spec.clusterIPs", &spec["clusterIPs"], detail);
    }
}

/// Validates the fields that only externally reachable Services may have.
fn validate_external_access(spec: &Value, kind: &str, errors: &mut FieldErrors) {
    let balanced = kind == "LoadBalancer";
    let external = balanced || kind == "NodePort" || !items(spec, "externalIPs").is_empty();
    let policy = text(spec, "externalTrafficPolicy");
    if !policy.is_empty() && !external {
        let detail = "may only be set for externally-accessible services";
        errors.invalid_text("spec.externalTrafficPolicy", policy, detail);
    } else {
        optional_one_of(spec, "externalTrafficPolicy", "spec", &["Cluster", "Local"], errors);
    }
    let probe = &spec["healthCheckNodePort"];
    if number(spec, "healthCheckNodePort") != 0 && !(balanced && policy == "Local") {
        let detail =
            "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'";
        errors.invalid("spec.healthCheckNodePort", probe, detail);
    }
    if !spec["allocateLoadBalancerNodePorts"].is_null() && !balanced {
        let detail = "may only be used when `type` is 'LoadBalancer'";
        errors.forbidden("spec.allocateLoadBalancerNodePorts", detail);
    }
    let class = &spec["loadBalancerClass"];
    if !class.is_null() && !balanced {
        errors
            .forbidden("spec.loadBalancerClass", "may only be used when `type` is 'LoadBalancer'");
    }
    optional_name(spec, "loadBalancerClass", "spec", names::qualified, errors);
    for (index, range) in texts(spec, "loadBalancerSourceRanges").into_iter().enumerate() {
        let field = format!("spec.loadBalancerSourceRanges[{index}]");
        ip::validate_legacy_cidr(range.trim(), &field, errors);
    }
    if !items(spec, "loadBalancerSourceRanges").is_empty() && !balanced {
        let detail = "may only be used when `type` is 'LoadBalancer'";
        errors.forbidden("spec.LoadBalancerSourceRanges", detail);
    }
    let distributions = ["PreferClose", "PreferSameNode", "PreferSameZone"];
    optional_one_of(spec, "trafficDistribution", "spec", &distributions, errors);
}

fn validate_external_name(spec: &Value, errors: &mut FieldErrors) {
    if !items(spec, "clusterIPs").is_empty() {
        errors.forbidden("spec.clusterIPs", "may not be set for ExternalName services");
    }
    let target = text(spec, "externalName");
    let target = target.strip_suffix('.').unwrap_or(target);
    if target.is_empty() {
        errors.required("spec.externalName", "");
    } else {
        invalid_each("spec.externalName", target, names::subdomain(target), errors);
    }
}

fn validate_ports(ports: &[Value], errors: &mut FieldErrors) {
    let mut names = BTreeSet::new();
    let mut seen = BTreeSet::new();
    let mut node_ports = BTreeSet::new();
    for (index, port) in ports.iter().enumerate() {
        let path = format!("spec.ports[{index}]");
        let name = text(port, "name");
        let protocol = text(port, "protocol");
        let port_number = number(port, "port");
        if name.is_empty() {
            if ports.len() > 1 {
                errors.required(format!("{path}.name"), "");
            }
        } else {
            invalid_each(&format!("{path}.name"), name, names::label(name), errors);
            if !names.insert(name) {
                errors.duplicate(format!("{path}.name"), &port["name"]);
            }
        }
        if !(1..=65_535).contains(&port_number) {
            errors.invalid(format!("{path}.port"), &port_number.into(), OUT_OF_RANGE);
        }
        if protocol.is_empty() {
            errors.required(format!("{path}.protocol"), "");
        } else {
            one_of(&format!("{path}.protocol"), protocol, &PROTOCOLS, errors);
        }
        validate_target_port(&port["targetPort"], &format!("{path}.targetPort"), errors);
        optional_name(port, "appProtocol", &path, names::qualified, errors);
        let node = number(port, "nodePort");
        if node != 0 && !(1..=65_535).contains(&node) {
            errors.invalid(format!("{path}.nodePort"), &port["nodePort"], OUT_OF_RANGE);
        }
        if !seen.insert((protocol, port_number)) {
            duplicate_formatted(&path, &format_port(protocol, "Port", port_number), errors);
        }
        if node != 0 && !node_ports.insert((protocol, node)) {
            errors.duplicate(format!("{path}.nodePort"), &port["nodePort"]);
        }
    }
}

/// Formats a port as Kubernetes' error does, with only the protocol and one port number set.
fn format_port(protocol: &str, field: &str, port: i64) -> String {
    let of = |name: &str| if name == field { port } else { 0 };
    format!(
        "core.ServicePort{{Name:\"\", Protocol:{protocol:?}, AppProtocol:(*string)(nil), Port:{}, \
         TargetPort:intstr.IntOrString{{Type:0, IntVal:0, StrVal:\"\"}}, NodePort:{}}}",
        of("Port"),
        of("NodePort")
    )
}

fn validate_target_port(target: &Value, path: &str, errors: &mut FieldErrors) {
    if target.as_i64().is_some_and(|port| !(1..=65_535).contains(&port)) {
        errors.invalid(path, target, OUT_OF_RANGE);
    }
    if let Some(name) = target.as_str() {
        invalid_each(path, name, names::port(name), errors);
    }
}

/// Rejects node ports in a new ClusterIP Service. On a type change, they are removed before
/// validation.
pub(crate) fn validate_create(spec: &Value, errors: &mut FieldErrors) {
    if spec["clusterIPs"].is_array() && text(spec, "clusterIP").is_empty() {
        let detail = "must be empty when `clusterIP` is not specified";
        errors.invalid("spec.clusterIPs", &spec["clusterIPs"], detail);
    }
    validate_no_node_ports(spec, errors);
}

fn validate_no_node_ports(spec: &Value, errors: &mut FieldErrors) {
    if text(spec, "type") != "ClusterIP" {
        return;
    }
    for (index, _) in
        items(spec, "ports").iter().enumerate().filter(|(_, port)| number(port, "nodePort") != 0)
    {
        errors.forbidden(
            format!("spec.ports[{index}].nodePort"),
            "may not be used when `type` is 'ClusterIP'",
        );
    }
}

/// The cluster IP, the health check port and a load balancer's class are immutable. An omitted
/// address or port is kept.
pub(crate) fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    // A change from these types releases the node ports.
    if !matches!(text(old, "type"), "NodePort" | "LoadBalancer")
        && (old["ports"] != new["ports"] || old["type"] != new["type"])
    {
        validate_no_node_ports(new, errors);
    }
    let before = text(old, "clusterIP");
    let after = text(new, "clusterIP");
    let external = text(old, "type") == "ExternalName" || text(new, "type") == "ExternalName";
    if !external && !before.is_empty() && !after.is_empty() && before != after {
        errors.invalid_text("spec.clusterIPs[0]", after, "may not change once set");
    }
    let [before, after] = [old, new].map(|spec| number(spec, "healthCheckNodePort"));
    if before != 0 && after != 0 && before != after {
        errors.forbidden("spec.healthCheckNodePort", "field is immutable");
    }
    let balanced = old["type"] == "LoadBalancer" && new["type"] == "LoadBalancer";
    if balanced && old["loadBalancerClass"] != new["loadBalancerClass"] {
        errors.invalid(
            "spec.loadBalancerClass",
            &new["loadBalancerClass"],
            "may not change once set",
        );
    }
}

/// Validates `status.loadBalancer` of an Ingress or Service.
pub(crate) fn validate_load_balancer_status(status: &Value, errors: &mut FieldErrors) {
    for (index, entry) in items(&status["loadBalancer"], "ingress").iter().enumerate() {
        let path = format!("status.loadBalancer.ingress[{index}]");
        let ip = text(entry, "ip");
        let hostname = text(entry, "hostname");
        if !ip.is_empty() {
            ip::validate_legacy(ip, &format!("{path}.ip"), errors);
        }
        if !hostname.is_empty() {
            invalid_each(&format!("{path}.hostname"), hostname, names::subdomain(hostname), errors);
            if ip::parse(hostname).is_some() {
                errors.invalid_text(
                    format!("{path}.hostname"),
                    hostname,
                    "must be a DNS name, not an IP address",
                );
            }
        }
    }
}
