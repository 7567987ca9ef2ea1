//! The DaemonSet controller: keeps one pod on each eligible node. It pins each pod to its node by
//! node affinity; the scheduler binds it.
//!
//! Each decision covers all nodes. `nodes` groups the set's pods by node, and `pods_per_node` plans
//! the pods that are missing or surplus. Only if it finds none does `rolling_update` plan to
//! replace old pods, so an update never starts from counts that the same command changes.
//!
//! Without `maxSurge`, a node gets a new pod only when its old pod has finished or is removed.
mod backoff;
mod labels;
mod nodes;
mod pods_per_node;
mod rolling_update;
mod status;
mod strategy;
mod template;

use crate::framework::admission::questions::pods_max;
use crate::framework::binds;
use crate::framework::controller::Controller;
use crate::framework::controller_revisions::History;
use crate::framework::namespaces;
use crate::framework::objects::{ObjectError, refused_pod_deletion};
use crate::framework::owner_references::{
    adoptable, controlled, controller_key, controller_reference, orphans, with_owner,
    without_owners,
};
use crate::framework::pods::{PodSummary, from_template, generate_name, is_minor_update};
use crate::framework::quota::allowed_count;
use crate::framework::writes::{begin_deletion, create, replace};
use crate::framework::{events, failure_backoff, retry_rejected, selectors};
use crate::limits::{ADMISSION_RETRY_MILLIS, BURST_DAEMONS, COMMAND_BYTES, QUOTA_RETRY_MILLIS};
use api::event_recorder::KubernetesEvent;
use api::selector::LabelSelector;
use api::typed::PodPhase;
use api::typed::apps_v1::{ControllerRevision, DaemonSet, DaemonSetStatus};
use api::typed::core_v1::{Node, Pod, PodTemplateSpec};
use labels::{COMPONENT, HASH, REVISION_OWNER};
use model::command::Write;
use model::decision::Decision;
use model::object::Object;
use model::object::key::Key;
use model::record::write_size;
use model::revision::Millis;
use model::watch_event::{EventType, WatchEvent};
use pods_per_node::PodChanges;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;
use store::context::Context;
use store::view::View;
use strategy::UpdateStrategy;

/// Keys are DaemonSets, and orphaned pods that one may adopt.
pub(crate) const CONTROLLER: Controller = Controller { name: "daemon_set", keys, all, decide };

/// Returns the DaemonSets that the event affects, or the orphaned pod that one may adopt. A
/// decision passes over all nodes, so the frequent events that cannot change it are left out.
fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let object = &event.object;

    // The old state counts too, because a set must learn that an object no longer belongs to it.
    let states = [Some(object), event.before.as_ref()].into_iter().flatten();
    let controllers =
        states.filter_map(|state| controller_key(state, DaemonSet::KIND, DaemonSet::RESOURCE));
    let mut keys: Vec<Key> = match &*object.key.resource {
        DaemonSet::RESOURCE => vec![object.key.clone()],
        // A minor update changes neither spec, labels, owners, node nor readiness, and does not end
        // the pod. Most statuses of a starting pod are such updates.
        Pod::RESOURCE if is_minor_update(event) => Vec::new(),
        // A pod counts for the node to which it is pinned, so binding it there changes nothing.
        Pod::RESOURCE
            if binds::keeps_controller(event, view, DaemonSet::RESOURCE)
                && !is_misplaced(object) =>
        {
            Vec::new()
        }
        Pod::RESOURCE => {
            let orphan = (event.event_type != EventType::Deleted && may_be_adopted(view, object))
                .then(|| object.key.clone());
            controllers.chain(orphan).collect()
        }
        ControllerRevision::RESOURCE => controllers.chain(adopters(view, object)).collect(),
        // Most updates of a Node change only its status, which does not decide about daemons.
        Node::RESOURCE
            if view.list(DaemonSet::RESOURCE, None).next().is_none()
                || !nodes::affects_daemons(event) =>
        {
            Vec::new()
        }
        Node::RESOURCE => view.list(DaemonSet::RESOURCE, None).map(|set| set.key.clone()).collect(),
        // Pods that a quota or admission rejected may be accepted now.
        api::quota::RESOURCE => view
            .list(DaemonSet::RESOURCE, Some(&object.key.namespace))
            .filter(lacks_pods)
            .map(|set| set.key.clone())
            .collect(),
        _ => {
            let mut keys = retry_rejected::keys(event, view, DaemonSet::RESOURCE);
            keys.retain(|key| view.get_key(key).is_some_and(|set| lacks_pods(&set)));
            keys
        }
    };

    keys.sort();
    keys.dedup();
    keys
}

/// Returns the DaemonSets that may adopt an orphaned revision.
fn adopters<'a>(view: &'a View, revision: &'a Object) -> impl Iterator<Item = Key> + 'a {
    let sets = view.list(DaemonSet::RESOURCE, Some(&revision.key.namespace));
    sets.filter(|set| adoptable(revision) && selectors::selects(set, revision))
        .map(|set| set.key.clone())
}

/// Whether the pod is an orphan with labels, in a namespace that has a DaemonSet.
fn may_be_adopted(view: &View, pod: &Object) -> bool {
    let any = || view.list(DaemonSet::RESOURCE, Some(&pod.key.namespace)).next().is_some();
    adoptable(pod) && !pod.facet.labels.is_empty() && any()
}

/// Whether a daemon pod is bound to another node than the one that it was created for.
fn is_misplaced(pod: &Object) -> bool {
    pod.facet.controller().is_some_and(|owner| &*owner.kind == DaemonSet::KIND)
        && template::pinned_node(pod).as_deref() != pod.facet.field("spec.nodeName")
}

/// Whether nodes lack a pod of the set.
fn lacks_pods(set: &&Arc<Object>) -> bool {
    let status = DaemonSet::FIELD.status().decode(set);
    let status = DaemonSetStatus::new(&status);
    status.current_number_scheduled() < status.desired_number_scheduled()
}

fn all(view: &View) -> Vec<Key> {
    let orphans = view.list(Pod::RESOURCE, None).filter(|pod| may_be_adopted(view, pod));
    view.list(DaemonSet::RESOURCE, None).chain(orphans).map(|object| object.key.clone()).collect()
}

fn decide(context: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let Context { view, now, .. } = context;
    let Some(object) = view.get_key(key) else { return Ok(Decision::idle()) };
    if object.facet.deleting.is_some() || namespaces::is_terminating(view, &key.namespace) {
        // The garbage collector or the namespace controller handles its dependents.
        return Ok(Decision::idle());
    }
    if &*key.resource == Pod::RESOURCE {
        return adopt_one(view, object);
    }

    let value = object.value();
    // If the selector did not match the template, the controller would create pods without end.
    let template_labels = DaemonSet::new(&value).spec().template().metadata().labels().json();
    let selector = labels::selector(DaemonSet::new(&value));
    let Some(selector) = selector.filter(|selector| selector.matches_map(template_labels)) else {
        return Ok(Decision::idle());
    };
    DaemonSetSync {
        context,
        view,
        object,
        value,
        selector,
        now,
        writes: Vec::new(),
        written: BTreeSet::new(),
        bytes: 0,
        notes: Vec::new(),
        retry_at: None,
    }
    .decide()
}

/// Gives an orphaned pod to the oldest DaemonSet that selects it.
fn adopt_one(view: &View, pod: &Arc<Object>) -> Result<Decision, ObjectError> {
    if !adoptable(pod) {
        return Ok(Decision::idle());
    }
    let sets = view
        .list(DaemonSet::RESOURCE, Some(&pod.key.namespace))
        .filter(|set| set.facet.deleting.is_none());
    let oldest = sets
        .filter(|set| selectors::selects(set, pod))
        .min_by_key(|set| (set.created, set.key.clone()));
    let Some(set) = oldest else { return Ok(Decision::idle()) };
    let write = replace(pod, &with_owner(pod, owner(set)))?;
    Ok(Decision::one(write.into_iter().collect(), format!("adopted by {}", set.key.name)))
}

/// Returns the owner reference for the set's pods.
fn owner(set: &Object) -> Value {
    controller_reference(DaemonSet::API_VERSION, DaemonSet::KIND, set)
}

/// One decision about one DaemonSet.
struct DaemonSetSync<'a> {
    context: Context<'a>,
    view: &'a View,
    object: &'a Arc<Object>,
    value: Value,
    selector: LabelSelector,
    now: Millis,
    writes: Vec<Write>,
    /// The keys of `writes`. A command may write each key only once.
    written: BTreeSet<Key>,
    /// About how many bytes `writes` take.
    bytes: usize,
    notes: Vec<String>,
    /// When to retry a rejected pod.
    retry_at: Option<Millis>,
}

impl DaemonSetSync<'_> {
    fn set(&self) -> DaemonSet<'_> {
        DaemonSet::new(&self.value)
    }

    /// Adds a write and returns true, unless its key is already written. The next decision repeats
    /// a skipped write.
    fn put(&mut self, write: Option<Write>) -> bool {
        let Some(write) = write.filter(|write| !self.written.contains(&write.key)) else {
            return false;
        };
        self.bytes += write_size(&write);
        self.written.insert(write.key.clone());
        self.writes.push(write);
        true
    }

    /// Whether the command has reached its size limit. The next decision does the rest.
    fn is_full(&self) -> bool {
        self.bytes >= COMMAND_BYTES || self.writes.len() >= 2 * BURST_DAEMONS
    }

    /// Returns one command with the changes of the set's pods, its revisions and its status.
    fn decide(mut self) -> Result<Decision, ObjectError> {
        // First settle which pods belong to the set and which have its current template, because
        // the plan depends on both.
        let pods = self.claim_pods()?;
        let mut history = History::read(self.view, self.object, &self.selector, &REVISION_OWNER);
        history.choose(self.view, self.object, &mut self.value);
        self.relabel_pods(&pods, &history)?;
        if self.is_full() {
            return Ok(Decision::one(self.writes, "adopt, release or relabel a batch of pods"));
        }

        // Give each node the right number of pods.
        let strategy = UpdateStrategy::read(self.set(), history.update_hash(), self.view, self.now);
        let template = template::build(self.set(), &strategy.hash);
        let template = PodTemplateSpec::new(&template);
        let nodes = nodes::group_pods(self.view, template.spec(), &pods);
        let mut plan = pods_per_node::plan(&nodes, &strategy);
        let wake = plan.wake;

        // An update waits for a decision with nothing else to do. `pods` does not show this
        // command's writes, so a pod that was just relabeled would still look old.
        let is_settled = plan.is_empty() && self.written.is_empty();
        if is_settled && strategy.rolls() {
            plan = rolling_update::plan(&nodes, &strategy);
        }
        self.delete(&plan)?;
        self.create_pods(&plan, template);

        // Write the history, which keeps the revisions that pods use, and the status.
        let live = pods
            .iter()
            .filter_map(|pod| history.named(labels::hash(&pod.object)))
            .map(str::to_owned)
            .collect();
        let writes = history.writes(&live, self.set().spec().revision_history_limit(), self.now)?;
        for write in writes {
            self.put(Some(write));
        }
        let mut value = self.value.clone();
        status::put(&mut value, &nodes, &strategy);
        self.put(replace(self.object, &value)?);
        assert_eq!(self.writes.len(), self.written.len(), "a command writes each key once");

        // No event shows that `minReadySeconds` or a backoff has passed, so these need a timer.
        let available = pods
            .iter()
            .filter_map(|pod| pod.available_at(self.view, strategy.min_ready_seconds))
            .filter(|at| *at > self.now);
        let wake_at = available.chain(self.retry_at).chain(wake).min();
        Ok(Decision { wake_at, ..Decision::one(self.writes, self.notes.join(", ")) })
    }

    /// Returns the set's pods and releases those that no longer match. A new set also adopts
    /// matching orphans.
    fn claim_pods(&mut self) -> Result<Vec<PodSummary>, ObjectError> {
        let mut pods = Vec::new();
        let uid = self.object.uid.to_string();
        for pod in controlled(self.view, Pod::RESOURCE, self.object) {
            if self.selector.matches(&pod.facet) {
                pods.push(PodSummary::read(pod));
            } else if pod.facet.deleting.is_none() && !self.is_full() {
                self.put(replace(pod, &without_owners(pod, |owner| owner == uid))?);
            }
        }
        if self.set().status().observed_generation().is_none() {
            for pod in orphans(self.view, Pod::RESOURCE, &self.object.key.namespace, &self.selector)
            {
                if self.is_full() {
                    break;
                }
                self.put(replace(pod, &with_owner(pod, owner(self.object)))?);
                pods.push(PodSummary::read(pod));
            }
        }
        Ok(pods)
    }

    /// Relabels pods that have the current template under the hash of a duplicate revision.
    fn relabel_pods(&mut self, pods: &[PodSummary], history: &History) -> Result<(), ObjectError> {
        let aliases = history.aliases();
        for pod in pods.iter().filter(|pod| pod.object.facet.deleting.is_none()) {
            if !self.is_full() && aliases.contains(labels::hash(&pod.object)) {
                let mut value = pod.object.value();
                Pod::FIELD.metadata().labels().insert(&mut value, HASH, history.update_hash());
                self.put(replace(&pod.object, &value)?);
            }
        }
        Ok(())
    }

    /// Deletes as many of the planned pods as one command allows, and records Events about them.
    fn delete(&mut self, plan: &PodChanges) -> Result<(), ObjectError> {
        if refused_pod_deletion(self.context).is_some() {
            return Ok(());
        }
        let mut names = Vec::new();
        for pod in plan.delete.iter().take(BURST_DAEMONS) {
            if self.bytes >= COMMAND_BYTES {
                break;
            }
            if !self.put(begin_deletion(&pod.object, "", self.now)?) {
                continue;
            }
            names.push(pod.object.key.name.to_string());
            let name = format!("{}/{}", pod.object.key.namespace, pod.object.key.name);
            let node = &pod.node;
            match pod.phase {
                PodPhase::Failed => {
                    model::mark!("failed-daemon-pod-replaced");
                    let message = format!(
                        "Found failed daemon pod {name} on node {node}, will try to kill it"
                    );
                    self.record_event(true, "FailedDaemonPod", &message);
                }
                PodPhase::Succeeded => {
                    let message = format!(
                        "Found succeeded daemon pod {name} on node {node}, will try to delete it"
                    );
                    self.record_event(false, "SucceededDaemonPod", &message);
                }
                _ => {}
            }
        }
        self.record_pod_events("SuccessfulDelete", "Deleted pod", &names);
        if !names.is_empty() {
            self.notes.push(format!("delete {}", names.len()));
        }
        Ok(())
    }

    /// Creates as many of the planned pods as the quotas and the size of a command allow.
    ///
    /// Each pod is built separately, because it is pinned to its own node. The first rejection ends
    /// the batch, since the other pods come from the same template. It becomes an Event and a later
    /// retry instead of an error, so that the deletions and the status are still written.
    fn create_pods(&mut self, plan: &PodChanges, template: PodTemplateSpec<'_>) {
        let context = self.context;
        let namespace = &*self.object.key.namespace;
        let prefix = format!("{}-", self.object.key.name);
        let mut names: Vec<String> = Vec::new();
        let mut number = 0;
        // The message, and the milliseconds until the retry.
        let mut rejection = None;
        let mut count = plan.create.len().min(pods_max(context, BURST_DAEMONS));

        for (node, failures) in &plan.create {
            if names.len() >= count || self.bytes >= COMMAND_BYTES {
                break;
            }

            // The pod carries the count of failures on its node, because the controller keeps no
            // state of its own.
            let mut template = template::pin_to_node(template, node);
            failure_backoff::record(&mut template, *failures);
            let name = self.unused_name(&prefix, &names, &mut number);
            // The prefix is both the pod's `generateName` and its name in error messages.
            let pod = match from_template(
                context,
                PodTemplateSpec::new(&template),
                namespace,
                &name,
                &prefix,
                &prefix,
                owner(self.object),
            ) {
                Ok(pod) => pod,
                Err(error) => {
                    rejection = Some((error, ADMISSION_RETRY_MILLIS));
                    break;
                }
            };

            // All pods use the same resources, so one quota check is enough. It needs an admitted
            // pod, because a LimitRange can add requests.
            if names.is_empty() {
                let error;
                (count, error) = allowed_count(context, Pod::RESOURCE, &pod, count);
                if let Some(error) = error {
                    let message = format!("pods {prefix:?} is forbidden: {error}");
                    rejection = Some((message, QUOTA_RETRY_MILLIS));
                }
                if count == 0 {
                    break;
                }
            }

            match create(Pod::RESOURCE, &pod) {
                Ok(write) => self.put(Some(write)),
                Err(error) => {
                    rejection = Some((error.to_string(), ADMISSION_RETRY_MILLIS));
                    break;
                }
            };
            names.push(Pod::new(&pod).metadata().name().to_owned());
        }

        self.record_pod_events("SuccessfulCreate", "Created pod", &names);
        if let Some((message, millis)) = rejection {
            model::mark!("daemon-pod-creation-refused");
            self.retry_later(&message, millis);
        }
        if !names.is_empty() {
            self.notes.push(format!("create {} of {}", names.len(), plan.create.len()));
        }
    }

    /// Generates a pod name that is neither in the view nor among `taken`, the names of this
    /// command. `number` counts the attempts.
    fn unused_name(&self, prefix: &str, taken: &[String], number: &mut u64) -> String {
        let namespace = &*self.object.key.namespace;
        let uid = self.object.uid;
        loop {
            let name = generate_name(self.context, Pod::RESOURCE, namespace, prefix, uid, number);
            if !taken.contains(&name) {
                return name;
            }
        }
    }

    /// Records a `FailedCreate` Event once, and schedules a retry after `millis`.
    fn retry_later(&mut self, error: &str, millis: u64) {
        self.retry_at = Some(Millis(self.now.0.saturating_add(millis)));
        let message = format!("Error creating: {error}");
        let report = KubernetesEvent {
            component: COMPONENT,
            warning: true,
            reason: "FailedCreate",
            message: &message,
        };
        self.put(events::write_once(self.view, &self.value, report, self.now));
    }

    fn record_pod_events(&mut self, reason: &str, action: &str, names: &[String]) {
        for message in events::pod_messages(action, names) {
            self.record_event(false, reason, &message);
        }
    }

    fn record_event(&mut self, warning: bool, reason: &str, message: &str) {
        let report = KubernetesEvent { component: COMPONENT, warning, reason, message };
        let write = events::write(self.view, &self.value, report, self.now);
        self.put(write);
    }
}
