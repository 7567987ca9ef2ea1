//! Compares the Nodes with the provider's machines. Pure.
//!
//! A Node with the label of a group is the request for its machine, and its name is never used
//! again. So a machine whose request has gone can be deleted at any later time, even by a late call
//! of a former leader.
use crate::calls::Call;
use crate::description::placed;
use crate::limits::{CLOUD_ITEMS_MAX, CLOUD_LIST_AGE_MAX};
use crate::messages::{Instance, Target};
use crate::provider::CloudError;
use api::cloud::{
    self, DRAINING_TAINT, GROUP_LABEL, InstanceRecord, InstanceState, REFUSAL_ANNOTATION,
    UNINITIALIZED_TAINT,
};
use api::event_recorder::KubernetesEvent;
use api::kinds::conditions::is_true;
use api::typed::NodeAddressType;
use api::typed::core_v1::Node;
use api::validation::names;
use controllers::cloud::drain;
use controllers::framework::events;
use controllers::framework::writes::replace;
use model::decision::Decision;
use model::injected_bugs::{Bug, injected};
use model::object::key::Key;
use model::object::{Object, Uid};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use store::context::Context;
use store::view::View;

const EXCLUDE_LABEL: &str = "node.kubernetes.io/exclude-from-external-load-balancers";
const ID_BYTES_MAX: usize = 253;

/// What matters about a Node, decoded once for each change.
struct KnownNode {
    object: Arc<Object>,
    record: Option<InstanceRecord>,
    is_uninitialized: bool,
    is_draining: bool,
    is_drained: bool,
    /// Its address, if it may get the traffic of load balancers.
    address: Option<String>,
}

/// The Nodes, and what the provider has said about their machines.
#[derive(Default)]
pub struct Instances {
    nodes: BTreeMap<Arc<str>, KnownNode>,
    /// The newest machine of each node name.
    machines: BTreeMap<String, Instance>,
    /// When the first of the lists arrived that have all lacked a Node's machine.
    absent_since: BTreeMap<Uid, rt::Instant>,
    missing: BTreeSet<Uid>,
    /// The IDs of the machines that this leader has deleted, while a list may still show them.
    deleted: BTreeMap<String, rt::Instant>,
    /// The provider's last refusal to create the machine of a Node.
    refusals: BTreeMap<Arc<str>, String>,
    draining: BTreeSet<Arc<str>>,
    /// When a Node that waits for its zone was last added.
    newest_waiting: Option<rt::Instant>,
}

/// Checks that the machine has this node name, and that a Node can store its description.
pub fn check(instance: &Instance, node: &str) -> Result<(), CloudError> {
    let Instance { id, external_addresses: addresses, .. } = instance;
    let is_label = |value: &str| names::label_value(value).is_empty();
    let problem = if instance.node_name != node {
        "it has another node name"
    } else if !(1..=ID_BYTES_MAX).contains(&id.len()) || !id.bytes().all(|b| b.is_ascii_graphic()) {
        "its ID must be 1 to 253 printable characters"
    } else if !placed(instance.placement.as_ref()).labels().all(|(_, value)| is_label(value))
        || !is_label(&instance.group)
    {
        "its group, region, zone and type must be values of labels"
    } else if addresses.len() > CLOUD_ITEMS_MAX
        || addresses.iter().any(|address| address.parse::<IpAddr>().is_err())
    {
        "it must have at most 64 external addresses, each an IP address"
    } else {
        return Ok(());
    };
    Err(CloudError::Failed(format!("the machine of {node} is invalid: {problem}")))
}

impl KnownNode {
    fn read(object: &Arc<Object>) -> Self {
        let value = object.value();
        let node = Node::new(&value);
        let serves = is_true(&value, "Ready")
            && !cloud::has_taint(&value, DRAINING_TAINT)
            && object.facet.label(EXCLUDE_LABEL).is_none();
        let mut addresses = node.status().addresses().iter();
        let address = addresses.find(|address| {
            address.r#type() == NodeAddressType::InternalIP
                && address.address().parse::<IpAddr>().is_ok()
        });
        Self {
            object: object.clone(),
            record: InstanceRecord::of(&value),
            is_uninitialized: cloud::has_taint(&value, UNINITIALIZED_TAINT),
            is_draining: drain::began(&value).is_some(),
            is_drained: drain::was_completed(&value),
            address: address.filter(|_| serves).map(|address| address.address().to_owned()),
        }
    }

    fn group(&self) -> Option<&str> {
        self.object.facet.label(GROUP_LABEL)
    }

    /// Something may have arrived since the drain, if the machine could not be deleted at once.
    fn is_still_drained(&self, view: &View) -> bool {
        if !self.is_drained || !self.is_draining {
            return false;
        }
        let mut pods = drain::occupants(view, &self.object.key.name);
        let is_empty = pods.all(|pod| pod.facet.deleting.is_some())
            && drain::check_removal(view, &self.object.value()).is_ok();
        model::mark!("drained-node-occupied-again", if !is_empty);
        is_empty || injected(Bug::DrainNotRechecked)
    }

    /// Whether an agent has registered the Node, and nothing is known about its machine yet.
    fn is_waiting(&self) -> bool {
        self.is_uninitialized && self.record.is_none() && self.group().is_none()
    }

    /// Whether the machine is this Node's, or has replaced it. A stale list may show an older one.
    fn accepts(&self, machine: &Instance) -> bool {
        self.record.as_ref().is_none_or(|record| {
            record.id == machine.id
                || record.id.is_empty()
                || record.created_millis < machine.created_millis
        })
    }
}

impl Instances {
    /// Takes note of a changed Node.
    pub fn set_node(&mut self, name: &Arc<str>, node: Option<&Arc<Object>>, now: rt::Instant) {
        let old = self.nodes.remove(name);
        self.draining.remove(name);
        let Some(node) = node.map(KnownNode::read) else {
            self.refusals.remove(name);
            return;
        };
        if node.is_waiting() && old.is_none_or(|old| old.object.uid != node.object.uid) {
            self.newest_waiting = Some(now);
        }
        if node.is_draining && node.group().is_some() {
            self.draining.insert(name.clone());
        }
        if node.is_waiting() || node.record.is_some() {
            self.refusals.remove(name);
        }
        self.nodes.insert(name.clone(), node);
    }

    /// Whether a new Node waits for its zone, so that the next list should come soon.
    pub fn awaits_list(&self, now: rt::Instant) -> bool {
        self.newest_waiting.is_some_and(|at| now.since(at) < CLOUD_LIST_AGE_MAX)
    }

    /// Takes note of a complete list, which was asked for at `began`.
    pub fn listed(&mut self, mut list: Vec<Instance>, began: rt::Instant, now: rt::Instant) {
        self.deleted.retain(|_, at| began < at.after(2 * CLOUD_LIST_AGE_MAX));
        list.sort_by_key(|machine| machine.created_millis);
        self.machines =
            list.into_iter().map(|machine| (machine.node_name.clone(), machine)).collect();

        let expects_one = |node: &&KnownNode| node.record.is_some() || node.is_waiting();
        let absent =
            self.nodes.values().filter(expects_one).filter(|node| self.machine(node).is_none());
        let since = |node: &KnownNode| {
            let uid = node.object.uid;
            (uid, self.absent_since.get(&uid).copied().unwrap_or(now))
        };
        self.absent_since = absent.map(since).collect();
        model::mark!("list-lacks-a-machine", if !self.absent_since.is_empty());
        let is_long = |since: rt::Instant| {
            began >= since.after(2 * CLOUD_LIST_AGE_MAX) || injected(Bug::OneListTrusted)
        };
        let missing = self.absent_since.iter().filter(|(_, since)| is_long(**since));
        self.missing = missing.map(|(uid, _)| *uid).collect();
        if self.nodes.values().all(|node| !node.is_waiting() || self.machine(node).is_some()) {
            self.newest_waiting = None;
        }
    }

    /// The number of Nodes whose machine the last list lacks.
    pub fn absent(&self) -> u64 {
        self.absent_since.len() as u64
    }

    pub fn created(&mut self, machine: Instance) {
        self.machines.insert(machine.node_name.clone(), machine);
    }

    pub fn refused(&mut self, node: &str, message: String) {
        if self.nodes.contains_key(node) {
            self.refusals.insert(node.into(), message);
        }
    }

    pub fn deleted(&mut self, id: String, now: rt::Instant) {
        self.deleted.insert(id, now);
    }

    /// The nodes that get the traffic of load balancers.
    pub fn targets(&self) -> Vec<Target> {
        let target = |node: &KnownNode| {
            // A ready node serves, whatever the lists say.
            let record = node.record.as_ref().filter(|record| !record.id.is_empty())?;
            Some(Target { instance_id: record.id.clone(), address: node.address.clone()? })
        };
        self.nodes.values().filter_map(target).collect()
    }

    /// The evictions that the running drains still need.
    pub fn evictions<'a>(&'a self, view: &'a View) -> impl Iterator<Item = Call> + 'a {
        // During a drain its controller makes this check, and afterwards nobody else does.
        let may_evict = move |node: &KnownNode| {
            !node.is_drained || drain::check_removal(view, &node.object.value()).is_ok()
        };
        self.draining.iter().filter(|_| !injected(Bug::DrainSkipped)).flat_map(move |node| {
            let pods = drain::occupants(view, node)
                .filter(move |pod| pod.facet.deleting.is_none() && may_evict(&self.nodes[node]));
            pods.map(|pod| {
                model::mark!("drain-evicts-pod");
                Call::Evict { node: node.to_string(), pod: pod.clone() }
            })
        })
    }

    /// Adds the writes that record the machines, and the calls that create and delete them.
    /// Returns the group of each machine that stays although it has no Node.
    pub fn plan(
        &self,
        context: Context<'_>,
        calls: &mut Vec<Call>,
        writes: &mut Decision,
    ) -> Vec<&str> {
        for (name, node) in &self.nodes {
            match self.record_for(node) {
                Ok(Some(record)) if node.record.as_ref() != Some(&record) => {
                    write_record(context, node, &record, writes);
                }
                Ok(_) => {}
                Err(error) => report_invalid(context, node, &error, writes),
            }
            let Some(group) = node.group() else { continue };
            match &node.record {
                None if node.is_uninitialized && self.machine(node).is_none() => {
                    calls
                        .push(Call::CreateInstance { node: name.to_string(), group: group.into() });
                    self.write_refusal(node, writes);
                }
                Some(record) if record.is_present() && node.is_still_drained(context.view) => {
                    calls.extend(self.deletion(name, &record.id, &record.group));
                }
                _ => {}
            }
        }

        let records = self.nodes.values().filter_map(|node| node.record.as_ref());
        let in_use: BTreeSet<&str> = records.map(|record| &*record.id).collect();
        let mut kept = Vec::new();
        for (name, machine) in &self.machines {
            let number = name.strip_prefix(&machine.group).and_then(|rest| rest.strip_prefix('-'));
            if number.is_none_or(|number| number.parse::<u64>().is_err())
                || in_use.contains(&*machine.id)
                || !self.nodes.get(&**name).is_none_or(KnownNode::is_waiting)
            {
                continue;
            }
            // A user may have deleted the Node by mistake, so a machine with data stays.
            match drain::local_volume(context.view, name) {
                Some(volume) => {
                    model::mark!("machine-without-node-kept-for-volume");
                    kept.push(&*machine.group);
                    report_kept(context, name, &volume, writes);
                }
                None => {
                    model::mark!("machine-without-node-found");
                    calls.extend(self.deletion(name, &machine.id, &machine.group))
                }
            }
        }
        kept
    }

    fn machine(&self, node: &KnownNode) -> Option<&Instance> {
        self.machines.get(&*node.object.key.name).filter(|machine| node.accepts(machine))
    }

    /// Only a machine that Rutter has created has a group.
    fn deletion(&self, node: &str, id: &str, group: &str) -> Option<Call> {
        (!group.is_empty() && !self.deleted.contains_key(id))
            .then(|| Call::DeleteInstance { node: node.into(), id: id.into() })
    }

    /// What the Node's annotation should say; `None` if there is nothing new.
    fn record_for(&self, node: &KnownNode) -> Result<Option<InstanceRecord>, CloudError> {
        let old = node.record.clone().unwrap_or_default();
        let machine = self.machine(node);
        let id = machine.map_or(&old.id, |machine| &machine.id);
        if old.state == InstanceState::Deleted || self.deleted.contains_key(id) {
            return Ok(Some(InstanceRecord { state: InstanceState::Deleted, ..old }));
        }
        let Some(machine) = machine else {
            let is_missing = self.missing.contains(&node.object.uid);
            model::mark!("machine-declared-missing", if is_missing);
            return Ok(
                is_missing.then_some(InstanceRecord { state: InstanceState::Missing, ..old })
            );
        };
        // The machine has joined after its request was withdrawn. It gets no pods, and is deleted.
        if node.is_waiting() && !machine.group.is_empty() {
            return Ok(None);
        }
        let record = InstanceRecord {
            id: machine.id.clone(),
            state: if machine.stopped { InstanceState::Stopped } else { InstanceState::Running },
            group: machine.group.clone(),
            external_addresses: machine.external_addresses.clone(),
            created_millis: machine.created_millis,
            ..placed(machine.placement.as_ref())
        };
        if record != old {
            model::mark!(
                "machine-replaced-under-its-name",
                if !old.id.is_empty() && old.id != record.id
            );
            check(machine, &node.object.key.name)?;
        }
        Ok(Some(record))
    }

    /// Marks the request as refused, so that another group is tried for the pending pods.
    fn write_refusal(&self, node: &KnownNode, writes: &mut Decision) {
        let Some(message) = self.refusals.get(&node.object.key.name) else { return };
        let mut value = node.object.value();
        Node::FIELD.metadata().annotations().insert(&mut value, REFUSAL_ANNOTATION, &**message);
        // A request is a small object, so it can be encoded.
        writes.push(Vec::from_iter(replace(&node.object, &value).ok().flatten()), "no machine");
    }
}

fn write_record(
    Context { view, now, .. }: Context<'_>,
    node: &KnownNode,
    record: &InstanceRecord,
    writes: &mut Decision,
) {
    let mut value = node.object.value();
    record.write(&mut value);
    Node::FIELD.metadata().annotations().remove_key(&mut value, REFUSAL_ANNOTATION);
    match replace(&node.object, &value) {
        Ok(write) => {
            writes.push(Vec::from_iter(write), format!("the machine is {:?}", record.state))
        }
        Err(error) => writes.push(Vec::from_iter(error.warning(view, now)), error.to_string()),
    }
}

fn report_kept(
    Context { view, now, .. }: Context<'_>,
    node: &str,
    volume: &Key,
    writes: &mut Decision,
) {
    let message = &format!(
        "The machine of the deleted node {node} stays, and counts for the limit of its group, \
         until {volume} is deleted"
    );
    let reason = "MachineKept";
    let event = KubernetesEvent { component: drain::COMPONENT, warning: true, reason, message };
    let write = cloud::settings(view)
        .and_then(|about| events::write_once(view, &about.value(), event, now));
    writes.push(Vec::from_iter(write), "a machine has a local volume");
}

fn report_invalid(
    context: Context<'_>,
    node: &KnownNode,
    error: &CloudError,
    writes: &mut Decision,
) {
    let event = KubernetesEvent {
        component: "cloud-node-controller",
        warning: true,
        reason: "InvalidInstance",
        message: &error.to_string(),
    };
    let write = events::write_once(context.view, &node.object.value(), event, context.now);
    writes.push(Vec::from_iter(write), "an invalid machine");
}
