//! Follows the drain of a node that Rutter removes: marks the Node as drained when its pods are
//! gone, or ends the drain when something must stay (upstream: cluster-autoscaler's scale-down).
//! The leader starts a drain, evicts the pods through the API, and deletes the machine.
//!
//! The state of a drain is in its Node: a taint says when it began, and an annotation that it is
//! complete. From then on the machine may be deleted at any time, so the Node keeps its taint for
//! as long as it is in its group.
use crate::framework::controller::Controller;
use crate::framework::events;
use crate::framework::objects::ObjectError;
use crate::framework::writes::replace;
use crate::limits::{DRAIN_MILLIS_MAX, DRAIN_MILLIS_MIN, LOST_POD_MILLIS};
use api::cloud::{self, DRAINED_ANNOTATION, DRAINING_TAINT, GROUP_LABEL};
use api::event_recorder::KubernetesEvent;
use api::kinds::conditions::is_true;
use api::selector::LabelSelector;
use api::typed::apps_v1::DaemonSet;
use api::typed::core_v1::{Node, PersistentVolume, PersistentVolumeClaim, Pod};
use api::typed::policy_v1::PodDisruptionBudget;
use api::typed::{PodPhase, TaintEffect};
use api::volume_binding::objects::{SELECTED_NODE, Volume};
use model::decision::Decision;
use model::injected_bugs::{Bug, injected};
use model::object::Object;
use model::object::key::Key;
use model::revision::Millis;
use model::watch_event::WatchEvent;
use serde_json::{Value, json};
use std::sync::Arc;
use store::context::Context;
use store::view::View;

/// The reporting component of the Events about adding and removing nodes.
pub const COMPONENT: &str = "node-autoscaler";
/// The annotation of a pod that forbids (`false`) or allows (`true`) its eviction by a drain, as in
/// cluster-autoscaler.
pub(crate) const SAFE_TO_EVICT: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict";
/// The annotation of a Node that, with the value `true`, forbids its removal.
const SCALE_DOWN_DISABLED: &str = "cluster-autoscaler.kubernetes.io/scale-down-disabled";

/// A key is a Node with the taint [`DRAINING_TAINT`].
pub(crate) const CONTROLLER: Controller = Controller { name: "cloud_drain", keys, all, decide };

/// Why a node is not removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    Disabled,
    LocalVolume(Key),
    LocalData(Key),
    NoController(Key),
    NotSafeToEvict(Key),
    Budget(Key),
    NoOtherNode(Key),
    Timeout,
}

impl Obstacle {
    /// Returns the objects that get an Event, each with the end of a sentence that says why the
    /// node stays. The Events of a Node are in the namespace `default`, whose users must not learn
    /// the names in other namespaces. So such an object gets an Event of its own.
    #[must_use]
    pub fn reports(&self, view: &View, node: &Value) -> Vec<(Value, String)> {
        let Some(key) = self.key() else { return vec![(node.clone(), self.describe(""))] };
        let named = self.describe(&key.to_string());
        if matches!(&*key.namespace, "" | "default") {
            return vec![(node.clone(), named)];
        }

        let unnamed = self.describe("an object in another namespace");
        let mut reports = vec![(node.clone(), unnamed)];
        reports.extend(view.get_key(key).map(|object| (object.value(), named)));
        reports
    }

    fn key(&self) -> Option<&Key> {
        match self {
            Self::Disabled | Self::Timeout => None,
            Self::LocalVolume(key)
            | Self::LocalData(key)
            | Self::NoController(key)
            | Self::NotSafeToEvict(key)
            | Self::Budget(key)
            | Self::NoOtherNode(key) => Some(key),
        }
    }

    /// `object` is what the text calls the object of `key`.
    fn describe(&self, object: &str) -> String {
        match self {
            Self::Disabled => format!("it has the annotation {SCALE_DOWN_DISABLED}"),
            Self::LocalVolume(_) => format!("the volume of {object} is local to it"),
            Self::LocalData(_) => format!(
                "{object} has an emptyDir or hostPath volume; annotate it with {SAFE_TO_EVICT}=true"
            ),
            Self::NoController(_) => format!("{object} has no controller that would replace it"),
            Self::NotSafeToEvict(_) => format!("{object} has the annotation {SAFE_TO_EVICT}=false"),
            Self::Budget(_) => format!("{object} allows no disruption"),
            Self::NoOtherNode(_) => format!("{object} fits on no other node"),
            Self::Timeout => "its pods have not gone within ten minutes".into(),
        }
    }
}

/// The pods that must leave before the node is removed: all that have not finished, except those of
/// DaemonSets. Those are never evicted, whatever their annotation `enable-ds-eviction` says.
pub fn occupants<'a>(view: &'a View, node: &'a str) -> impl Iterator<Item = &'a Arc<Object>> {
    view.list_by_field(Pod::RESOURCE, "spec.nodeName", node).filter(|pod| {
        let phase = PodPhase::parse(pod.facet.field("status.phase").unwrap_or_default());
        !phase.is_terminal()
            && pod.facet.controller().is_none_or(|owner| &*owner.kind != DaemonSet::KIND)
    })
}

/// Checks that removing the node loses no data and no pod, in O(volumes + pods of the node).
///
/// # Errors
/// The first reason to keep the node.
pub fn check_removal(view: &View, node: &Value) -> Result<(), Obstacle> {
    let metadata = Node::new(node).metadata();
    if metadata.annotations().get(SCALE_DOWN_DISABLED) == Some("true") {
        return Err(Obstacle::Disabled);
    }
    if let Some(volume) = local_volume(view, metadata.name()) {
        return Err(Obstacle::LocalVolume(volume));
    }
    occupants(view, metadata.name())
        .filter(|pod| pod.facet.deleting.is_none())
        .try_for_each(|pod| check_pod(pod))
}

/// Checks that the budgets allow a first eviction of each pod, so that a drain is worth starting.
///
/// # Errors
/// The first budget that does not.
pub fn check_budgets(view: &View, node: &str) -> Result<(), Obstacle> {
    for pod in occupants(view, node).filter(|pod| pod.facet.deleting.is_none()) {
        for object in view.list(PodDisruptionBudget::RESOURCE, Some(&pod.key.namespace)) {
            let value = object.value();
            let budget = PodDisruptionBudget::new(&value);
            let selector = budget.spec().selector().json();
            let selects = !selector.is_null()
                && LabelSelector::of(selector).is_ok_and(|selector| selector.matches(&pod.facet));
            if selects && budget.status().disruptions_allowed().unwrap_or(0) <= 0 {
                return Err(Obstacle::Budget(object.key.clone()));
            }
        }
    }
    Ok(())
}

/// Returns a PersistentVolume whose node affinity names the node, or that may be on its disks, or a
/// claim whose volume is being made for it.
#[must_use]
pub fn local_volume(view: &View, node: &str) -> Option<Key> {
    if injected(Bug::LocalVolumesIgnored) {
        return None;
    }
    let object = view.get(Node::RESOURCE, "", node);
    let hostname = object.and_then(|node| node.facet.label("kubernetes.io/hostname"));
    let quoted = [node, hostname.unwrap_or(node)].map(|name| format!("\"{name}\""));
    let is_local = |volume: &&Arc<Object>| is_tied_to(volume, object, &quoted);
    let is_awaited = |claim: &&Arc<Object>| awaits_volume_on(claim, node, &quoted[0]);
    let volume = view.list(PersistentVolume::RESOURCE, None).find(is_local);
    let found =
        volume.or_else(|| view.list(PersistentVolumeClaim::RESOURCE, None).find(is_awaited));
    model::mark!("node-kept-by-local-volume", if found.is_some());
    found.map(|object| object.key.clone())
}

/// Whether the volume's node affinity has one of the node's names, which are given as JSON strings,
/// or whether the volume is a directory and its affinity selects the node.
fn is_tied_to(volume: &Arc<Object>, node: Option<&Arc<Object>>, quoted_names: &[String]) -> bool {
    let spec = PersistentVolume::FIELD.spec();
    if quoted_names.iter().any(|name| volume.mentions(&spec.node_affinity(), name)) {
        return true;
    }
    let is_on_a_disk =
        volume.mentions(&spec.local(), "path") || volume.mentions(&spec.host_path(), "path");
    is_on_a_disk
        && volume.mentions(&spec.node_affinity(), "required")
        && node.is_some_and(|node| Volume::new(Arc::clone(volume)).is_reachable_from(node))
}

/// Whether `node` was selected for a claim that has no volume yet. The search for the quoted name
/// saves decoding the claims of other nodes.
fn awaits_volume_on(claim: &Object, node: &str, quoted_node: &str) -> bool {
    let fields = PersistentVolumeClaim::FIELD;
    claim.mentions(&fields.metadata().annotations(), quoted_node)
        && fields.metadata().annotations().decode(claim)[SELECTED_NODE] == node
        && fields.spec().volume_name().decode(claim).as_str().is_none_or(str::is_empty)
}

/// Adds the taint that starts a drain.
pub fn begin(node: &mut Value, now: Millis) {
    cloud::set_taint(node, DRAINING_TAINT, false);
    let effect = TaintEffect::NoSchedule.as_str();
    let taint = json!({"key": DRAINING_TAINT, "effect": effect, "timeAdded": now.rfc3339()});
    Node::FIELD.spec().taints().push(node, taint);
}

/// Returns when Rutter began to drain the node. The same taint of another program has no time.
#[must_use]
pub fn began(node: &Value) -> Option<Millis> {
    let mut taints = Node::new(node).spec().taints().iter();
    taints.find(|taint| taint.key() == DRAINING_TAINT)?.time_added().millis()
}

/// Whether the drain was complete at some time. From then on, a call to delete the machine may be
/// on its way.
#[must_use]
pub fn was_completed(node: &Value) -> bool {
    Node::new(node).metadata().annotations().get(DRAINED_ANNOTATION).is_some()
}

/// Checks that evicting the pod loses neither the pod nor its data. Its annotation overrides both
/// checks.
fn check_pod(object: &Object) -> Result<(), Obstacle> {
    let value = object.value();
    let pod = Pod::new(&value);
    let key = object.key.clone();
    let has_data = pod.spec().volumes().iter().any(|volume| {
        volume.host_path().present().is_some()
            || volume.empty_dir().present().is_some_and(|source| source.medium() != "Memory")
    });
    match pod.metadata().annotations().get(SAFE_TO_EVICT) {
        Some("true") => Ok(()),
        Some("false") => Err(Obstacle::NotSafeToEvict(key)),
        _ if object.facet.controller().is_none() => Err(Obstacle::NoController(key)),
        _ if has_data => Err(Obstacle::LocalData(key)),
        _ => Ok(()),
    }
}

/// Whether the Node may be in a drain, or has completed one and then lost its taint.
fn is_draining(node: &Object) -> bool {
    node.mentions(&Node::FIELD.spec().taints(), DRAINING_TAINT)
        || (node.facet.label(GROUP_LABEL).is_some()
            && node.mentions(&Node::FIELD.metadata().annotations(), DRAINED_ANNOTATION))
}

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let object = &event.object;
    let name = match &*object.key.resource {
        Node::RESOURCE => &*object.key.name,
        Pod::RESOURCE => object.facet.field("spec.nodeName").unwrap_or_default(),
        _ => return Vec::new(),
    };
    let node = view.get(Node::RESOURCE, "", name).filter(|node| is_draining(node));
    node.map(|node| node.key.clone()).into_iter().collect()
}

fn all(view: &View) -> Vec<Key> {
    let nodes = view.list(Node::RESOURCE, None).filter(|node| is_draining(node));
    nodes.map(|node| node.key.clone()).collect()
}

/// Completes the drain of a Node, gives it up, or waits. Before that, it handles the changes that a
/// user may have made to the Node during the drain.
fn decide(Context { view, now, .. }: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let Some(object) = view.get_key(key).filter(|node| is_draining(node)) else {
        return Ok(Decision::idle());
    };
    let mut node = object.value();
    // `began` is the time of Rutter's taint, and `was_completed` reads the annotation. Below,
    // `set_taint` with `false` removes the taint.
    let since = match (began(&node), object.facet.label(GROUP_LABEL), was_completed(&node)) {
        // The drain is in progress.
        (Some(since), Some(_), false) => view.timer_start(since),
        // Rutter removes only the nodes of its groups, so this node gets pods again.
        (Some(_), None, _) => {
            cloud::set_taint(&mut node, DRAINING_TAINT, false);
            Node::FIELD.metadata().annotations().remove_key(&mut node, DRAINED_ANNOTATION);
            let writes = replace(object, &node)?.into_iter().collect();
            return Ok(Decision::one(writes, "the node was taken out of its group"));
        }
        // The taint was removed after the drain. A call to delete the machine may be on its way, so
        // the taint returns to keep new pods off the node.
        (None, Some(_), true) => {
            begin(&mut node, now);
            let writes = replace(object, &node)?.into_iter().collect();
            return Ok(Decision::one(writes, "the machine is being deleted"));
        }
        // The drain is complete, or the taint belongs to another program.
        _ => return Ok(Decision::idle()),
    };

    // Each decision checks the obstacles again, because a pod or a volume may have arrived since
    // the drain began.
    let deadline = Millis(since.0.saturating_add(DRAIN_MILLIS_MAX));
    let in_time = if now < deadline { Ok(()) } else { Err(Obstacle::Timeout) };
    let (reason, reports) = match check_removal(view, &node).and(in_time) {
        Err(obstacle) => {
            model::mark!("node-drain-abandoned");
            cloud::set_taint(&mut node, DRAINING_TAINT, false);
            let mut reports = obstacle.reports(view, &node);
            for (_, cause) in &mut reports {
                *cause = format!("The node stays, because {cause}");
            }
            ("ScaleDownFailed", reports)
        }
        Ok(()) => {
            // Even an empty node waits for `DRAIN_MILLIS_MIN`, because the scheduler may have
            // chosen it for a pod before it saw the taint. A node that is not ready cannot confirm
            // that a deleted pod has stopped, so such a pod counts only until `LOST_POD_MILLIS`
            // after its grace period: deleting the machine stops it. While any other pod must still
            // leave, `drained_at` is `None`. That pod's deletion queues the node, so the timer is
            // needed only for the deadline.
            let done = drained_at(view, &node, since).unwrap_or(deadline);
            if now < done {
                return Ok(Decision { wake_at: Some(done.min(deadline)), ..Decision::default() });
            }
            model::mark!("node-drain-completed");
            Node::FIELD.metadata().annotations().insert(&mut node, DRAINED_ANNOTATION, "true");
            let message = "The node is drained, and its machine is deleted".to_owned();
            ("ScaleDown", vec![(node.clone(), message)])
        }
    };

    let warning = reason == "ScaleDownFailed";
    let mut writes = Vec::from_iter(replace(object, &node)?);
    for (about, message) in &reports {
        let event = KubernetesEvent { component: COMPONENT, warning, reason, message };
        writes.extend(events::write(view, about, event, now));
    }
    Ok(Decision::one(writes, reports[0].1.clone()))
}

/// Returns when the drain is complete if nothing changes, or `None` while it waits for a pod. A
/// node that is not ready cannot confirm that a deleted pod has stopped; deleting its machine stops
/// it.
fn drained_at(view: &View, node: &Value, since: Millis) -> Option<Millis> {
    let mut done = since.0.saturating_add(DRAIN_MILLIS_MIN);
    let pods = occupants(view, Node::new(node).metadata().name());
    for pod in pods {
        if injected(Bug::DrainSkipped) {
            continue;
        }
        let deleted = pod.facet.deleting?;
        if is_true(node, "Ready") {
            return None;
        }
        model::mark!("drain-waits-for-pod-of-lost-node");
        done = done.max(deleted.saturating_add(LOST_POD_MILLIS));
    }
    Some(Millis(done))
}
