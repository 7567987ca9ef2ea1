//! Allocates each node's pod CIDR: the lowest free /24 from 10.244.0.0 to 10.255.255.255 (upstream: `nodeipam`). All
//! nodes share one key, so no CIDR is allocated twice.
use crate::framework::controller::Controller;
use crate::framework::writes::replace;
use api::decision::Decision;
use api::injected_bugs::{Bug, injected};
use api::object::key::Key;
use api::unstructured::{list, set, text};
use api::watch_event::WatchEvent;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use store::context::Context;
use store::view::View;

const RESOURCE: &str = "nodes";
/// The second octet of the CIDRs. This is enough for 3,072 nodes.
const SECOND: std::ops::RangeInclusive<u8> = 244..=255;

pub(crate) const CONTROLLER: Controller = Controller { name: "node_ipam", keys, all, decide };

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    // A pod CIDR never changes. Only a new node needs one, and only a deleted node frees one.
    let matters = &*event.object.key.resource == RESOURCE && event.event_type != api::watch_event::EventType::Modified;
    if matters { all(view) } else { Vec::new() }
}

fn all(_view: &View) -> Vec<Key> {
    vec![Key::new(RESOURCE, "", "")]
}

fn decide(Context { view, .. }: Context<'_>, _key: &Key) -> Decision {
    let nodes: Vec<_> = view.list(RESOURCE, None).map(|object| (object, object.value())).collect();
    let taken: BTreeSet<&str> = nodes.iter().flat_map(|(_, node)| ranges(node)).collect();
    let mut free = SECOND
        .flat_map(|second| (0..=255).map(move |third| format!("10.{second}.{third}.0/24")))
        .filter(|range| injected(Bug::GivesRangesTwice) || !taken.contains(range.as_str()));
    let mut decision = Decision::default();
    for (object, node) in
        nodes.iter().filter(|(object, node)| object.facet.deleting.is_none() && ranges(node).next().is_none())
    {
        let Some(range) = free.next() else { break };
        let mut value = node.clone();
        set(&mut value, &["spec", "podCIDRs"], json!([range]));
        set(&mut value, &["spec", "podCIDR"], range.as_str());
        decision.push(replace(object, &value).into_iter().collect(), range);
    }
    decision
}

fn ranges(node: &Value) -> impl Iterator<Item = &str> {
    let one = Some(text(node, "/spec/podCIDR")).filter(|range| !range.is_empty());
    one.into_iter().chain(list(node, "/spec/podCIDRs").iter().filter_map(Value::as_str))
}
