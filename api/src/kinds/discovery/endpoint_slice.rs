//! EndpointSlice: a part of the addresses behind a Service.
use crate::kinds::core::endpoints;
use crate::kinds::field_setters::{items_mut, set};
use crate::kinds::strategy::Strategy;
use crate::table::cells;
use crate::table::column::Column;
use crate::unstructured::{items, text};
use crate::validation::checks::{
    immutable, invalid_each, name_or_empty, number, one_of, optional_name, require_text, texts,
    validate_port_number,
};
use crate::validation::errors::FieldErrors;
use crate::validation::{ip, labels, names};
use core::net::IpAddr;
use serde_json::{Value, json};
use std::collections::BTreeSet;

pub const STRATEGY: Strategy = Strategy {
    resource: "endpointslices.discovery.k8s.io",
    default: |_, object| default(object),
    validate: |_, object, errors| validate(object, errors),
    validate_update: |_, old, new, errors| validate_update(old, new, errors),
    // Only v1beta1 could write it.
    prepare: |_, slice| {
        for endpoint in items_mut(slice, "endpoints").filter_map(Value::as_object_mut) {
            endpoint.remove("deprecatedTopology");
        }
        Ok(())
    },
    columns: COLUMNS,
    generation: true,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("AddressType", "The address type: IPv4, IPv6 or FQDN.", |object, _| {
        cells::text_or(&object["addressType"], "")
    }),
    Column::text("Ports", "The exposed ports.", |object, _| ports_cell(object)),
    Column::text("Endpoints", "The addresses of the endpoints.", |object, _| {
        endpoints_cell(object)
    }),
    Column::AGE,
];

const ENDPOINTS_MAX: usize = 1_000;
const ADDRESSES_MAX: usize = 100;
const PORTS_MAX: usize = 20_000;
const TOPOLOGY_MAX: usize = 16;
const HINTS_MAX: usize = 8;

fn default(value: &mut Value) {
    for port in items_mut(value, "ports") {
        set(port, "name", json!(""));
        set(port, "protocol", json!("TCP"));
    }
}

fn validate(value: &Value, errors: &mut FieldErrors) {
    let kind = require_text(value, "addressType", "", errors);
    if !kind.is_empty() {
        one_of("addressType", kind, &["FQDN", "IPv4", "IPv6"], errors);
    }
    let endpoints = items(value, "endpoints");
    if endpoints.len() > ENDPOINTS_MAX {
        errors.too_many("endpoints", endpoints.len() as u64, ENDPOINTS_MAX as u64);
    } else {
        for (index, endpoint) in endpoints.iter().enumerate() {
            validate_endpoint(endpoint, kind, &format!("endpoints[{index}]"), errors);
        }
    }
    validate_ports(value, errors);
}

fn validate_endpoint(endpoint: &Value, kind: &str, path: &str, errors: &mut FieldErrors) {
    let addresses = texts(endpoint, "addresses");
    let field = format!("{path}.addresses");
    if addresses.is_empty() {
        errors.required(field.as_str(), "must contain at least 1 address");
    } else if addresses.len() > ADDRESSES_MAX {
        errors.too_many(field.as_str(), addresses.len() as u64, ADDRESSES_MAX as u64);
    }
    for (index, address) in addresses.into_iter().enumerate() {
        validate_address(address, kind, &format!("{field}[{index}]"), errors);
    }
    optional_name(endpoint, "nodeName", path, names::subdomain, errors);
    let topology = endpoint["deprecatedTopology"].as_object().map_or(0, serde_json::Map::len);
    if topology > TOPOLOGY_MAX {
        errors.too_many(format!("{path}.deprecatedTopology"), topology as u64, TOPOLOGY_MAX as u64);
    }
    labels::validate(endpoint, "deprecatedTopology", &format!("{path}.deprecatedTopology"), errors);
    optional_name(endpoint, "hostname", path, names::label, errors);
    for list in ["forZones", "forNodes"] {
        validate_hints(&endpoint["hints"], list, &format!("{path}.hints.{list}"), errors);
    }
}

fn validate_hints(hints: &Value, list: &str, path: &str, errors: &mut FieldErrors) {
    let hints = items(hints, list);
    if hints.len() > HINTS_MAX {
        errors.too_many(path, hints.len() as u64, HINTS_MAX as u64);
        return;
    }
    let mut seen = BTreeSet::new();
    for (index, hint) in hints.iter().enumerate() {
        let path = format!("{path}[{index}].name");
        let name = text(hint, "name");
        if !seen.insert(name) {
            errors.duplicate(path.as_str(), &name.into());
        }
        let details =
            if list == "forZones" { names::label_value(name) } else { names::subdomain(name) };
        invalid_each(&path, name, details, errors);
    }
}

fn validate_address(text: &str, kind: &str, path: &str, errors: &mut FieldErrors) {
    let found = ip::parse(text);
    match kind {
        "IPv4" | "IPv6" if found.is_none() => {}
        "IPv4" if !matches!(found, Some(IpAddr::V4(_))) => {
            errors.invalid_text(path, text, "must be an IPv4 address");
        }
        "IPv6" if !matches!(found, Some(IpAddr::V6(_))) => {
            errors.invalid_text(path, text, "must be an IPv6 address");
        }
        "FQDN" => validate_domain(text, path, errors),
        _ => {}
    }
    if matches!(kind, "IPv4" | "IPv6") {
        ip::validate_legacy(text, path, errors);
        ip::validate_not_special(text, path, errors);
    }
}

fn validate_domain(text: &str, path: &str, errors: &mut FieldErrors) {
    if text.is_empty() {
        errors.required(path, "");
        return;
    }
    let text = text.strip_suffix('.').unwrap_or(text);
    let details = names::subdomain(text);
    let valid = details.is_empty();
    invalid_each(path, text, details, errors);
    if valid && !text.contains('.') {
        errors.invalid_text(
            path,
            text,
            "should be a domain with at least two segments separated by dots",
        );
    }
}

fn validate_ports(value: &Value, errors: &mut FieldErrors) {
    let ports = items(value, "ports");
    if ports.len() > PORTS_MAX {
        errors.too_many("ports", ports.len() as u64, PORTS_MAX as u64);
        return;
    }
    let mut seen = BTreeSet::new();
    for (index, port) in ports.iter().enumerate() {
        let path = format!("ports[{index}]");
        let name = text(port, "name");
        name_or_empty(port, "name", &path, names::label, errors);
        if !seen.insert(name) {
            errors.duplicate(format!("{path}.name"), &name.into());
        }
        let protocol = text(port, "protocol");
        one_of(&format!("{path}.protocol"), protocol, &endpoints::PROTOCOLS, errors);
        if number(port, "port") != 0 {
            validate_port_number(&port["port"], format!("{path}.port"), errors);
        }
        optional_name(port, "appProtocol", &path, names::qualified, errors);
    }
}

fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    immutable(&old["addressType"], &new["addressType"], "addressType", errors);
}

fn ports_cell(slice: &Value) -> String {
    cells::join_truncated(
        items(slice, "ports").iter().map(|port| cells::text_or(&port["port"], "*")),
        "<unset>",
    )
}

fn endpoints_cell(slice: &Value) -> String {
    let addresses =
        items(slice, "endpoints").iter().flat_map(|endpoint| items(endpoint, "addresses"));
    cells::join_truncated(addresses.filter_map(cells::scalar), "<unset>")
}
