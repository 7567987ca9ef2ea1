//! Whether names resolve on every machine: a Service has its address, a headless one those of the pods that are ready behind it, and each of
//! its pods that has a host name its own.
use api::object::Object;
use node::dns::Known;
use node::dns::zone::{Data, Found, Zone};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use store::view::View;

/// The first name that does not lead where it should, on a machine whose node is there.
pub(super) fn unresolved(view: &View, machines: &BTreeMap<String, Option<Known>>) -> Result<(), String> {
    for (node, known) in machines.iter().filter(|(name, _)| view.get("nodes", "", name).is_some()) {
        let Some(known) = known else { return Err(format!("node {node} was told of no names")) };
        let zone = Zone::new(known);
        let resolves = |service| resolves(view, &zone, service);
        view.list("services", None)
            .try_for_each(|service| resolves(service))
            .map_err(|why| format!("on {node} {why}"))?;
    }
    Ok(())
}

fn resolves(view: &View, zone: &Zone, service: &Object) -> Result<(), String> {
    let (namespace, value) = (&service.key.namespace, service.value());
    let name = format!("{}.{namespace}.svc.{}", service.key.name, zone.domain());
    let own = value["spec"]["clusterIP"].as_str().unwrap_or_default();
    if own != "None" {
        return leads(zone, &name, &BTreeSet::from([own.to_owned()]));
    }
    let slices = view.list("endpointslices.discovery.k8s.io", Some(namespace));
    let slices = slices.filter(|slice| slice.facet.label("kubernetes.io/service-name") == Some(&*service.key.name));
    let mut hosts: BTreeMap<String, BTreeSet<String>> = BTreeMap::from([(name.clone(), BTreeSet::new())]);
    for slice in slices.map(|slice| slice.value()) {
        let endpoints = slice["endpoints"].as_array().into_iter().flatten();
        for endpoint in endpoints.filter(|endpoint| endpoint["conditions"]["ready"] == true) {
            let addresses = endpoint["addresses"].as_array().into_iter().flatten().filter_map(Value::as_str);
            let host = endpoint["hostname"].as_str().map(|host| format!("{host}.{name}"));
            for address in addresses {
                for name in host.iter().chain([&name]) {
                    hosts.entry(name.clone()).or_default().insert(address.to_owned());
                }
            }
        }
    }
    hosts.iter().try_for_each(|(name, wanted)| leads(zone, name, wanted))
}

fn leads(zone: &Zone, name: &str, wanted: &BTreeSet<String>) -> Result<(), String> {
    let Found::Here(data) = zone.find(name) else { return Err(format!("the name {name} does not exist")) };
    let address = |data: &Data| match data {
        Data::Address(address) => Some(address.to_string()),
        _ => None,
    };
    let there: BTreeSet<String> = data.iter().filter_map(address).collect();
    match there == *wanted {
        true => Ok(()),
        false => Err(format!("{name} leads to {there:?}, it should to {wanted:?}")),
    }
}
