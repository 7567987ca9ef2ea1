//! Checks whether a cluster has converged: every object is in its desired state, and the status of
//! each pod matches its machine.
//!
//! The run repeats `check` after the last fault until it passes. So an error means only "not yet",
//! and becomes a violation if it is still there at the time limit. The checks read the simulated
//! machines as well as the objects, because a status can claim what is not true.
//!
//! The membership, the endpoints of the Service `kubernetes`, the InternalIPs and the routes must
//! have the machines' real addresses. After a long power-off or a rotation, all machines need valid
//! certificates of the newest authority.
mod addresses;
mod cloud;
mod dns;
mod ingress;
mod load_balancers;
mod outcomes;
mod policies;
mod routes;
mod services;
mod volumes;
pub(crate) mod workloads;

use super::Harness;
use super::convergence::workloads::{
    check_deployment, check_job, check_newest_set, check_pod_count, check_replica_set,
    check_stateful_set, in_deleted_namespace, is_terminated, ready,
};
use crate::adapters::machine::Machine;
use crate::faults::FaultTarget as _;
use crate::workloads::webhooks::UNANSWERED;
use api::kinds::conditions;
use api::kinds::core::pod::summary::pod_ips;
use api::unstructured::items;
use model::object::Object;
use model::object::uid::Uid;
use node::runtime::ContainerView;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use store::view::View;

/// Returns the first reason why the cluster has not converged. Ignores objects that had not
/// converged in the backup.
///
/// Only one reason is reported, so the checks go from causes to effects. For example, a node that
/// is not ready says more than the pods that therefore do not run.
pub(crate) fn check(harness: &Harness) -> Result<(), String> {
    let exempt = harness.exempt();
    // The members must agree, so that the leader's view stands for all. Then the nodes must work.
    let Some(view) = harness.view() else { return Err("no member leads".into()) };
    check_members(harness)?;
    let machines = harness.machines();
    check_nodes(&view, machines.len(), exempt)?;
    harness.cloud.iter().try_for_each(|cloud| cloud::check_cloud(&view, cloud))?;

    // Deletions must have ended.
    let of =
        |resource: &str| view.list(resource, None).filter(|object| !exempt.contains(&object.uid));
    if let Some(ending) = of("namespaces").find(|namespace| namespace.facet.deleting.is_some()) {
        return Err(format!(
            "namespace {} is still terminating: {}",
            ending.key.name,
            ending.value()["status"]
        ));
    }
    // An object that was created while its namespace was deleted is removed after a delay.
    if let Some(orphan) = view
        .all()
        .find(|object| in_deleted_namespace(&view, object) && !exempt.contains(&object.uid))
    {
        return Err(format!("{} is in a deleted namespace", orphan.key));
    }

    // Each workload must have its pods. In the namespace whose webhook never answers, no pod can be
    // created, so the failure must be reported instead.
    let is_answered = |object: &&std::sync::Arc<Object>| &*object.key.namespace != UNANSWERED;
    let mut deployments = of("deployments.apps").filter(is_answered);
    deployments.try_for_each(|deployment| {
        check_deployment(&deployment.value()).and_then(|()| check_newest_set(&view, deployment))
    })?;
    let mut sets = of("replicasets.apps").filter(is_answered);
    sets.try_for_each(|set| {
        check_replica_set(&set.value()).and_then(|()| check_pod_count(&view, set))
    })?;
    check_unanswered(&view)?;
    of("jobs.batch").try_for_each(|job| check_job(&job.value()))?;
    of("statefulsets.apps").try_for_each(|set| check_stateful_set(&view, set))?;

    // The machines must run what the objects say, and must have nothing left over.
    of("pods").try_for_each(|pod| {
        if is_terminated(pod) {
            check_terminated_pod(pod, &machines)
        } else {
            check_running_pod(pod, &machines)
        }
    })?;
    outcomes::check_outcomes(&view)?;
    check_addresses(harness)?;
    harness.check_certificates(&view)?;
    machines.iter().try_for_each(|(name, machine)| check_sandboxes(&view, name, machine))?;
    machines.iter().try_for_each(|(name, machine)| check_images(&view, name, machine))?;
    machines.iter().try_for_each(|(name, machine)| check_pressure(&view, name, machine))?;
    volumes::check_volumes(&view, &harness.volumes(), exempt)?;
    let lost = harness.lock().recovery.lost_volumes.clone();
    volumes::check_directories(&view, &harness.volumes(), &lost)?;
    let mounted = harness.existing_hosts().map(|(name, host)| (name, host.plugin.mounted()));
    volumes::check_attachments(&view, &mounted.collect(), exempt)?;

    // What follows from the pods and nodes must be current: Services, ingress, routes, names and
    // policies.
    services::check_services(&view, &harness.services())?;
    load_balancers::check_load_balancers(&view, &harness.services())?;
    check_network_updates(harness, &view)?;
    let members = harness.leader().map(|leader| leader.members()).unwrap_or_default();
    services::check_api_endpoints(
        &view,
        members.iter().map(|membership_entry| membership_entry.info.api.as_str()),
    )?;
    let keys = harness.check_keys(&view)?;
    // The pods of a backup may have two files of one name, which simulated volumes cannot hold.
    if harness.scenario.from.is_none() {
        volumes::check_files(&view, &keys, &harness.volumes())?;
    }
    ingress::check_ingress(&view, &keys, &harness.ingress.running())?;
    harness.recording.check(&view)?;
    addresses::check(harness, &view)?;
    for family in harness.scenario.cluster_families().iter() {
        routes::check_routes(&view, family, &harness.routes(family))?;
    }
    dns::check_dns(&view, &harness.names())?;
    policies::check_policies(&view, &harness.policies())
}

/// Checks that the Deployment whose webhook never answers has a ReplicaSet that names the webhook.
fn check_unanswered(view: &View) -> Result<(), String> {
    let is_reported = view.list("replicasets.apps", Some(UNANSWERED)).any(|set| {
        let value = set.value();
        let failure = conditions::find(&value, "ReplicaFailure")
            .map(|condition| condition["message"].to_string());
        failure.is_some_and(|message| message.contains("unanswered.example.com"))
    });
    if !is_reported && view.count("deployments.apps", Some(UNANSWERED)) > 0 {
        return Err("no ReplicaSet reports the webhook that never answers".into());
    }
    Ok(())
}

/// Checks that all members are healthy and equal, and that the Raft membership consists of exactly
/// these members.
pub(crate) fn check_members(harness: &Harness) -> Result<(), String> {
    if !harness.equal() {
        return Err(format!("the members differ: {:?}", harness.final_states()));
    }
    let members = harness.leader().ok_or("no member leads")?.members();
    let entered: BTreeSet<u64> =
        members.iter().map(|membership_entry| membership_entry.info.id).collect();
    let wanted: BTreeSet<u64> =
        harness.members().into_iter().map(|node| harness.member_id(node)).collect();
    if entered != wanted {
        return Err(format!("the members are {entered:?}, expected {wanted:?}"));
    }
    // The hash of a state does not cover the membership, which a restart takes from a checkpoint.
    for node in harness.members() {
        let own = harness.member(node).map(|member| member.members()).unwrap_or_default();
        if own != members {
            return Err(format!("member {} knows other members than the leader: {own:?}", node.0));
        }
    }
    addresses::check_membership(harness, &members)
}

/// Checks that each agent has repeated its failed network updates, and that its Node no longer
/// reports them.
fn check_network_updates(harness: &Harness, view: &View) -> Result<(), String> {
    for (name, host) in harness.existing_hosts() {
        let node = view.get("nodes", "", &name).map(|node| node.value()).unwrap_or_default();
        let reported = ["NetworkUnavailable", "DNSUnavailable", "NetworkPolicyUnavailable"]
            .iter()
            .any(|kind| conditions::is_true(&node, kind));
        let tainted = items(&node, "/spec/taints")
            .iter()
            .any(|taint| taint["key"] == "node.kubernetes.io/network-unavailable");
        if reported
            || tainted
            || host.services.rules.awaits_retry()
            || host.routes.iter().any(|routes| routes.awaits_retry())
            || host.names.awaits_retry()
            || host.policies.awaits_retry()
        {
            return Err(format!("node {name} has not recovered from a failed network update"));
        }
    }
    Ok(())
}

/// Checks that only running sandboxes hold an address of the pod network.
pub(crate) fn check_addresses(harness: &Harness) -> Result<(), String> {
    for (name, host) in harness.existing_hosts() {
        let views = host.machine.views(None);
        let runs = |id: &String| views.iter().any(|view| view.ready && view.id == *id);
        if let Some(id) = host.network.sandboxes().into_iter().find(|id| !runs(id)) {
            return Err(format!("node {name} has leaked the address of the sandbox {id}"));
        }
    }
    Ok(())
}

/// Checks that `count` nodes exist, and that all except the exempt ones are ready.
pub(crate) fn check_nodes(view: &View, count: usize, exempt: &BTreeSet<Uid>) -> Result<(), String> {
    let all = view.count("nodes", None);
    match view.list("nodes", None).find(|node| !ready(node) && !exempt.contains(&node.uid)) {
        Some(node) => Err(format!(
            "node {} is not ready: {}",
            node.key.name,
            node.value()["status"]["conditions"][0]
        )),
        None if all != count => Err(format!("{all} of {count} nodes are registered")),
        None => Ok(()),
    }
}

/// Checks that a pod runs and that its status matches its machine. The status alone would not do,
/// because an agent that has missed an exit still reports a running container.
fn check_running_pod(pod: &Object, machines: &BTreeMap<String, Machine>) -> Result<(), String> {
    let key = &pod.key;
    let value = pod.value();
    let status = &value["status"];
    let node = pod.facet.field("spec.nodeName").unwrap_or_default();

    // A pod whose program ends by itself has converged only when it has terminated.
    if value["spec"]["containers"].as_array().into_iter().flatten().any(exits) {
        return Err(format!("{key} has not terminated: {status}"));
    }
    let Some(machine) = machines.get(node) else {
        return Err(format!("{key} is on no node: {status}"));
    };
    if pod.facet.deleting.is_some() || status["phase"] != "Running" {
        let now = machine.views(Some(&pod.uid.to_string()));
        return Err(format!("{key} does not run on {node}: {status}; the runtime has {now:?}"));
    }

    // The reported address must be that of the sandbox which runs now.
    let views = machine.views(Some(&pod.uid.to_string()));
    let Some(sandbox) = views.iter().find(|view| view.ready) else {
        return Err(format!("{key} is Running but has no ready sandbox on {node}"));
    };
    if sandbox.ips.is_empty() || !pod_ips(pod).eq(&sandbox.ips) {
        return Err(format!(
            "{key} has podIPs {}, but its sandbox has {:?}",
            status["podIPs"], sandbox.ips
        ));
    }

    // Each reported container must be the run that the runtime has, and not an earlier one.
    for reported in status["containerStatuses"].as_array().into_iter().flatten() {
        let running = |container: &&ContainerView| {
            container.end.is_none()
                && container.started.is_some()
                && reported["name"] == container.name.as_str()
        };
        let Some(container) = sandbox.containers.iter().find(running) else {
            return Err(format!(
                "{key} reports {reported}, but {node} has {:?}",
                sandbox.containers
            ));
        };
        // A recovery can undo a pod's deletion, but not the signal that its container has got.
        if machine.is_stopping(&container.id) {
            return Err(format!("{key} has a container that is still stopping: {container:?}"));
        }
        let id = reported["containerID"].as_str().unwrap_or_default();
        let same = id.ends_with(&container.id) && reported["restartCount"] == container.attempt;
        if !same || reported["ready"] != true || reported["state"]["running"].is_null() {
            return Err(format!("{key} reports {reported}, but the runtime has {container:?}"));
        }
    }
    let ready = status["conditions"]
        .as_array()
        .into_iter()
        .flatten()
        .find(|condition| condition["type"] == "Ready");
    match ready.is_some_and(|condition| condition["status"] == "True") {
        true => Ok(()),
        false => Err(format!("{key} is not ready: {status}")),
    }
}

/// Checks that a terminated pod has no ready sandbox on any machine.
fn check_terminated_pod(pod: &Object, machines: &BTreeMap<String, Machine>) -> Result<(), String> {
    let node = pod.facet.field("spec.nodeName").unwrap_or_default();
    if !node.is_empty() && !machines.contains_key(node) {
        return Err(format!("{} is left on the removed node {node}", pod.key));
    }
    let uid = pod.uid.to_string();
    let runs = |(_, machine): &(&String, &Machine)| {
        machine.views(Some(&uid)).iter().any(|view| view.ready)
    };
    match machines.iter().find(runs) {
        Some((node, _)) => {
            Err(format!("{} has terminated but still has a sandbox on {node}", pod.key))
        }
        None => Ok(()),
    }
}

/// Returns whether the container's program exits without being stopped.
fn exits(container: &Value) -> bool {
    matches!(container["command"][0].as_str(), Some("exit" | "toss" | "fail-first"))
}

/// Checks that every hog has been evicted, and that its node accepts pods again.
fn check_pressure(view: &View, name: &str, machine: &Machine) -> Result<(), String> {
    let node = view.get("nodes", "", name).filter(|node| ready(node)).map(|node| node.value());
    let has = |kind: &&str| node.as_ref().is_some_and(|node| conditions::is_true(node, kind));
    let is_low = machine.free_disk_bytes() < node::limits::DISK_FREE_BYTES_ENOUGH;
    if is_low || machine.has_running_hog() || ["DiskPressure", "MemoryPressure"].iter().any(has) {
        return Err(format!("node {name} has not recovered from a hog"));
    }
    Ok(())
}

/// Checks that a ready Node lists the images of its machine.
fn check_images(view: &View, name: &str, machine: &Machine) -> Result<(), String> {
    let Some(node) = view.get("nodes", "", name).filter(|node| ready(node)) else { return Ok(()) };
    if machine.is_pulling() {
        return Err(format!("node {name} is pulling an image"));
    }
    let value = node.value();
    let images = value["status"]["images"].as_array().into_iter().flatten();
    let reported: BTreeSet<&str> = images.filter_map(|image| image["names"][0].as_str()).collect();
    let here = machine.images();
    match here.iter().map(String::as_str).eq(reported.iter().copied()) {
        true => Ok(()),
        false => Err(format!("node {name} lists the images {reported:?} and has {here:?}")),
    }
}

/// Checks that a machine has only sandboxes of its own pods, and that stopped sandboxes have
/// released their addresses.
fn check_sandboxes(view: &View, name: &str, machine: &Machine) -> Result<(), String> {
    let wanted: Vec<String> =
        view.list_by_field("pods", "spec.nodeName", name).map(|pod| pod.uid.to_string()).collect();
    let views = machine.views(None);
    if let Some(lost) = views.iter().find(|view| !view.ready && !view.ips.is_empty()) {
        return Err(format!(
            "on node {name} the stopped sandbox {} of {} still has an address",
            lost.id, lost.name
        ));
    }
    match views.iter().find(|view| !wanted.contains(&view.uid)) {
        Some(left) => Err(format!(
            "node {name} still has a sandbox of {}/{} ({})",
            left.namespace, left.name, left.uid
        )),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests;
