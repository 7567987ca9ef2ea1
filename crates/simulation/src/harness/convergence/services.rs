//! Checks that the endpoints of each Service are exactly its ready pods, and that every node has applied them.
use crate::adapters::services::SimulatedServices;
use api::object::Object;
use controllers::cluster_dns::is_slice_of_other_node;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use store::view::View;

const SLICES: &str = "endpointslices.discovery.k8s.io";

/// Reports the first Service with wrong endpoints, or the first node with stale rules.
pub(super) fn check_services(view: &View, nodes: &BTreeMap<String, SimulatedServices>) -> Result<(), String> {
    view.list("services", None).try_for_each(|service| check_addresses(view, service))?;
    let versions =
        |resource| view.list(resource, None).map(|object| (object, version(&object.value()))).collect::<Vec<_>>();
    let (all_services, all_slices) = (versions("services"), versions(SLICES));
    for (name, applied) in nodes {
        let (services, slices) = applied.applied();
        for (resource, applied, all) in [("services", services, &all_services), (SLICES, slices, &all_slices)] {
            let applied: BTreeSet<String> = applied.iter().map(version).collect();
            let needed = all.iter().filter(|(object, _)| !is_slice_of_other_node(object, name));
            let wanted: BTreeSet<String> = needed.map(|(_, version)| version.clone()).collect();
            if applied != wanted {
                return Err(format!("node {name} serves {resource} {applied:?}, expected {wanted:?}"));
            }
        }
    }
    Ok(())
}

/// Checks that the endpoints of the Service `kubernetes` are exactly the API addresses in `members`.
pub(super) fn check_api_endpoints<'a>(view: &View, members: impl Iterator<Item = &'a str>) -> Result<(), String> {
    let wanted: BTreeSet<&str> = members.filter_map(|address| Some(address.rsplit_once(':')?.0)).collect();
    let slice = view.get(SLICES, "default", "kubernetes").map(|slice| slice.value()).unwrap_or_default();
    let endpoints = slice["endpoints"].as_array().into_iter().flatten();
    let there: BTreeSet<&str> = endpoints.filter_map(|endpoint| endpoint["addresses"][0].as_str()).collect();
    match there == wanted {
        true => Ok(()),
        false => Err(format!("the Service kubernetes has the endpoints {there:?}, but the members are at {wanted:?}")),
    }
}

/// Identifies a version of an object.
fn version(object: &Value) -> String {
    let meta = &object["metadata"];
    format!("{} {}", meta["uid"], meta["resourceVersion"])
}

fn check_addresses(view: &View, service: &Object) -> Result<(), String> {
    let (namespace, name, value) = (&service.key.namespace, &*service.key.name, service.value());
    let Some(selector) = value["spec"]["selector"].as_object().filter(|selector| !selector.is_empty()) else {
        return Ok(());
    };
    let selects = |pod: &Object| selector.iter().all(|(key, value)| pod.facet.label(key) == value.as_str());
    let ready = |pod: &Object| {
        let value = pod.value();
        let conditions = value["status"]["conditions"].as_array().cloned().unwrap_or_default();
        let is = conditions.iter().any(|one| one["type"] == "Ready" && one["status"] == "True");
        (is && pod.facet.deleting.is_none()).then(|| value["status"]["podIP"].as_str().unwrap_or_default().to_owned())
    };
    let pods = view.list("pods", Some(namespace)).filter(|pod| selects(pod));
    let wanted: BTreeSet<String> = pods.filter_map(|pod| ready(pod)).collect();
    let ours = |slice: &Object| slice.facet.label("kubernetes.io/service-name") == Some(name);
    let mut there = BTreeSet::new();
    for slice in view.list(SLICES, Some(namespace)).filter(|slice| ours(slice)) {
        for endpoint in slice.value()["endpoints"].as_array().into_iter().flatten() {
            let addresses = endpoint["addresses"].as_array().into_iter().flatten().filter_map(Value::as_str);
            if endpoint["conditions"]["ready"] == true {
                there.extend(addresses.map(str::to_owned));
            }
        }
    }
    match there == wanted {
        true => Ok(()),
        false => {
            Err(format!("service {namespace}/{name} has the endpoints {there:?}, but its ready pods are {wanted:?}"))
        }
    }
}
