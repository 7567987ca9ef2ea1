//! Endpoints: the addresses behind a Service, in the API that preceded EndpointSlice.
use crate::kinds::field_setters::{items_mut, set};
use crate::kinds::strategy::Strategy;
use crate::table::cells;
use crate::table::column::Column;
use crate::unstructured::{elements, items, text};
use crate::validation::checks::{one_of, optional_name, require_text, validate_port_number};
use crate::validation::errors::FieldErrors;
use crate::validation::{ip, names};
use serde_json::{Value, json};

pub const STRATEGY: Strategy = Strategy {
    resource: "endpoints",
    default: |_, object| default(object),
    validate: |_, object, errors| validate(object, errors),
    columns: COLUMNS,
    create_on_update: true,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("Endpoints", "The addresses of the endpoints.", |object, _| {
        endpoints_cell(object)
    }),
    Column::AGE,
];

pub(crate) const PROTOCOLS: [&str; 3] = ["SCTP", "TCP", "UDP"];

/// Whether a client may not name this address as an endpoint, as with loopback and link-local
/// addresses.
#[must_use]
pub fn is_special_address(address: &str) -> bool {
    let mut errors = FieldErrors::default();
    ip::validate_not_special(address, "", &mut errors);
    !errors.causes.is_empty()
}

fn default(value: &mut Value) {
    for subset in items_mut(value, "subsets") {
        for port in items_mut(subset, "ports") {
            set(port, "protocol", json!("TCP"));
        }
    }
}

fn validate(value: &Value, errors: &mut FieldErrors) {
    for (index, subset) in items(value, "subsets").iter().enumerate() {
        let path = format!("subsets[{index}]");
        let lists = ["addresses", "notReadyAddresses"];
        if lists.iter().all(|list| items(subset, list).is_empty()) {
            errors.required(path.as_str(), "must specify `addresses` or `notReadyAddresses`");
        }
        for list in lists {
            for (index, endpoint) in items(subset, list).iter().enumerate() {
                let path = format!("{path}.{list}[{index}]");
                let ip = text(endpoint, "ip");
                ip::validate_legacy(ip, &format!("{path}.ip"), errors);
                optional_name(endpoint, "hostname", &path, names::label, errors);
                optional_name(endpoint, "nodeName", &path, names::subdomain, errors);
                ip::validate_not_special(ip, &format!("{path}.ip"), errors);
            }
        }
        let ports = items(subset, "ports");
        for (index, port) in ports.iter().enumerate() {
            let path = format!("{path}.ports[{index}]");
            if ports.len() > 1 {
                require_text(port, "name", &path, errors);
            }
            optional_name(port, "name", &path, names::label, errors);
            validate_port_number(&port["port"], format!("{path}.port"), errors);
            let protocol = require_text(port, "protocol", &path, errors);
            if !protocol.is_empty() {
                one_of(&format!("{path}.protocol"), protocol, &PROTOCOLS, errors);
            }
            optional_name(port, "appProtocol", &path, names::qualified, errors);
        }
    }
}

fn endpoints_cell(value: &Value) -> String {
    let mut all = Vec::new();
    for subset in elements(&value["subsets"]) {
        let addresses = elements(&subset["addresses"])
            .iter()
            .filter_map(|address| cells::scalar(&address["ip"]));
        for address in addresses {
            let ports = elements(&subset["ports"]);
            if ports.is_empty() {
                all.push(address.clone());
            }
            all.extend(ports.iter().map(|port| {
                format!("{address}:{}", cells::scalar(&port["port"]).unwrap_or_default())
            }));
        }
    }
    cells::join_truncated(all.into_iter(), "<none>")
}
