//! Checks the cloud at rest: each machine has its Node, no added node is empty, and each Service of
//! type LoadBalancer has exactly one load balancer that leads to all nodes.
use crate::adapters::cloud::{CloudMachine, SimulatedCloud};
use api::cloud::{
    DRAINING_TAINT, InstanceRecord, InstanceState, SHUTDOWN_TAINT, UNINITIALIZED_TAINT, has_taint,
};
use api::parts::{self, Choice, Part};
use api::unstructured::{items, text};
use api::volume_binding::local_path;
use serde_json::json;
use store::view::View;

/// Compares the cloud's machines and load balancers with the Nodes and Services. It looks in both
/// directions, so it finds a load balancer that has leaked as well as one that is missing.
pub(super) fn check_cloud(view: &View, cloud: &SimulatedCloud) -> Result<(), String> {
    // A late call could still change the cloud after the comparison.
    if cloud.has_late_calls() {
        return Err("a call is still on its way to the cloud".into());
    }
    let machines = cloud.machines();
    machines.iter().try_for_each(|machine| check_machine(view, machine))?;
    let mut ids: Vec<&str> = machines.iter().map(|machine| &*machine.instance.id).collect();
    ids.sort_unstable();

    let is_on = Part::LoadBalancer.choice(view.get_key(&parts::key())) == Choice::Builtin;

    // Each Service takes its load balancer out of `left`. Those that remain belong to no Service.
    let mut left = cloud.load_balancers();
    for object in view.list("services", None) {
        let key = &object.key;
        let service = object.value();
        let spec = &service["spec"];
        let entries = items(&service, "/status/loadBalancer/ingress");
        let needs_balancer =
            is_on && spec["type"] == "LoadBalancer" && spec["loadBalancerClass"].is_null();
        if !needs_balancer {
            // A Service with a class may have addresses from another implementation.
            if object.facet.finalizers
                || (!entries.is_empty() && spec["loadBalancerClass"].is_null())
            {
                return Err(format!("{key} keeps the finalizer or the address of a load balancer"));
            }
            continue;
        }
        // After throttled calls, the next attempt to delete the load balancer can take a while.
        if object.facet.deleting.is_some() {
            return Err(format!("{key} is still terminating"));
        }
        // `found` is the load balancer as the cloud reports it, and `asked` is its requested spec.
        let Some((found, asked)) = left.remove(&object.uid.to_string()) else {
            return Err(format!("{key} has no load balancer"));
        };

        // The load balancer must have the Service's ports, lead to all machines, and have the
        // addresses that the Service's status shows.
        let ports = asked.ports.iter().map(|port| json!([port.port, port.node_port]));
        let wanted =
            items(spec, "/ports").iter().map(|port| json!([port["port"], port["nodePort"]]));
        let mut targets: Vec<&str> =
            asked.targets.iter().map(|target| &*target.instance_id).collect();
        targets.sort_unstable();
        let addresses = entries.iter().map(|entry| text(entry, "/ip"));
        if !ports.eq(wanted) || targets != ids || !addresses.eq(&found.addresses) {
            return Err(format!("{key} does not match its load balancer: {found:?}, {asked:?}"));
        }
    }
    match left.into_values().next() {
        Some((_, asked)) => Err(format!("a load balancer of {} is left", asked.service_name)),
        None => Ok(()),
    }
}

fn check_machine(view: &View, machine: &CloudMachine) -> Result<(), String> {
    let name = &*machine.instance.node_name;
    let id = &machine.instance.id;
    let object = view.get("nodes", "", name).ok_or(format!("machine {id} has no Node {name}"))?;
    let node = object.value();
    let external = json!({"type": "ExternalIP", "address": machine.instance.external_addresses[0]});
    if node["spec"]["providerID"] != format!("simulated://{id}")
        || object.facet.label("topology.kubernetes.io/zone") != Some(machine.zone())
        || !items(&node, "/status/addresses").contains(&external)
        || [UNINITIALIZED_TAINT, SHUTDOWN_TAINT, DRAINING_TAINT]
            .iter()
            .any(|key| has_taint(&node, key))
    {
        return Err(format!("node {name} does not describe its machine {id}: {}", node["spec"]));
    }

    // A stale list can call a machine stopped although its Node is ready, and so has no taint.
    if InstanceRecord::of(&node).is_none_or(|record| record.state != InstanceState::Running) {
        return Err(format!("node {name} does not record that its machine {id} runs"));
    }

    let mut volumes = view.list("persistentvolumes", None);
    let is_used = controllers::cloud::drain::occupants(view, name).next().is_some()
        || volumes.any(|volume| local_path::node_of(&volume.value()) == Some(name));
    match machine.instance.group.is_empty() || is_used {
        true => Ok(()),
        false => Err(format!("the added node {name} is empty")),
    }
}
