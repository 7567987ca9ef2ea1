//! Whether every pod reaches every other: each machine has a route to the pods of every node that there is, and none to one that is gone.
use node::network::address::Range;
use node::network::routes::Reach;
use serde_json::Value;
use std::collections::BTreeMap;
use store::view::View;

/// The first machine whose routes are not what they should be, or the first pod to which none leads.
pub(super) fn unreached(view: &View, machines: &BTreeMap<String, Option<Reach>>) -> Result<(), String> {
    for pod in view.list("pods", None).filter(|pod| pod.facet.field("status.phase") == Some("Running")) {
        let field = |path| pod.facet.field(path).unwrap_or_default();
        let node = view.get("nodes", "", field("spec.nodeName")).map(|node| place(&node.value()).0).unwrap_or_default();
        let inside =
            Range::parse(&node).is_ok_and(|range| field("status.podIP").parse().is_ok_and(|ip| range.holds(ip)));
        if !inside && field("spec.hostNetwork") != "true" {
            return Err(format!("{} is at {}, its node has {node}", pod.key, field("status.podIP")));
        }
    }
    let nodes: BTreeMap<String, (String, String)> =
        view.list("nodes", None).map(|node| (node.key.name.to_string(), place(&node.value()))).collect();
    let parsed = nodes.iter().map(|(name, (range, address))| (name, Range::parse(range).ok(), address.parse().ok()));
    let parsed: Vec<_> = parsed.collect();
    for (name, reach) in machines.iter().filter(|(name, _)| nodes.contains_key(*name)) {
        let Some(reach) = reach else { return Err(format!("node {name} was told of no routes")) };
        let own = reach.own.as_ref().map(Range::to_string);
        if own.as_deref() != Some(nodes[name].0.as_str()) {
            return Err(format!("node {name} takes {own:?} for its range, it has {}", nodes[name].0));
        }
        let has: Vec<_> =
            reach.others.iter().map(|route| (&route.node, Some(route.range), Some(route.address))).collect();
        let wanted: Vec<_> = parsed.iter().filter(|(other, ..)| *other != name).copied().collect();
        if has != wanted {
            return Err(format!("node {name} has routes to {has:?}, there are {wanted:?}"));
        }
    }
    Ok(())
}

/// The range of a node's pods, and its own address.
fn place(node: &Value) -> (String, String) {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let addresses = node["status"]["addresses"].as_array().into_iter().flatten();
    let own = addresses.filter(|address| address["type"] == "InternalIP").map(|address| text(&address["address"]));
    (text(&node["spec"]["podCIDR"]), own.min().unwrap_or_default())
}
