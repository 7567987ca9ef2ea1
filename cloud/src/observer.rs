//! What the leader knows about the cloud, and the calls and writes that follow from it.
use crate::calls::{Answer, Call, CallError, Finished};
use crate::description;
use crate::instances::Instances;
use crate::limits::{
    CLOUD_DESCRIBE_EVERY, CLOUD_LIST_EVERY, CLOUD_MESSAGE_BYTES_MAX, CLOUD_RETRY_PAUSES,
};
use crate::load_balancers::{self, LoadBalancers};
use crate::messages::Cloud;
use crate::provider::CloudError;
use api::cloud;
use api::event_recorder::KubernetesEvent;
use api::typed::core_v1::{Node, Service};
use controllers::cloud::drain;
use controllers::framework::events;
use model::decision::Decision;
use model::object::key::Key;
use model::revision::Revision;
use std::time::Duration;
use store::context::Context;
use store::view::{ResourceSubset, View};

/// The state of one term.
#[derive(Default)]
pub struct Observer {
    nodes: ResourceSubset,
    services: ResourceSubset,
    /// The revisions of the ConfigMaps `cloud` and `parts`.
    settings: [Option<Revision>; 2],
    cloud: Option<Cloud>,
    instances: Instances,
    load_balancers: LoadBalancers,
    /// When each read last succeeded.
    described: Option<rt::Instant>,
    instances_listed: Option<rt::Instant>,
    load_balancers_listed: Option<rt::Instant>,
}

impl Observer {
    /// Reads the changes since the last call. Returns whether one of them may change the plan.
    pub fn follow(&mut self, view: &View) -> bool {
        let revision = |key: Key| view.get_key(&key).map(|object| object.revision);
        let settings = [cloud::key(), api::parts::key()].map(revision);
        let mut changed = std::mem::replace(&mut self.settings, settings) != settings;

        let nodes = view.part(&[Node::RESOURCE]);
        let now = rt::now();
        for (old, new) in self.nodes.diff(&nodes) {
            let Some(node) = new.or(old) else { continue };
            self.instances.set_node(&node.key.name, new, now);
            changed = true;
        }
        let services = view.part(&[Service::RESOURCE]);
        for (old, new) in self.services.diff(&services) {
            changed |= self.load_balancers.set_service(old.map(AsRef::as_ref), new);
        }
        self.nodes = nodes;
        self.services = services;
        changed
    }

    /// Returns the calls and the writes that are needed, in O(nodes + load balancers). They stay
    /// the same until [`Observer::follow`] reports a change or a call ends. Only the deletion of a
    /// machine also depends on pods and volumes, so it holds for this view alone.
    pub fn plan(&mut self, context: Context<'_>) -> (Vec<Call>, Decision) {
        let mut calls = Vec::new();
        let mut writes = Decision::default();
        let kept = self.instances.plan(context, &mut calls, &mut writes);
        let (Some(cloud), Some(settings)) = (&self.cloud, cloud::settings(context.view)) else {
            return (calls, writes);
        };
        // Before its first list, a new leader does not know which machines are kept.
        if self.instances_listed.is_some() || description::groups(&settings).is_empty() {
            let write = description::record(&settings, cloud, &kept);
            writes.push(Vec::from_iter(write), "what the cloud offers");
        }
        if cloud.load_balancers {
            let is_on = cloud::is_on(context.view, api::parts::Part::LoadBalancer);
            let targets = is_on.then(|| self.instances.targets());
            self.load_balancers.plan(context, targets.as_deref(), &mut calls, &mut writes);
        } else {
            self.load_balancers.release_all(&mut writes);
        }
        (calls, writes)
    }

    /// Returns the reads whose time has come, and the evictions of the running drains.
    pub fn due_calls(&self, view: &View, now: rt::Instant) -> Vec<Call> {
        let is_due = |last: Option<rt::Instant>, every: Duration| {
            last.is_none_or(|last| now.since(last) >= every)
        };
        let is_urgent = self.instances.awaits_list(now);
        let list_every = if is_urgent { CLOUD_RETRY_PAUSES.0 } else { CLOUD_LIST_EVERY };
        let has_load_balancers = self.cloud.as_ref().is_some_and(|cloud| cloud.load_balancers);
        let reads = [
            (Call::Describe, is_due(self.described, CLOUD_DESCRIBE_EVERY)),
            (Call::ListInstances, is_due(self.instances_listed, list_every)),
            (
                Call::ListLoadBalancers,
                has_load_balancers && is_due(self.load_balancers_listed, CLOUD_LIST_EVERY),
            ),
        ];
        let reads = reads.into_iter().filter_map(|(call, is_due)| is_due.then_some(call));
        reads.chain(self.instances.evictions(view)).collect()
    }

    pub fn machines_missing(&self) -> u64 {
        self.instances.absent()
    }

    /// Takes note of a call's result. A failure adds an Event to `events`.
    pub fn record(&mut self, context: Context<'_>, call: Finished, events: &mut Decision) {
        let Finished { call, began, ended, result } = call;
        match (call, result) {
            (_, Ok(Answer::Cloud(cloud))) => {
                self.cloud = Some(cloud);
                self.described = Some(ended);
            }
            (_, Ok(Answer::Instances(list))) => {
                self.instances.listed(list, began, ended);
                self.instances_listed = Some(ended);
            }
            (_, Ok(Answer::Instance(machine))) => self.instances.created(machine),
            (_, Ok(Answer::LoadBalancers(list))) => {
                self.load_balancers.listed(list);
                self.load_balancers_listed = Some(ended);
            }
            (_, Ok(Answer::LoadBalancer(found))) => self.load_balancers.ensured(found),
            (Call::DeleteInstance { id, .. }, Ok(Answer::Done)) => {
                self.instances.deleted(id, ended)
            }
            (Call::DeleteLoadBalancer { uid, .. }, Ok(Answer::Done)) => {
                self.load_balancers.deleted(uid);
            }
            (_, Ok(Answer::Done)) => {}
            (call, Err(error)) => {
                let mut message = error.to_string();
                message.truncate(message.floor_char_boundary(CLOUD_MESSAGE_BYTES_MAX));
                report(context, &call, &message, events);
                if let (
                    Call::CreateInstance { node, .. },
                    CallError::Cloud(CloudError::Refused(_)),
                ) = (call, error)
                {
                    self.instances.refused(&node, message);
                }
            }
        }
    }
}

/// Reports a failed call in an Event about its object, or else about the ConfigMap of the cloud.
fn report(Context { view, now, .. }: Context<'_>, call: &Call, error: &str, events: &mut Decision) {
    let node = |name: &str| Some(Key::new(Node::RESOURCE, "", name));
    let (about, reason, action) = match call {
        Call::Describe => (None, "DescribeFailed", "read what the cloud offers".into()),
        Call::ListInstances => (None, "ListInstancesFailed", "list the machines".into()),
        Call::ListLoadBalancers => {
            (None, "ListLoadBalancersFailed", "list the load balancers".into())
        }
        Call::CreateInstance { node: name, .. } => {
            (node(name), "CreateInstanceFailed", format!("create the machine of {name}"))
        }
        Call::DeleteInstance { node: name, .. } => {
            (node(name), "DeleteInstanceFailed", format!("delete the machine of {name}"))
        }
        Call::EnsureLoadBalancer { service, .. } => {
            (Some(service.clone()), "SyncLoadBalancerFailed", "ensure the load balancer".into())
        }
        Call::DeleteLoadBalancer { service, .. } => {
            (service.clone(), "DeleteLoadBalancerFailed", "delete a load balancer".into())
        }
        Call::Evict { node: name, pod } => {
            (node(name), "EvictionFailed", format!("evict {}", pod.key))
        }
    };
    tracing::warn!(action, error, "a call for the cloud has failed; will retry");

    let object = about.and_then(|key| view.get_key(&key).cloned());
    let Some(object) = object.or_else(|| cloud::settings(view)) else { return };
    let component = match call {
        Call::EnsureLoadBalancer { .. } | Call::DeleteLoadBalancer { .. } => {
            load_balancers::COMPONENT
        }
        Call::Describe | Call::ListInstances | Call::ListLoadBalancers => "cloud-provider",
        _ => drain::COMPONENT,
    };
    let message = &format!("Cannot {action}, and will retry: {error}");
    let event = KubernetesEvent { component, warning: true, reason, message };
    events.push(Vec::from_iter(events::write(view, &object.value(), event, now)), reason);
}
