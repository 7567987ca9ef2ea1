//! Decides which nodes to add and to remove (upstream: cluster-autoscaler). Pure.
//!
//! It asks the scheduler about views that have more or fewer nodes, so it follows every rule that
//! the scheduler does. To add a node it creates the Node, and to remove one it starts a drain.
//!
//! The reasons for a node to stay are checked again just before each call that deletes a drained
//! machine. That call cannot be taken back, so a pod that names the node in `nodeName` while it
//! runs ends with the machine. A machine that stays for a local volume counts for its group's limit
//! until the PersistentVolume is deleted. A Node without the label of a group does not count.
//!
//! A Node's Events are in the namespace `default`, so they name no pod or budget of another
//! namespace. That object gets the Event too.
use crate::description::{self, GroupRecord, IDLE_SECONDS_DEFAULT};
use crate::limits::{NODE_PROVISION_MAX, SCALING_PAUSES, SCALING_STEP_MAX};
use api::cloud::{
    self, GROUP_LABEL, InstanceRecord, InstanceState, REFUSAL_ANNOTATION, UNINITIALIZED_TAINT,
};
use api::controller_memory::LAST_ADDED;
use api::event_recorder::KubernetesEvent;
use api::typed::core_v1::{ConfigMap, Node, Pod, Taint};
use api::typed::{ConditionStatus, PodPhase};
use controllers::cloud::drain::{self, COMPONENT, Obstacle};
use controllers::framework::events;
use controllers::framework::previews::suppose_replaced;
use controllers::framework::writes::{create, remove, replace, replace_with_memory};
use model::command::Write;
use model::decision::Decision;
use model::injected_bugs::{Bug, injected};
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use scheduler::Cache;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use store::apply::preview;
use store::context::Context;
use store::view::{ResourceSubset, View};

const NOT_READY: &str = "node.kubernetes.io/not-ready";
/// The taints that a node has while it starts.
const STARTUP_TAINTS: [&str; 4] = [
    UNINITIALIZED_TAINT,
    NOT_READY,
    "node.kubernetes.io/unreachable",
    "node.kubernetes.io/network-unavailable",
];

/// Where a node that Rutter has added is in its life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The provider has refused its machine so far.
    Refused,
    Starting,
    /// It takes any pod.
    Open,
    /// It is lost, cordoned or tainted.
    Closed,
    Draining,
    Drained,
}

/// A Node with the label of a group.
struct AddedNode {
    object: Arc<Object>,
    group: String,
    stage: Stage,
    /// Whether the provider confirms that Rutter has created the machine. `None` without a machine.
    is_ours: Option<bool>,
    is_empty: bool,
    /// Whether it was found idle, but had to stay.
    is_kept: bool,
    /// Since when its pods have requested less than half of it.
    idle_since: Option<rt::Instant>,
}

/// What the decisions need to know. It follows the views by their differences.
#[derive(Default)]
pub struct Scaler {
    seen: ResourceSubset,
    settings: Revision,
    groups: BTreeMap<String, GroupRecord>,
    nodes: BTreeMap<Arc<str>, AddedNode>,
    /// The pods that the scheduler has found no node for.
    unschedulable: BTreeSet<Key>,
    /// When more nodes were last tried, and whether a pod or a Node has changed since.
    tried: Option<rt::Instant>,
    has_changed: bool,
    cache: Cache,
}

fn node_of(pod: &Object) -> &str {
    pod.facet.field("spec.nodeName").unwrap_or_default()
}

fn is_unschedulable(pod: &Object) -> bool {
    node_of(pod).is_empty()
        && pod.facet.deleting.is_none()
        && pod.facet.field("status.phase") == Some(PodPhase::Pending.as_str())
        && pod.facet.field("status.nominatedNodeName").is_none_or(str::is_empty)
        && pod.mentions(&Pod::FIELD.status().conditions(), "\"Unschedulable\"")
}

fn stage_of(value: &Value, record: Option<&InstanceRecord>) -> Stage {
    let node = Node::new(value);
    let is_startup = |taint: Taint<'_>| STARTUP_TAINTS.contains(&taint.key());
    let ready = node.status().conditions().iter().find(|one| one.r#type() == "Ready");
    let has_joined = node.status().capacity().json().is_object();
    let is_lost = has_joined && ready.is_some_and(|one| one.status() == ConditionStatus::Unknown);
    if drain::was_completed(value) {
        Stage::Drained
    } else if drain::began(value).is_some() {
        Stage::Draining
    } else if node.metadata().annotations().get(REFUSAL_ANNOTATION).is_some() {
        Stage::Refused
    } else if is_lost
        || record.is_some_and(|record| record.state != InstanceState::Running)
        || node.spec().unschedulable()
        || !node.spec().taints().iter().all(is_startup)
    {
        Stage::Closed
    } else if node.spec().taints().is_empty() && ready.is_some_and(|one| one.status().is_true()) {
        Stage::Open
    } else {
        Stage::Starting
    }
}

impl AddedNode {
    fn read(view: &View, object: &Arc<Object>, idle_since: rt::Instant) -> Option<Self> {
        let group = object.facet.label(GROUP_LABEL)?.to_owned();
        let value = object.value();
        let record = InstanceRecord::of(&value);
        let pods: Vec<_> = drain::occupants(view, &object.key.name).collect();
        let is_idle = ["cpu", "memory"].into_iter().all(|resource| {
            let requests = pods.iter().map(|pod| i128::from(pod.facet.amount(resource)));
            let requested = requests.sum::<i128>();
            requested == 0 || 2 * requested < i128::from(object.facet.amount(resource))
        });
        Some(Self {
            object: object.clone(),
            group,
            stage: stage_of(&value, record.as_ref()),
            is_ours: record.map(|record| !record.group.is_empty()),
            is_empty: pods.is_empty(),
            is_kept: false,
            idle_since: is_idle.then_some(idle_since),
        })
    }

    /// Whether the pending pods may count on it.
    fn is_coming(&self, view: &View) -> bool {
        let age = view.time().0.saturating_sub(view.timer_start(self.object.created).0);
        self.stage == Stage::Starting && Duration::from_millis(age) < NODE_PROVISION_MAX
    }
}

impl Scaler {
    /// Reads the changes since the last call. Returns whether a decision is due.
    pub fn follow(&mut self, view: &View, now: rt::Instant) -> bool {
        let settings = cloud::settings(view);
        if let Some(settings) = settings.filter(|settings| settings.revision != self.settings) {
            self.settings = settings.revision;
            self.groups = description::groups(&settings);
            self.has_changed = true;
        }

        let current = view.part(&[Node::RESOURCE, Pod::RESOURCE]);
        let mut changed: BTreeSet<&str> = BTreeSet::new();
        for (old, new) in self.seen.diff(&current) {
            let Some(object) = new.or(old) else { continue };
            self.has_changed = true;
            if &*object.key.resource == Node::RESOURCE {
                changed.insert(&object.key.name);
                continue;
            }
            if old.map(|pod| &pod.facet) != new.map(|pod| &pod.facet) {
                changed.extend(old.into_iter().chain(new).map(|pod| node_of(pod)));
            }
            if new.is_some_and(|pod| is_unschedulable(pod)) {
                self.unschedulable.insert(object.key.clone());
            } else {
                self.unschedulable.remove(&object.key);
            }
        }
        for name in changed {
            let old = self.nodes.remove(name);
            let Some(object) = view.get(Node::RESOURCE, "", name) else { continue };
            let Some(mut node) = AddedNode::read(view, object, now) else { continue };
            // The time starts again with each stage, so a drain that was ended is not repeated at
            // once.
            if let Some(old) = old.filter(|old| old.stage == node.stage) {
                node.idle_since = node.idle_since.map(|now| old.idle_since.unwrap_or(now));
                node.is_kept = old.is_kept && node.idle_since.is_some();
            }
            self.nodes.insert(object.key.name.clone(), node);
        }
        self.seen = current;
        self.is_trial_due(now) || self.nodes.values().any(|node| self.is_due(view, node, now))
    }

    /// Decides on the view of the last [`Scaler::follow`].
    pub fn decide(&mut self, context: Context<'_>, now: rt::Instant) -> Decision {
        if self.is_trial_due(now) {
            self.tried = Some(now);
            self.has_changed = false;
            let decision = self.add_nodes(context);
            if !decision.commands.is_empty() {
                return decision;
            }
        }
        self.remove_nodes(context, now)
    }

    /// Changes of other objects, such as claims, are noticed after the longest pause.
    fn is_trial_due(&self, now: rt::Instant) -> bool {
        let pause = if self.has_changed { SCALING_PAUSES.0 } else { SCALING_PAUSES.1 };
        !self.unschedulable.is_empty()
            && !self.groups.is_empty()
            && self.tried.is_none_or(|at| now.since(at) >= pause)
    }

    /// Whether the node has been idle for long enough.
    fn is_due(&self, view: &View, node: &AddedNode, now: rt::Instant) -> bool {
        // The provider may no longer offer the group.
        let group = self.groups.get(&node.group);
        let seconds = group.map_or(IDLE_SECONDS_DEFAULT, |group| group.idle_seconds);
        node.idle_since.is_some_and(|since| now.since(since).as_secs() >= seconds.into())
            && node.is_ours != Some(false)
            && !matches!(node.stage, Stage::Draining | Stage::Drained)
            && !node.is_coming(view)
    }

    fn placeable(&mut self, context: Context<'_>, view: &View) -> BTreeSet<Key> {
        scheduler::placeable(Context { view, ..context }, &mut self.cache)
    }

    /// Adds one node at a time to a preview, as long as more pods then get a node.
    fn add_nodes(&mut self, context: Context<'_>) -> Decision {
        let Context { view, now, .. } = context;
        let groups = self.groups.clone();
        let mut sizes = self.open_groups();
        // The template of a node is a small object, so it can be encoded.
        let coming = self.nodes.values().filter(|node| node.is_coming(view)).filter_map(|node| {
            let ready = ready_node(&node.object.key.name, &node.group, groups.get(&node.group)?);
            suppose_replaced(&node.object, &ready).ok().flatten()
        });
        let mut future = preview(view, coming.collect());
        let mut placed = self.placeable(context, &future);

        let mut writes = Vec::new();
        let mut names = Vec::new();
        while names.len() < SCALING_STEP_MAX {
            // Nodes spread over the groups, and so over the zones.
            let is_below_limit = |(name, size): &(&String, &u32)| {
                **size < groups[*name].nodes_max || injected(Bug::GroupLimitIgnored)
            };
            let mut order: Vec<_> = sizes.iter().filter(is_below_limit).collect();
            model::mark!("all-node-groups-at-their-limit", if order.is_empty());
            order.sort_by_key(|(_, size)| **size);
            let found = order.into_iter().find_map(|(group, _)| {
                // Each Node takes a revision, so no name is used twice.
                let name = format!("{group}-{}", view.revision().0 + names.len() as u64);
                let write =
                    create(Node::RESOURCE, &ready_node(&name, group, &groups[group])).ok()?;
                let with_node = preview(&future, vec![write]);
                let pods = self.placeable(context, &with_node);
                let pod = pods.difference(&placed).next().filter(|_| pods.len() > placed.len())?;
                Some((group.clone(), name, pod.clone(), with_node, pods))
            });
            let Some((group, name, pod, with_node, pods)) = found else { break };
            future = with_node;
            placed = pods;
            *sizes.entry(group.clone()).or_default() += 1;

            writes.extend(create(Node::RESOURCE, &requested_node(&name, &group, &groups[&group])));
            let message = &format!("pod triggered scale-up: node {name} is added to group {group}");
            let reason = "TriggeredScaleUp";
            let event = KubernetesEvent { component: COMPONENT, warning: false, reason, message };
            writes.extend(
                view.get_key(&pod).and_then(|pod| events::write(view, &pod.value(), event, now)),
            );
            names.push(name);
        }

        let Some(settings) = cloud::settings(view).filter(|_| !names.is_empty()) else {
            return self.explain_no_node(context, &placed);
        };
        let mut config_map = api::controller_memory::load(view, &settings);
        ConfigMap::FIELD.metadata().annotations().insert(&mut config_map, LAST_ADDED, &*names[0]);
        writes.extend(
            replace_with_memory(view, &settings, config_map)
                .unwrap_or_else(|error| Vec::from_iter(error.warning(view, now))),
        );
        Decision::one(writes, format!("pods fit on no node; adding {}", names.join(", ")))
    }

    /// The number of nodes of each group that may help. One that has just been refused a machine
    /// does not. Neither does one with an empty node, because a pod that does not fit there, for
    /// example beside the pods of DaemonSets, would not fit on the next one. An empty node
    /// that must stay does not close its group for ever.
    fn open_groups(&self) -> BTreeMap<String, u32> {
        let mut sizes: BTreeMap<String, u32> = self
            .groups
            .iter()
            .map(|(name, group)| (name.clone(), group.machines_without_node))
            .collect();
        for node in self.nodes.values() {
            if node.stage == Stage::Refused
                || (node.stage == Stage::Open && node.is_empty && !node.is_kept)
            {
                sizes.remove(&node.group);
            } else if let Some(size) = sizes.get_mut(&node.group) {
                *size += 1;
            }
        }
        sizes
    }

    /// Says once for each pod that no node will come for it.
    fn explain_no_node(&self, context: Context<'_>, placed: &BTreeSet<Key>) -> Decision {
        let event = KubernetesEvent {
            component: COMPONENT,
            warning: false,
            reason: "NotTriggerScaleUp",
            message: "pod didn't trigger scale-up: it fits on no new node, or the groups that \
                would suit it are full or were refused a machine; see the ConfigMap \
                kube-system/cloud",
        };
        let write = |key: &Key| {
            let pod = api::event_recorder::reference(
                Pod::API_VERSION,
                Pod::KIND,
                context.view.get_key(key)?,
            );
            events::write_once(context.view, &pod, event, context.now)
        };
        let pods = self.unschedulable.difference(placed);
        Decision::one(
            pods.filter_map(write).take(scheduler::limits::REFUSALS_MAX).collect(),
            "no node is added",
        )
    }

    /// Starts to drain either some empty nodes or one with pods. While pods move, no other node
    /// goes, because they may need it.
    fn remove_nodes(&mut self, context: Context<'_>, now: rt::Instant) -> Decision {
        let view = context.view;
        let mut decision = Decision::default();
        if self.nodes.values().any(|node| node.stage == Stage::Draining && !node.is_empty) {
            model::mark!("scale-down-waits-for-other-drain");
            return decision;
        }
        let mut due: Vec<_> =
            self.nodes.values().filter(|node| self.is_due(view, node, now)).collect();
        due.sort_by_key(|node| (!node.is_empty, node.idle_since));
        let due: Vec<_> = due.iter().map(|node| (node.object.clone(), node.is_empty)).collect();

        let mut has_started = false;
        for (object, is_empty) in due.into_iter().take(SCALING_STEP_MAX) {
            if has_started && !is_empty {
                break;
            }
            let (writes, is_started) = self.start_removal(context, &object);
            // A node that must stay is checked again when it has been idle for another period.
            if let Some(node) = self.nodes.get_mut(&object.key.name) {
                node.idle_since = Some(now);
                node.is_kept = !is_started;
            }
            decision.push(writes, "the node is idle");
            has_started |= is_started;
            if is_started && !is_empty {
                break;
            }
        }
        decision
    }

    /// Returns the writes, and whether they start the removal or only say why the node stays.
    fn start_removal(&mut self, context: Context<'_>, object: &Object) -> (Vec<Write>, bool) {
        let Context { view, now, .. } = context;
        let mut node = object.value();
        if InstanceRecord::of(&node).is_none() {
            // It is only a request. A machine that appears all the same is deleted as a leftover.
            let is_request = cloud::has_taint(&node, UNINITIALIZED_TAINT);
            model::mark!("node-request-withdrawn", if is_request);
            return (Vec::from_iter(is_request.then(|| remove(object))), is_request);
        }
        let checked = drain::check_removal(view, &node)
            .and_then(|()| drain::check_budgets(view, &object.key.name))
            .and_then(|()| self.check_other_nodes(context, object));
        let draining = KubernetesEvent {
            component: COMPONENT,
            warning: false,
            reason: "Draining",
            message: "The idle node is drained",
        };
        if let Err(obstacle) = checked {
            model::mark!("scale-down-blocked");
            let mut writes = Vec::new();
            for (about, cause) in obstacle.reports(view, &node) {
                let message = &format!("The node is idle but stays, because {cause}");
                let event = KubernetesEvent { reason: "ScaleDownBlocked", message, ..draining };
                writes.extend(events::write_once(view, &about, event, now));
            }
            return (writes, false);
        }
        let event = events::write(view, &node, draining, now);
        drain::begin(&mut node, now);
        match replace(object, &node) {
            Ok(write) => (write.into_iter().chain(event).collect(), true),
            Err(error) => (Vec::from_iter(error.warning(view, now)), false),
        }
    }

    /// Checks that the scheduler would find other nodes for all pods of this one.
    fn check_other_nodes(&mut self, context: Context<'_>, node: &Object) -> Result<(), Obstacle> {
        let occupants = drain::occupants(context.view, &node.key.name);
        let pods: Vec<_> = occupants.filter(|pod| pod.facet.deleting.is_none()).collect();
        if pods.is_empty() {
            return Ok(());
        }
        let unbind = |pod: &&Arc<Object>| {
            let mut value = pod.value();
            Pod::FIELD.spec().node_name().remove(&mut value);
            Pod::FIELD.status().set(&mut value, json!({"phase": PodPhase::Pending.as_str()}));
            suppose_replaced(pod, &value).ok().flatten()
        };
        let writes = pods.iter().filter_map(unbind).chain([remove(node)]).collect();
        let placed = self.placeable(context, &preview(context.view, writes));
        let left = pods.iter().find(|pod| !placed.contains(&pod.key));
        left.map_or(Ok(()), |pod| Err(Obstacle::NoOtherNode(pod.key.clone())))
    }
}

/// The Node that asks for a machine. Its agent fills in the status when it joins.
fn requested_node(name: &str, group: &str, record: &GroupRecord) -> Value {
    let mut node = json!({
        "apiVersion": Node::API_VERSION, "kind": Node::KIND,
        "metadata": {"name": name, "labels": record.labels}, "spec": {},
    });
    let labels = Node::FIELD.metadata().labels();
    labels.insert(&mut node, "kubernetes.io/hostname", name);
    labels.insert(&mut node, GROUP_LABEL, group);
    cloud::set_taint(&mut node, UNINITIALIZED_TAINT, true);
    cloud::set_taint(&mut node, NOT_READY, true);
    node
}

/// The Node as it will be when it is ready.
fn ready_node(name: &str, group: &str, record: &GroupRecord) -> Value {
    let mut node = requested_node(name, group, record);
    Node::FIELD.spec().taints().remove(&mut node);
    let conditions = json!([{"type": "Ready", "status": "True"}]);
    let status = json!({"allocatable": record.allocatable, "conditions": conditions});
    Node::FIELD.status().set(&mut node, status);
    node
}
