//! NetworkPolicy: the traffic that is allowed to and from a set of pods.
use crate::kinds::field_setters::{is_missing, items_mut, object_mut, set};
use crate::kinds::strategy::Strategy;
use crate::table::cells;
use crate::table::column::Column;
use crate::unstructured::items;
use crate::validation::checks::{
    invalid_each, one_of, optional_one_of, require_text, texts, validate_port_number,
};
use crate::validation::errors::FieldErrors;
use crate::validation::{ip, labels, names};
use serde_json::{Value, json};

pub const STRATEGY: Strategy = Strategy {
    resource: "networkpolicies.networking.k8s.io",
    default: |_, object| default(object_mut(object, "spec")),
    validate: |_, object, errors| validate(&object["spec"], errors),
    columns: COLUMNS,
    generation: true,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("Pod-Selector", "The pods that the policy applies to.", |object, _| {
        cells::selector(&object["spec"]["podSelector"])
    }),
    Column::AGE,
];

const PROTOCOLS: [&str; 3] = ["TCP", "UDP", "SCTP"];
const DIRECTIONS: [&str; 2] = ["Ingress", "Egress"];

fn default(spec: &mut Value) {
    let kinds =
        if is_missing(spec, "egress") { json!(["Ingress"]) } else { json!(["Ingress", "Egress"]) };
    set(spec, "policyTypes", kinds);
    for direction in ["ingress", "egress"] {
        for rule in items_mut(spec, direction) {
            for port in items_mut(rule, "ports") {
                set(port, "protocol", json!("TCP"));
            }
        }
    }
}

fn validate(spec: &Value, errors: &mut FieldErrors) {
    labels::validate_selector(&spec["podSelector"], "spec.podSelector", errors);
    for (direction, peers) in [("ingress", "from"), ("egress", "to")] {
        for (index, rule) in items(spec, direction).iter().enumerate() {
            let path = format!("spec.{direction}[{index}]");
            for (index, port) in items(rule, "ports").iter().enumerate() {
                validate_port(port, &format!("{path}.ports[{index}]"), errors);
            }
            for (index, peer) in items(rule, peers).iter().enumerate() {
                validate_peer(peer, &format!("{path}.{peers}[{index}]"), errors);
            }
        }
    }
    let kinds = texts(spec, "policyTypes");
    if kinds.len() > DIRECTIONS.len() {
        errors.invalid(
            "spec.policyTypes",
            &spec["policyTypes"],
            "may not specify more than two policyTypes",
        );
        return;
    }
    for (index, kind) in kinds.into_iter().enumerate() {
        one_of(&format!("spec.policyTypes[{index}]"), kind, &DIRECTIONS, errors);
    }
}

fn validate_port(port: &Value, path: &str, errors: &mut FieldErrors) {
    optional_one_of(port, "protocol", path, &PROTOCOLS, errors);
    let start = &port["port"];
    let end = &port["endPort"];
    let field = format!("{path}.endPort");
    match (start, end.as_i64()) {
        (Value::Null, Some(_)) => {
            errors.invalid(field, end, "may not be specified when `port` is not specified")
        }
        (Value::Null, None) => {}
        (Value::Number(_), last) => {
            validate_port_number(start, format!("{path}.port"), errors);
            if let Some(last) = last {
                if last < start.as_i64().unwrap_or(0) {
                    errors.invalid(field.as_str(), end, "must be greater than or equal to `port`");
                }
                validate_port_number(end, field, errors);
            }
        }
        (start, last) => {
            if last.is_some() {
                errors.invalid(field, end, "may not be specified when `port` is non-numeric");
            }
            let start = start.as_str().unwrap_or_default();
            invalid_each(&format!("{path}.port"), start, names::port(start), errors);
        }
    }
}

fn validate_peer(peer: &Value, path: &str, errors: &mut FieldErrors) {
    let mut others = 0;
    for selector in
        ["podSelector", "namespaceSelector"].into_iter().filter(|field| peer[*field].is_object())
    {
        others += 1;
        labels::validate_selector(&peer[selector], &format!("{path}.{selector}"), errors);
    }
    let block = &peer["ipBlock"];
    if block.is_object() {
        validate_ip_block(block, &format!("{path}.ipBlock"), errors);
        if others > 0 {
            errors.forbidden(path, "may not specify both ipBlock and another peer");
        }
    } else if others == 0 {
        errors.required(path, "must specify a peer");
    }
}

fn validate_ip_block(block: &Value, path: &str, errors: &mut FieldErrors) {
    let cidr = require_text(block, "cidr", path, errors);
    if cidr.is_empty() {
        return;
    }
    let Some((first, bits)) = ip::validate_legacy_cidr(cidr, &format!("{path}.cidr"), errors)
    else {
        return;
    };
    for (index, except) in texts(block, "except").into_iter().enumerate() {
        let field = format!("{path}.except[{index}]");
        let Some((inner, narrower)) = ip::validate_legacy_cidr(except, &field, errors) else {
            continue;
        };
        let inside = first.is_ipv4() == inner.is_ipv4()
            && ip::network_address(inner, bits) == ip::network_address(first, bits);
        if !inside || bits >= narrower {
            errors.invalid_text(field, except, "must be a strict subset of `cidr`");
        }
    }
}
