//! The ReplicaSet and ReplicationController controllers: create, adopt, release and delete pods to
//! match `spec.replicas`.
//!
//! A decision counts the set's active pods in the view, and creates or deletes the difference. The
//! view always includes the previous decision's writes, so no pod is created twice. Finished and
//! terminating pods are not active, and are replaced while they still exist.
//!
//! The status is written in the same command, and never counts a pod that the command deletes. A
//! Deployment relies on that to keep `maxUnavailable`.
use crate::framework::admission::questions::{pods_max, reviews_pods};
use crate::framework::controller::Controller;
use crate::framework::namespaces;
use crate::framework::objects::without_zeros;
use crate::framework::objects::{ObjectError, refused_pod_deletion};
use crate::framework::owner_references::{
    adoptable, controlled, controller_key, controller_reference, orphans, with_owner,
    without_owners,
};
use crate::framework::pods::{
    PodSummary, Prototype, from_template, generate_name, is_minor_update,
};
use crate::framework::quota::allowed_count;
use crate::framework::writes::{Writes, begin_deletion, replace};
use crate::framework::{binds, events, failure_backoff, retry_rejected, selectors};
use crate::limits::BURST_PODS;
use api::event_recorder::KubernetesEvent;
use api::kinds::apps::replica_set::{REPLICA_FAILURE, has_failure};
use api::kinds::conditions::{StatusCondition, put};
use api::selector::LabelSelector;
use api::typed::PodPhase;
use api::typed::apps_v1::ReplicaSet;
use api::typed::core_v1::{Pod, PodTemplateSpec, ReplicationController};
use model::decision::Decision;
use model::injected_bugs::{Bug, injected};
use model::object::key::Key;
use model::object::{Object, Uid};
use model::revision::Millis;
use model::watch_event::{EventType, WatchEvent};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::context::Context;
use store::view::View;

/// The differences between the two kinds.
struct SetKind {
    resource: &'static str,
    kind: &'static str,
    api_version: &'static str,
    /// The source component of Events.
    component: &'static str,
    selector: fn(&Object) -> Option<LabelSelector>,
}

static REPLICA_SETS: SetKind = SetKind {
    resource: ReplicaSet::RESOURCE,
    kind: ReplicaSet::KIND,
    api_version: ReplicaSet::API_VERSION,
    component: "replicaset-controller",
    selector: selectors::of_workload,
};

static REPLICATION_CONTROLLERS: SetKind = SetKind {
    resource: ReplicationController::RESOURCE,
    kind: ReplicationController::KIND,
    api_version: ReplicationController::API_VERSION,
    component: "replication-controller",
    selector: selectors::of_label_map,
};

/// Keys are ReplicaSets, and orphaned pods that one may adopt.
pub(crate) const CONTROLLER: Controller = Controller {
    name: "replica_set",
    keys: |event, view| REPLICA_SETS.keys(event, view),
    all: |view| REPLICA_SETS.all(view),
    decide: |context, key| REPLICA_SETS.decide(context, key),
};

/// Keys are ReplicationControllers, and orphaned pods that one may adopt.
pub(crate) const REPLICATION_CONTROLLER: Controller = Controller {
    name: "replication_controller",
    keys: |event, view| REPLICATION_CONTROLLERS.keys(event, view),
    all: |view| REPLICATION_CONTROLLERS.all(view),
    decide: |context, key| REPLICATION_CONTROLLERS.decide(context, key),
};

impl SetKind {
    fn keys(&self, event: &WatchEvent, view: &View) -> Vec<Key> {
        let object = &event.object;
        match &*object.key.resource {
            own if own == self.resource => vec![object.key.clone()],
            Pod::RESOURCE if is_minor_update(event) => Vec::new(),
            Pod::RESOURCE if binds::keeps_controller(event, view, self.resource) => Vec::new(),
            Pod::RESOURCE => {
                let states = [Some(object), event.before.as_ref()];
                let sets = states
                    .into_iter()
                    .flatten()
                    .filter_map(|pod| controller_key(pod, self.kind, self.resource));
                let mut keys: Vec<Key> = sets.collect();
                keys.dedup();
                if event.event_type != EventType::Deleted && self.may_be_adopted(view, object) {
                    keys.push(object.key.clone());
                }
                keys
            }
            // Pods that a quota or admission rejected may be accepted now.
            api::quota::RESOURCE => {
                let sets = view.list(self.resource, Some(&object.key.namespace));
                sets.filter(|set| has_failure(set)).map(|set| set.key.clone()).collect()
            }
            _ => {
                let mut keys = retry_rejected::keys(event, view, self.resource);
                keys.retain(|key| view.get_key(key).is_some_and(|set| has_failure(set)));
                keys
            }
        }
    }

    /// Whether the pod is an orphan with labels, in a namespace that has a set.
    fn may_be_adopted(&self, view: &View, pod: &Object) -> bool {
        let any = || view.list(self.resource, Some(&pod.key.namespace)).next().is_some();
        adoptable(pod) && !pod.facet.labels.is_empty() && any()
    }

    fn all(&self, view: &View) -> Vec<Key> {
        let orphans = view.list(Pod::RESOURCE, None).filter(|pod| self.may_be_adopted(view, pod));
        view.list(self.resource, None).chain(orphans).map(|object| object.key.clone()).collect()
    }

    fn decide(&'static self, context: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
        let Context { view, now, .. } = context;
        let Some(object) = view.get_key(key) else { return Ok(Decision::idle()) };
        if &*key.resource == Pod::RESOURCE {
            return self.adopt_one(view, object);
        }
        let value = object.value();
        let Some(selector) = (self.selector)(object) else { return Ok(Decision::idle()) };
        ReplicaSetSync {
            sets: self,
            context,
            view,
            object,
            value,
            selector,
            now,
            writes: Writes::default(),
            rejection: None,
            refused_deletion: None,
        }
        .decide()
    }

    /// Gives an orphaned pod to the oldest set that selects it.
    fn adopt_one(&self, view: &View, pod: &Arc<Object>) -> Result<Decision, ObjectError> {
        if !adoptable(pod) || PodSummary::read(pod).finished() {
            return Ok(Decision::idle());
        }
        let sets = view
            .list(self.resource, Some(&pod.key.namespace))
            .filter(|set| set.facet.deleting.is_none());
        let Some(set) = sets
            .filter(|set| self.selects(set, pod))
            .min_by_key(|set| (set.created, set.key.clone()))
        else {
            return Ok(Decision::idle());
        };
        model::mark!("replica-set-adopted-pod");
        let write = replace(pod, &with_owner(pod, self.owner(set)))?;
        Ok(Decision::one(write.into_iter().collect(), format!("adopted by {}", set.key.name)))
    }

    /// Whether the set's selector matches the pod.
    fn selects(&self, set: &Object, pod: &Object) -> bool {
        (self.selector)(set).is_some_and(|selector| selector.matches(&pod.facet))
    }

    /// Returns the owner reference for the set's pods.
    fn owner(&self, set: &Object) -> Value {
        controller_reference(self.api_version, self.kind, set)
    }
}

/// One decision about one set.
struct ReplicaSetSync<'a> {
    sets: &'static SetKind,
    context: Context<'a>,
    view: &'a View,
    object: &'a Arc<Object>,
    value: Value,
    selector: LabelSelector,
    now: Millis,
    writes: Writes,
    /// The message with which admission or a quota rejected a pod.
    rejection: Option<String>,
    /// Why admission keeps a surplus pod.
    refused_deletion: Option<String>,
}

impl ReplicaSetSync<'_> {
    /// Returns the set as a ReplicaSet. A ReplicationController has the same fields, apart from its
    /// selector.
    fn set(&self) -> ReplicaSet<'_> {
        ReplicaSet::new(&self.value)
    }

    /// Settles which pods belong to the set, creates or deletes pods to reach `spec.replicas`, and
    /// writes the status.
    fn decide(mut self) -> Result<Decision, ObjectError> {
        // Release the pods whose labels no longer match. If that fills the command, the list of
        // pods may be incomplete, so scaling is left to the next decision.
        let mut pods = Vec::new();
        for pod in controlled(self.view, Pod::RESOURCE, self.object) {
            if self.selector.matches(&pod.facet) {
                pods.push(PodSummary::read(pod));
            } else if pod.facet.deleting.is_none() {
                model::mark!("replica-set-released-pod");
                let uid = self.object.uid.to_string();
                self.writes.put(replace(pod, &without_owners(pod, |owner| owner == uid))?);
            }
            if self.writes.is_full() {
                return Ok(Decision::one(self.writes.list, "release a batch of pods"));
            }
        }

        // A new set adopts before it counts, so that it creates no pods in place of orphans. It is
        // new as long as its status has no `observedGeneration`.
        let deleting = self.object.facet.deleting.is_some();
        if !deleting && self.set().status().observed_generation().is_none() {
            self.adopt()?;
            if !self.writes.list.is_empty() {
                // Write no status yet: `observedGeneration` would end the initial adoption. Scaling
                // waits too, because a command cannot both adopt and delete a pod.
                return Ok(Decision::one(self.writes.list, "adopt a batch of pods"));
            }
        }

        // Replacements wait for the longest backoff among the failed pods. Otherwise pods that fail
        // at once would be created without pause. Each pod records how many failures came `before`
        // it.
        let failed = pods.iter().filter(|pod| pod.phase == PodPhase::Failed);
        let last = failed
            .map(|pod| {
                let before = failure_backoff::earlier_failures(pod, self.now);
                (failure_backoff::due(self.view, pod, before), before)
            })
            .max();
        // Pods that fail together count as one failure.
        let failures = last.map_or(0, |(_, before)| before.saturating_add(1));
        let backoff_end = last.map(|(due, _)| due).filter(|due| *due > self.now);

        // Scale. A set that is being deleted leaves its pods to the garbage collector.
        let mut terminating = pods.iter().filter(|pod| !pod.active() && !pod.finished()).count();
        let mut active: Vec<PodSummary> = pods.into_iter().filter(is_replica).collect();
        let wanted = usize::try_from(self.set().spec().replicas().unwrap_or(1)).unwrap_or(0);
        let mut note = String::new();
        let mut retry_at = None;
        let lacks_pods = !deleting && active.len() < wanted;
        if lacks_pods && backoff_end.is_some() {
            model::mark!("replica-set-waits-for-backoff");
            retry_at = backoff_end;
        } else if lacks_pods {
            let count = (wanted - active.len()).min(pods_max(self.context, BURST_PODS));
            note = format!("create {} of {wanted}", self.create_pods(count, failures));
        } else if !deleting && active.len() > wanted {
            model::mark!("replica-set-shrinks-while-pods-terminate", if terminating > 0);
            let count = (active.len() - wanted).min(BURST_PODS);
            let deleted = self.scale_down(&active, count)?;
            note = format!("delete {}, keep {wanted}", deleted.len());
            // The status must not count the deleted pods, or a Deployment would treat them as
            // available.
            if !injected(Bug::DeletedPodsCounted) {
                active.retain(|pod| !deleted.contains(&*pod.object.key.name));
            }
            terminating += deleted.len();
        }

        let wake_at = self.update_status(&active, terminating)?.into_iter().chain(retry_at).min();
        Ok(Decision { wake_at, ..Decision::one(self.writes.list, note) })
    }

    /// Adopts all matching orphans for a new set. Later orphans are adopted under their own keys.
    fn adopt(&mut self) -> Result<(), ObjectError> {
        for pod in orphans(self.view, Pod::RESOURCE, &self.object.key.namespace, &self.selector) {
            if !PodSummary::read(pod).finished() {
                self.writes.put(replace(pod, &with_owner(pod, self.sets.owner(self.object)))?);
            }
            if self.writes.is_full() {
                return Ok(());
            }
        }
        Ok(())
    }

    /// Creates up to `count` pods, annotated with the number of consecutive `failures`. Returns the
    /// number created.
    ///
    /// A rejection by admission ends the batch, and a quota shortens it. The reason is kept in
    /// `rejection` instead of being returned as an error, so that the status can report it.
    fn create_pods(&mut self, count: usize, failures: u32) -> usize {
        let namespace = &*self.object.key.namespace;
        if namespaces::is_terminating(self.view, namespace) {
            return 0;
        }

        let prefix = format!("{}-", self.object.key.name);
        let mut template = self.set().spec().template().json().clone();
        failure_backoff::record(&mut template, failures);
        let template = PodTemplateSpec::new(&template);
        let context = self.context;
        let owner = self.sets.owner(self.object);

        // `generate_name` avoids the names in the view, but can repeat one within this command.
        let mut number = 0;
        let uid = self.object.uid;
        let generated = std::iter::repeat_with(|| {
            generate_name(context, Pod::RESOURCE, namespace, &prefix, uid, &mut number)
        });
        let mut seen = BTreeSet::new();
        let unique = generated.filter(|name| seen.insert(name.clone()));

        // The pods differ only in generated names, so admission, the quota check and encoding run
        // once, on a prototype. If webhooks or policies review the pods, each has its own answer,
        // and so each is built separately.
        let mut prototype = None::<Prototype>;
        let mut count = count;
        let mut names = Vec::new();
        for name in unique {
            if names.len() >= count || self.writes.is_full() {
                break;
            }
            if prototype.is_none() || reviews_pods(context) {
                // The prefix is both the pod's `generateName` and its name in error messages.
                let built = from_template(
                    context,
                    template,
                    namespace,
                    &name,
                    &prefix,
                    &prefix,
                    owner.clone(),
                )
                .and_then(|pod| {
                    // If the quotas allow only some of the pods, those are still created.
                    let error;
                    (count, error) = allowed_count(context, Pod::RESOURCE, &pod, count);
                    self.rejection =
                        error.map(|error| format!("pods {prefix:?} is forbidden: {error}"));
                    Prototype::new(template, Pod::new(&pod)).map_err(|error| error.to_string())
                });
                match built {
                    Ok(built) => prototype = Some(built),
                    Err(error) => {
                        self.rejection = Some(error);
                        break;
                    }
                }
            }
            if count == 0 {
                break;
            }
            let Some(prototype) = &prototype else { break };
            self.writes.put(prototype.replica(&name));
            names.push(name);
        }
        self.record_pod_events("SuccessfulCreate", "Created pod", &names);
        names.len()
    }

    /// Sets `ReplicaFailure` and records an Event once if a pod was rejected. Otherwise removes the
    /// condition.
    fn set_replica_failure(&mut self, value: &mut Value) {
        // The framework records the Event of a refused deletion.
        if let Some(message) = &self.refused_deletion {
            let failure = StatusCondition {
                kind: REPLICA_FAILURE,
                status: "True",
                reason: "FailedDelete",
                message,
            };
            put(value, failure, self.now, false);
            return;
        }
        let conditions = ReplicaSet::new(value).status().conditions();
        let Some(message) = &self.rejection else {
            let others =
                conditions.iter().filter(|condition| condition.r#type() != REPLICA_FAILURE);
            let others = others.map(|condition| condition.json().clone()).collect();
            return ReplicaSet::FIELD.status().conditions().set_items(value, others);
        };
        let known = conditions
            .iter()
            .find(|condition| condition.r#type() == REPLICA_FAILURE)
            .is_some_and(|known| known.message() == message);
        put(
            value,
            StatusCondition {
                kind: REPLICA_FAILURE,
                status: "True",
                reason: "FailedCreate",
                message,
            },
            self.now,
            false,
        );
        if !known {
            model::mark!("replica-creation-refused");
            let message = format!("Error creating: {message}");
            let report = KubernetesEvent {
                component: self.sets.component,
                warning: true,
                reason: "FailedCreate",
                message: &message,
            };
            self.writes.put(events::write(self.view, &self.value, report, self.now));
        }
    }

    /// The active pods of the other sets with the same controller, such as the new pods of a
    /// rollout (Kubernetes' `getIndirectlyRelatedPods`).
    fn pods_of_siblings(&self) -> Vec<PodSummary> {
        let Some(owner) = self.object.facet.controller() else { return Vec::new() };
        let Key { resource, namespace, .. } = &self.object.key;
        let sets = self.view.list_by_owner(Uid(owner.uid)).filter(|set| {
            (&set.key.resource, &set.key.namespace) == (resource, namespace)
                && set.uid != self.object.uid
        });
        let owned = sets.flat_map(|set| self.view.list_by_owner(set.uid));
        let pods = owned.filter(|object| &*object.key.resource == Pod::RESOURCE);
        pods.map(PodSummary::read).filter(PodSummary::active).collect()
    }

    /// Deletes up to `count` pods, limited by the size of a command. Returns their names.
    fn scale_down(
        &mut self,
        active: &[PodSummary],
        count: usize,
    ) -> Result<BTreeSet<String>, ObjectError> {
        self.refused_deletion = refused_pod_deletion(self.context).map(|refused| refused.message);
        if self.refused_deletion.is_some() {
            return Ok(BTreeSet::new());
        }
        let mut names = Vec::with_capacity(count);
        let siblings = self.pods_of_siblings();
        for pod in deletion_order(active, &siblings, self.now).into_iter().take(count) {
            self.writes.put(begin_deletion(&pod.object, "", self.now)?);
            names.push(pod.object.key.name.to_string());
            if self.writes.is_full() {
                break;
            }
        }
        self.record_pod_events("SuccessfulDelete", "Deleted pod", &names);
        Ok(names.into_iter().collect())
    }

    fn record_pod_events(&mut self, reason: &str, action: &str, names: &[String]) {
        for message in events::pod_messages(action, names) {
            let report = KubernetesEvent {
                component: self.sets.component,
                warning: false,
                reason,
                message: &message,
            };
            self.writes.put(events::write(self.view, &self.value, report, self.now));
        }
    }

    /// Writes the status. Returns when the next pod will have been ready for `minReadySeconds`.
    fn update_status(
        &mut self,
        active: &[PodSummary],
        terminating: usize,
    ) -> Result<Option<Millis>, ObjectError> {
        let wait = self.set().spec().min_ready_seconds().unwrap_or(0);
        let labels = self.set().spec().template().metadata().labels();
        let template = selectors::of_labels(labels);
        let labeled = active.iter().filter(|pod| {
            template.as_ref().is_some_and(|labels| labels.matches(&pod.object.facet))
        });
        let available_at = |pod: &PodSummary| pod.available_at(self.view, wait);
        let available = active.iter().filter_map(available_at).filter(|at| *at <= self.now);
        let status = json!({
            "replicas": active.len(), "fullyLabeledReplicas": labeled.count(),
            "readyReplicas": active.iter().filter(|pod| pod.ready.is_some()).count(),
            "availableReplicas": available.count(),
            "observedGeneration": self.set().metadata().generation().unwrap_or(0),
        });

        let mut value = self.value.clone();
        let optional = ["fullyLabeledReplicas", "readyReplicas", "availableReplicas"];
        ReplicaSet::FIELD.status().set(&mut value, without_zeros(status, &optional));
        if &*self.object.key.resource == ReplicaSet::RESOURCE {
            ReplicaSet::FIELD.status().terminating_replicas().set(&mut value, terminating);
        }
        let conditions = self.set().status().conditions().as_slice().to_vec();
        ReplicaSet::FIELD.status().conditions().set_items(&mut value, conditions);
        self.set_replica_failure(&mut value);
        self.writes.put(replace(self.object, &value)?);
        Ok(active.iter().filter_map(available_at).filter(|at| *at > self.now).min())
    }
}

/// Whether the pod counts towards `spec.replicas`.
fn is_replica(pod: &PodSummary) -> bool {
    pod.active() && !(injected(Bug::UnboundPodsNotCounted) && pod.node.is_empty())
}

/// Sorts pods for scaling down: unbound, pending and unready pods first, then by deletion cost and
/// by the number of replicas and `siblings` on the same node (Kubernetes' `ActivePodsWithRanks`).
fn deletion_order<'p>(
    active: &'p [PodSummary],
    siblings: &[PodSummary],
    now: Millis,
) -> Vec<&'p PodSummary> {
    let mut on_node: BTreeMap<&str, usize> = BTreeMap::new();
    for pod in active.iter().chain(siblings) {
        *on_node.entry(&pod.node).or_insert(0) += 1;
    }

    let mut order: Vec<&PodSummary> = active.iter().collect();
    order.sort_by_cached_key(|pod| {
        let colocated = on_node.get(&*pod.node).copied().unwrap_or(0);
        deletion_rank(pod, colocated, now)
    });
    order
}

/// Ranks a pod whose node has `colocated` replicas. The lowest rank is deleted first, and the pod's
/// key breaks ties.
fn deletion_rank(pod: &PodSummary, colocated: usize, now: Millis) -> impl Ord + use<> {
    let phase = match pod.phase {
        PodPhase::Pending => 0,
        PodPhase::Unknown => 1,
        _ => 2,
    };
    let ready_for = pod.ready.map_or(0, |since| now.0.saturating_sub(since.0) / 1_000);
    let age = now.0.saturating_sub(pod.object.created.0) / 1_000;
    let progress = (!pod.node.is_empty(), phase, pod.ready.is_some(), pod.deletion_cost());
    (
        progress,
        std::cmp::Reverse(colocated),
        ready_for,
        -pod.restarts(),
        age,
        pod.object.key.clone(),
    )
}
