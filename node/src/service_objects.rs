//! Services with their EndpointSlices as JSON text, from which the Service proxy and DNS decode one
//! Service at a time. Decoded objects would take ten times the memory. Pure.
use crate::network::SERVICE_NAME_LABEL;
use api::typed::AnyObject;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The key of the Service of the API servers.
pub const API_SERVICE: &str = "default/kubernetes";
/// The key of the cluster's DNS Service.
pub(crate) const DNS_SERVICE: &str = "kube-system/kube-dns";

/// Services with their slices, by `<namespace>/<name>` of the Service.
pub type ServiceMap = BTreeMap<String, ServiceObjects>;

/// A Service and the slices that name it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceObjects {
    /// `None` if the Service does not exist.
    pub service: Option<Arc<str>>,
    pub slices: Vec<Arc<str>>,
}

impl ServiceObjects {
    /// Decodes the Service. Returns null if it does not exist.
    pub(crate) fn decode_service(&self) -> Value {
        self.service.as_deref().map(decode_text).unwrap_or_default()
    }

    pub(crate) fn decode_slices(&self) -> Vec<Value> {
        self.slices.iter().map(|slice| decode_text(slice)).collect()
    }
}

/// Puts each slice with its Service.
#[must_use]
pub fn service_map(services: &[Value], slices: &[Value]) -> ServiceMap {
    let mut map = ServiceMap::new();
    for service in services {
        let metadata = AnyObject::new(service).metadata();
        let objects = map.entry(service_key(metadata.namespace(), metadata.name())).or_default();
        objects.service = Some(service.to_string().into());
    }
    for slice in slices {
        let metadata = AnyObject::new(slice).metadata();
        let owner = metadata.labels().get(SERVICE_NAME_LABEL).unwrap_or_default();
        let objects = map.entry(service_key(metadata.namespace(), owner)).or_default();
        objects.slices.push(slice.to_string().into());
    }
    map
}

pub(crate) fn service_key(namespace: &str, name: &str) -> String {
    [namespace, "/", name].concat()
}

/// Returns the namespace and the name in a key.
pub(crate) fn split_service_key(key: &str) -> (&str, &str) {
    key.split_once('/').unwrap_or_default()
}

/// Decodes an object. Returns null if the text is not JSON, which the agent's cache rules out.
pub(crate) fn decode_text(text: &str) -> Value {
    model::json::decode(text).unwrap_or_default()
}
