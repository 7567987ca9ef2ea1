//! The cluster's Services and EndpointSlices as the member sent them, and the keys of the Services
//! that have changed. No change costs more with more Services. Pure.
use crate::service_objects::{ServiceMap, ServiceObjects, service_key, split_service_key};
use crate::service_proxy::table::{count_by_namespace, is_wide};
use api::typed::core_v1::Service;
use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The Services and EndpointSlices of the cluster. All keys are `<namespace>/<name>`.
#[derive(Debug, Default)]
pub(crate) struct ServiceCache {
    services: BTreeMap<String, Arc<str>>,
    /// The key of each slice's Service, and the slice's JSON.
    slices: BTreeMap<String, (String, Arc<str>)>,
    /// Pairs of a Service and one of its slices.
    owners: BTreeSet<(String, String)>,
    /// The Services for which [`is_wide`] holds.
    wide: BTreeSet<String>,
    /// The Services with external IPs or load balancer addresses.
    exposed: BTreeSet<String>,
    changed: BTreeSet<String>,
    /// The length of all texts.
    bytes: usize,
}

#[derive(Deserialize)]
struct SliceHead {
    metadata: SliceIdentity,
}

#[derive(Deserialize)]
struct SliceIdentity {
    #[serde(default)]
    namespace: String,
    name: String,
    labels: Option<OwnerLabel>,
}

#[derive(Deserialize)]
struct OwnerLabel {
    #[serde(default, rename = "kubernetes.io/service-name")]
    service: String,
}

impl ServiceCache {
    /// Adds or replaces a Service, and returns its key.
    pub(crate) fn insert_service(&mut self, json: &str) -> serde_json::Result<String> {
        let object = model::json::decode(json)?;
        let service = Service::new(&object);
        let key = service_key(service.metadata().namespace(), service.metadata().name());
        if self.service(&key).is_some_and(|old| **old == *json) {
            return Ok(key);
        }

        self.bytes += json.len();
        self.bytes -= self.services.insert(key.clone(), json.into()).map_or(0, |old| old.len());
        self.classify(&key, service);
        Ok(key)
    }

    /// Adds or replaces a slice, and returns its key.
    pub(crate) fn insert_slice(&mut self, json: &str) -> serde_json::Result<String> {
        let SliceHead { metadata } = serde_json::from_str(json)?;
        let key = service_key(&metadata.namespace, &metadata.name);
        if self.slice(&key).is_some_and(|old| **old == *json) {
            return Ok(key);
        }

        self.remove_slice(&key);
        let owner = metadata.labels.map(|labels| labels.service).unwrap_or_default();
        let owner = service_key(&metadata.namespace, &owner);
        self.bytes += json.len();
        self.changed.insert(owner.clone());
        self.owners.insert((owner.clone(), key.clone()));
        self.slices.insert(key.clone(), (owner, json.into()));
        Ok(key)
    }

    /// Removes a Service, and returns whether it existed.
    pub(crate) fn remove_service(&mut self, key: &str) -> bool {
        let Some(old) = self.services.remove(key) else { return false };
        self.bytes -= old.len();
        self.classify(key, Service::new(&Value::Null));
        true
    }

    /// Removes a slice, and returns whether it existed.
    pub(crate) fn remove_slice(&mut self, key: &str) -> bool {
        let Some((owner, old)) = self.slices.remove(key) else { return false };
        self.bytes -= old.len();
        self.changed.insert(owner.clone());
        self.owners.remove(&(owner, key.to_owned()));
        true
    }

    /// Records the new state of a changed Service.
    fn classify(&mut self, key: &str, service: Service<'_>) {
        let is_exposed = !service.spec().external_ips().is_empty()
            || !service.status().load_balancer().ingress().is_empty();
        set_membership(&mut self.exposed, key, is_exposed);
        if set_membership(&mut self.wide, key, is_wide(service)) {
            // The wide Services of a namespace share one limit on their rules, so each one's share
            // changes with their number.
            let prefix = service_key(split_service_key(key).0, "");
            let others = self.wide.range(prefix.clone()..);
            self.changed.extend(others.take_while(|other| other.starts_with(&prefix)).cloned());
        }
        self.changed.insert(key.to_owned());
    }

    /// Returns the Services whose rules or names may have changed since the last call.
    pub(crate) fn take_changed(&mut self) -> BTreeSet<String> {
        std::mem::take(&mut self.changed)
    }

    pub(crate) fn service(&self, key: &str) -> Option<&Arc<str>> {
        self.services.get(key)
    }

    pub(crate) fn slice(&self, key: &str) -> Option<&Arc<str>> {
        self.slices.get(key).map(|(_, json)| json)
    }

    pub(crate) fn services(&self) -> impl Iterator<Item = (&String, &Arc<str>)> {
        self.services.iter()
    }

    pub(crate) fn slices(&self) -> impl Iterator<Item = (&String, &Arc<str>)> {
        self.slices.iter().map(|(key, (_, json))| (key, json))
    }

    pub(crate) fn services_in(&self, namespace: &str) -> Vec<Arc<str>> {
        let prefix = service_key(namespace, "");
        let services = self.services.range(prefix.clone()..);
        let services = services.take_while(|(key, _)| key.starts_with(&prefix));
        services.map(|(_, json)| json.clone()).collect()
    }

    /// Returns a Service and its slices, which are ordered by name.
    pub(crate) fn objects(&self, key: &str) -> ServiceObjects {
        let owned = self.owners.range((key.to_owned(), String::new())..);
        let owned = owned.take_while(|(owner, _)| owner == key);
        let slices = owned.filter_map(|(_, slice)| self.slice(slice).cloned());
        ServiceObjects { service: self.service(key).cloned(), slices: slices.collect() }
    }

    pub(crate) fn select(&self, keys: impl IntoIterator<Item = String>) -> ServiceMap {
        keys.into_iter().map(|key| (key.clone(), self.objects(&key))).collect()
    }

    /// Returns all Services that exist.
    pub(crate) fn all(&self) -> ServiceMap {
        self.select(self.services.keys().cloned())
    }

    pub(crate) fn wide_counts(&self) -> BTreeMap<String, usize> {
        count_by_namespace(self.wide.iter().map(|key| split_service_key(key).0))
    }

    /// Returns the Services with external IPs or load balancer addresses.
    pub(crate) fn exposed(&self) -> &BTreeSet<String> {
        &self.exposed
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }
}

/// Adds `key` to the set or removes it. Returns whether the set has changed.
fn set_membership(set: &mut BTreeSet<String>, key: &str, is_member: bool) -> bool {
    if is_member { set.insert(key.to_owned()) } else { set.remove(key) }
}
