//! Finds the ConfigMaps, Secrets and keys without which a node does not start a pod.
use crate::why::gather::log_reader::LogReader;
use api::typed::core_v1::{ConfigMap, Pod, Secret};
use api::unstructured::{items, text};
use model::object::key::Key;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The cluster itself puts this ConfigMap into each namespace.
const ROOT_CERTIFICATE: &str = "kube-root-ca.crt";

/// Returns a clause for each input that a pod or a pod template requires and would not find. An
/// object that the caller may not read counts as complete.
pub(super) fn missing(log: LogReader<'_>, namespace: &str, pod: &Value) -> Vec<String> {
    let mut clauses = Vec::new();
    for (key, entries) in required(namespace, Pod::new(pod)) {
        let name = log.name(&key);
        if log.is_missing(&key) {
            clauses.push(format!("{name} does not exist"));
        }
        if entries.is_empty() || log.is_exhausted() {
            continue;
        }
        let opened = log.get(&key).and_then(|object| log.past.access.open(&object));
        let Some(opened) = opened else { continue };
        let value = log.decode(&opened);
        for entry in entries {
            if value["data"].get(entry).is_none() && value["binaryData"].get(entry).is_none() {
                clauses.push(format!("{name} has no key {entry}"));
            }
        }
    }
    clauses
}

/// The objects of the references that are not optional, each with the keys that they name.
fn required<'v>(namespace: &str, pod: Pod<'v>) -> BTreeMap<Key, BTreeSet<&'v str>> {
    let mut required: BTreeMap<Key, BTreeSet<&str>> = BTreeMap::new();
    for (resource, reference) in references(pod) {
        let name = reference["secretName"].as_str().unwrap_or(text(reference, "name"));
        if name.is_empty() || name == ROOT_CERTIFICATE || reference["optional"] == true {
            continue;
        }
        // A variable has its key in the reference, and a volume has a key in each item.
        let selectors = items(reference, "items").iter().chain([reference]);
        let entries = selectors.filter_map(|selector| selector["key"].as_str());
        required.entry(Key::new(resource, namespace, name)).or_default().extend(entries);
    }
    required
}

/// The fields that can refer to a ConfigMap or a Secret. Those that are not set are null.
fn references(pod: Pod<'_>) -> Vec<(&'static str, &Value)> {
    let spec = pod.spec();
    let mut found = Vec::new();
    let mut mounted = BTreeSet::new();
    for container in spec.init_containers().iter().chain(spec.containers()) {
        for source in container.env_from() {
            found.push((ConfigMap::RESOURCE, source.config_map_ref().json()));
            found.push((Secret::RESOURCE, source.secret_ref().json()));
        }
        for variable in container.env() {
            found.push((ConfigMap::RESOURCE, variable.value_from().config_map_key_ref().json()));
            found.push((Secret::RESOURCE, variable.value_from().secret_key_ref().json()));
        }
        mounted.extend(container.volume_mounts().iter().map(|mount| mount.name()));
    }

    for volume in spec.volumes().iter().filter(|volume| mounted.contains(volume.name())) {
        for source in volume.projected().sources().as_slice().iter().chain([volume.json()]) {
            found.push((ConfigMap::RESOURCE, &source["configMap"]));
            found.push((Secret::RESOURCE, &source["secret"]));
        }
    }
    found
}
