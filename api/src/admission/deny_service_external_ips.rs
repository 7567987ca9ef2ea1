//! DenyServiceExternalIPs: refuses a new address in a Service's `spec.externalIPs`, because every
//! node would send the traffic for that address to the Service (CVE-2020-8554). Unlike in
//! Kubernetes, the plug-in is always on, and a setting lists the ranges that it allows.
use super::request::{AdmissionRequest, AdmissionResponse, Operation, Plugin};
use crate::parts;
use crate::parts::network::{EXTERNAL_IPS, NetworkSettings};
use crate::status::Status;
use crate::typed::core_v1::Service;
use crate::validation::ip;
use serde_json::Value;
use std::collections::BTreeSet;

pub const PLUGIN: Plugin =
    Plugin { name: "DenyServiceExternalIPs", admit: None, validate: Some(validate) };

fn validate(
    request: &AdmissionRequest<'_>,
    service: &Value,
    _: &mut AdmissionResponse,
) -> Result<(), Status> {
    if !request.is_for(Service::RESOURCE) || request.operation == Operation::Delete {
        return Ok(());
    }
    let requested = Service::new(service).spec().external_ips();
    if requested.is_empty() {
        return Ok(());
    }

    let stored: BTreeSet<&str> =
        request.old.into_iter().flat_map(|old| Service::new(old).spec().external_ips()).collect();
    let key = parts::key();
    let settings = request.cluster.get(&key.resource, &key.namespace, &key.name);
    let allowed = NetworkSettings(settings.map(|object| object.value()).as_ref()).external_ips();
    let is_allowed = |text: &str| {
        ip::parse(text).is_some_and(|address| allowed.iter().any(|range| range.contains(&address)))
    };
    match requested.iter().find(|address| !stored.contains(address) && !is_allowed(address)) {
        None => Ok(()),
        Some(address) => Err(request.forbidden(
            service,
            &format!(
                "spec.externalIPs: the address {address} is not allowed; use a Service of type \
                 LoadBalancer, or add a range with this address to the key {EXTERNAL_IPS} of the \
                 ConfigMap kube-system/parts"
            ),
        )),
    }
}
