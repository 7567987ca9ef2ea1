//! Finds the Nodes without Rutter's agent whose heartbeats have stopped (Kubernetes:
//! `monitorNodeHealth`). A heartbeat is a change of the node's Lease or of its `Ready` condition.
//! It counts from the moment when the leader sees it, so the node's clock does not matter.
//!
//! A node is silent after the duration of its Lease and ten seconds more, and a new leader starts
//! that time again. Unlike in Kubernetes, a Node that has never had a heartbeat keeps the status
//! that its author wrote.
use crate::limits::{NODE_GRACE, NODE_LEASE_DEFAULT, NODE_LEASE_MAX};
use api::kinds::conditions::find;
use api::typed::ConditionStatus;
use api::typed::coordination_v1::Lease;
use api::typed::core_v1::{Node, NodeCondition};
use feed::report::uses_link;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use store::view::{ResourceSubset, View};

const NAMESPACE: &str = "kube-node-lease";

#[derive(Default)]
pub(super) struct LeaseMonitor {
    seen: ResourceSubset,
    /// The last heartbeat of each node, and its deadline.
    heartbeats: BTreeMap<Arc<str>, (Heartbeat, rt::Instant)>,
    deadlines: BTreeSet<(rt::Instant, Arc<str>)>,
}

#[derive(PartialEq)]
struct Heartbeat {
    renewed: Option<String>,
    posted: Option<String>,
    duration: Duration,
}

impl LeaseMonitor {
    /// Returns a node that has missed its deadline. Takes time only for the Nodes and Leases that
    /// have changed.
    pub(super) fn next_expired(&mut self, view: &View, now: rt::Instant) -> Option<Arc<str>> {
        let current = view.part(&[Node::RESOURCE, Lease::RESOURCE]);
        let changed = self.seen.diff(&current).filter_map(|(before, after)| after.or(before));
        let names: BTreeSet<Arc<str>> = changed
            .filter(|object| matches!(&*object.key.namespace, "" | NAMESPACE))
            .map(|object| object.key.name.clone())
            .collect();
        self.seen = current;

        for name in names {
            let heartbeat = heartbeat(view, &name);
            if heartbeat.as_ref() == self.heartbeats.get(&name).map(|(last, _)| last) {
                continue;
            }
            self.forget(&name);
            if let Some(heartbeat) = heartbeat {
                let deadline = now.after(heartbeat.duration + NODE_GRACE);
                self.deadlines.insert((deadline, name.clone()));
                self.heartbeats.insert(name, (heartbeat, deadline));
            }
        }
        let (deadline, name) = self.deadlines.first()?;
        (*deadline <= now).then(|| name.clone())
    }

    /// Ignores the node until its Node or its Lease changes.
    pub(super) fn forget(&mut self, name: &Arc<str>) {
        if let Some((_, deadline)) = self.heartbeats.remove(name) {
            self.deadlines.remove(&(deadline, name.clone()));
        }
    }
}

/// Reads a node's last heartbeat. Returns `None` for a Node that has Rutter's agent, is Unknown
/// already, or has never had a heartbeat.
fn heartbeat(view: &View, name: &str) -> Option<Heartbeat> {
    let node = view.get(Node::RESOURCE, "", name).filter(|node| !uses_link(node))?.value();
    let ready = find(&node, "Ready").map(NodeCondition::new);
    if ready.is_some_and(|ready| ready.status() == ConditionStatus::Unknown) {
        return None;
    }
    let posted = ready.and_then(|ready| ready.last_heartbeat_time().as_str()).map(str::to_owned);

    let lease = view.get(Lease::RESOURCE, NAMESPACE, name).map(|lease| lease.value());
    let lease = lease.unwrap_or_default();
    let spec = Lease::new(&lease).spec();
    let renewed = spec.renew_time().as_str().map(str::to_owned);
    let seconds = spec.lease_duration_seconds().and_then(|seconds| seconds.try_into().ok());
    let duration = seconds.map_or(NODE_LEASE_DEFAULT, Duration::from_secs).min(NODE_LEASE_MAX);
    (renewed.is_some() || posted.is_some()).then_some(Heartbeat { renewed, posted, duration })
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::kinds::core::node::LINK_ANNOTATION;
    use model::command::{Change, Condition, Write};
    use model::object::key::Key;
    use model::revision::Millis;
    use serde_json::{Value, json};
    use store::testing::ViewBuilder;

    fn write(builder: &mut ViewBuilder, key: Key, mut object: Value) {
        let (version, kind) = match &*key.namespace {
            "" => (Node::API_VERSION, Node::KIND),
            _ => (Lease::API_VERSION, Lease::KIND),
        };
        object["apiVersion"] = version.into();
        object["kind"] = kind.into();
        object["metadata"]["namespace"] = (*key.namespace).into();
        object["metadata"]["name"] = (*key.name).into();
        let exists = builder.view().get_key(&key).is_some();
        let condition = if exists { Condition::Exists } else { Condition::Absent };
        let change = Change::Put(api::kinds::body(&key.resource, &object).expect("a body"));
        builder.apply(Millis(1), vec![Write { key, condition, change }]);
    }

    #[test]
    fn only_a_node_whose_heartbeats_have_stopped_expires() {
        let mut builder = ViewBuilder::default();
        let mut monitor = LeaseMonitor::default();
        let node = |name| Key::new(Node::RESOURCE, "", name);
        let lease = |namespace, name| Key::new(Lease::RESOURCE, namespace, name);
        let renewed =
            |second| json!({"spec": {"renewTime": format!("2000-01-01T00:00:0{second}Z")}});
        let ready = json!({"status": {"conditions": [
            {"type": "Ready", "status": "True", "lastHeartbeatTime": "2000-01-01T00:00:00Z"},
        ]}});
        let mut agent = ready.clone();
        agent["metadata"]["annotations"][LINK_ANNOTATION] = "true".into();
        let mut expired = |builder: &ViewBuilder, second| {
            let now = rt::Instant(0).after(Duration::from_secs(second));
            let name = monitor.next_expired(&builder.view(), now)?;
            monitor.forget(&name);
            Some(name.to_string())
        };

        for name in ["dead", "joins", "lives"] {
            write(&mut builder, node(name), ready.clone());
            write(&mut builder, lease(NAMESPACE, name), renewed(0));
        }
        write(&mut builder, node("without-status"), json!({}));
        assert_eq!(expired(&builder, 0), None);

        write(&mut builder, node("joins"), agent);
        write(&mut builder, lease(NAMESPACE, "lives"), renewed(1));
        write(&mut builder, lease("tenant", "dead"), renewed(1));
        let mut labelled = ready;
        labelled["metadata"]["labels"]["a"] = "b".into();
        write(&mut builder, node("dead"), labelled);
        assert_eq!(expired(&builder, 49), None);
        assert_eq!(expired(&builder, 50).as_deref(), Some("dead"));
        assert_eq!(expired(&builder, 98), None);
        assert_eq!(expired(&builder, 99).as_deref(), Some("lives"));
        assert_eq!(expired(&builder, 9_999), None);
    }
}
