//! The Deployment controller: scales and rolls out a Deployment through ReplicaSets, one for each
//! template. It writes no pods.
//!
//! The *new* ReplicaSet is the one with the Deployment's current template, whatever its age, so a
//! rollback makes an old set new again. A decision takes one step: it creates the new set, moves
//! replicas to it, or spreads a change of `spec.replicas` over the sets. The ReplicaSet controller
//! then changes the pods, and the statuses that it writes queue the next step.
//!
//! A rolling update adds no replicas beyond `maxSurge`, and removes no available ones beyond
//! `maxUnavailable`. `rollout` computes these numbers, and all sets are scaled in one command. With
//! the strategy `Recreate`, the rollout gives the new set replicas only when no old pod runs.
mod history;
mod rollout;
mod status;

use crate::framework::controller::Controller;
use crate::framework::fields::saturated;
use crate::framework::namespaces;
use crate::framework::objects::ObjectError;
use crate::framework::owner_references::{
    controlled, controller_key, controller_reference, orphans, with_owner, without_owners,
};
use crate::framework::pods::PodSummary;
use crate::framework::pods::hashed_name;
use crate::framework::quota;
use crate::framework::writes::{begin_deletion, create, replace};
use crate::framework::{events, selectors};
use crate::limits::{QUOTA_RETRY_MILLIS, REVISION_HISTORY};
use api::event_recorder::KubernetesEvent;
use api::selector::LabelSelector;
use api::typed::UpdateStrategyType;
use api::typed::apps_v1::{Deployment, ReplicaSet, ReplicaSetStatus};
use api::typed::core_v1::Pod;
use api::unstructured::{annotation, bump_generation};
use model::command::Write;
use model::decision::Decision;
use model::injected_bugs::{Bug, injected};
use model::object::Object;
use model::object::key::Key;
use model::revision::Millis;
use model::watch_event::{EventType, WatchEvent};
use rollout::{RolloutLimits, SetSize};
use serde_json::Value;
use status::{DeploymentCounts, NewReplicaSet, complete, put_status};
use std::collections::BTreeSet;
use std::sync::Arc;
use store::context::Context;
use store::view::View;

pub(crate) const CONTROLLER: Controller = Controller { name: "deployment", keys, all, decide };

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let object = &event.object;
    let states = [Some(object), event.before.as_ref()].into_iter().flatten();
    let mut keys: Vec<Key> = match &*object.key.resource {
        Deployment::RESOURCE => vec![object.key.clone()],
        ReplicaSet::RESOURCE if object.facet.controller().is_none() => adopters(view, object),
        ReplicaSet::RESOURCE => states
            .filter_map(|set| controller_key(set, Deployment::KIND, Deployment::RESOURCE))
            .collect(),
        // The strategy `Recreate` waits until the old pods are deleted.
        Pod::RESOURCE if event.event_type == EventType::Deleted => {
            let set = controller_key(object, ReplicaSet::KIND, ReplicaSet::RESOURCE)
                .and_then(|key| view.get_key(&key).cloned());
            set.and_then(|set| controller_key(&set, Deployment::KIND, Deployment::RESOURCE))
                .filter(|key| view.get_key(key).is_some_and(|deployment| recreates(deployment)))
                .into_iter()
                .collect()
        }
        _ => Vec::new(),
    };
    keys.dedup();
    keys
}

/// Whether a stored Deployment has the strategy `Recreate`.
fn recreates(deployment: &Object) -> bool {
    let strategy = Deployment::FIELD.spec().strategy().r#type();
    deployment.mentions(&strategy, UpdateStrategyType::Recreate.as_str())
}

/// The Deployments that would adopt this ReplicaSet.
fn adopters(view: &View, set: &Object) -> Vec<Key> {
    view.list(Deployment::RESOURCE, Some(&set.key.namespace))
        .filter(|deployment| selectors::selects(deployment, set))
        .map(|object| object.key.clone())
        .collect()
}

fn all(view: &View) -> Vec<Key> {
    view.list(Deployment::RESOURCE, None).map(|object| object.key.clone()).collect()
}

fn decide(context: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let Context { view, now, .. } = context;
    let Some(object) = view.get_key(key).filter(|object| object.facet.deleting.is_none()) else {
        return Ok(Decision::idle());
    };
    let value = object.value();
    let Some(selector) = selectors::read(Deployment::new(&value).spec().selector()) else {
        return Ok(Decision::idle());
    };
    let limits = RolloutLimits::read(Deployment::new(&value));
    let mut sync = DeploymentSync {
        context,
        view,
        object,
        value,
        limits,
        now,
        sets: Vec::new(),
        writes: Vec::new(),
        pruning: Vec::new(),
        note: String::new(),
        refusal: None,
    };
    sync.claim(&selector)?;
    sync.decide()
}

/// One decision about one Deployment.
struct DeploymentSync<'a> {
    context: Context<'a>,
    view: &'a View,
    object: &'a Arc<Object>,
    value: Value,
    limits: RolloutLimits,
    now: Millis,
    /// The Deployment's ReplicaSets, the oldest first. An argument `new` is an index into this
    /// list.
    sets: Vec<OwnedSet>,
    writes: Vec<Write>,
    /// The deletions of old ReplicaSets. If one is refused, the rollout still ends.
    pruning: Vec<Write>,
    note: String,
    /// Why admission has refused the new ReplicaSet.
    refusal: Option<String>,
}

/// A ReplicaSet of the Deployment: the stored object, its next value, and its replica counts.
struct OwnedSet {
    object: Arc<Object>,
    value: Value,
    numbers: SetSize,
}

impl OwnedSet {
    fn new(object: &Arc<Object>, value: Value) -> Self {
        let wanted = ReplicaSet::new(&value).spec().replicas().unwrap_or(1);
        let mut available = ReplicaSet::new(&value).status().available_replicas().unwrap_or(0);
        // The status of a set that was just scaled down still counts pods that will be deleted.
        if available > wanted && !injected(Bug::DeletedPodsCounted) {
            available = wanted;
        }
        let numbers = SetSize {
            wanted,
            available,
            known_max: annotation(&value, history::MAX).parse().unwrap_or(0),
            known_desired: annotation(&value, history::DESIRED).parse().ok(),
        };
        Self { object: object.clone(), value, numbers }
    }

    fn replica_set(&self) -> ReplicaSet<'_> {
        ReplicaSet::new(&self.value)
    }
}

impl DeploymentSync<'_> {
    fn deployment(&self) -> Deployment<'_> {
        Deployment::new(&self.value)
    }

    /// Collects the Deployment's ReplicaSets, adopts matching orphans, and releases sets that no
    /// longer match.
    fn claim(&mut self, selector: &LabelSelector) -> Result<(), ObjectError> {
        for set in controlled(self.view, ReplicaSet::RESOURCE, self.object) {
            if selector.matches(&set.facet) {
                self.sets.push(OwnedSet::new(set, set.value()));
            } else if set.facet.deleting.is_none() {
                let uid = self.object.uid.to_string();
                self.writes.extend(replace(set, &without_owners(set, |owner| owner == uid))?);
            }
        }
        for set in orphans(self.view, ReplicaSet::RESOURCE, &self.object.key.namespace, selector) {
            let owner =
                controller_reference(Deployment::API_VERSION, Deployment::KIND, self.object);
            self.sets.push(OwnedSet::new(set, with_owner(set, owner)));
        }
        self.sets.sort_by_cached_key(|set| (set.object.created, set.object.key.clone()));
        Ok(())
    }

    /// Either scales the sets or advances the rollout, and then writes the result.
    fn decide(mut self) -> Result<Decision, ObjectError> {
        let template = history::without_hash(self.deployment().spec().template());
        let new = self
            .sets
            .iter()
            .position(|set| history::without_hash(set.replica_set().spec().template()) == template);

        // Each set records the Deployment's size at its last scaling. A difference shows that
        // `spec.replicas` has changed, and the rollout continues only after that is applied.
        let paused = self.deployment().spec().paused();
        let rescaled = self.sets.iter().any(|set| {
            set.numbers.wanted > 0
                && set.numbers.known_desired.is_some_and(|known| known != self.limits.desired)
        });
        let mut created = None;
        if paused || rescaled {
            let mut numbers: Vec<SetSize> =
                self.sets.iter().map(|set| set.numbers.clone()).collect();
            rollout::scale(self.limits, &mut numbers, new);
            for (set, numbers) in self.sets.iter_mut().zip(numbers) {
                set.numbers = numbers;
            }
        } else {
            created = self.roll(new)?;
        }

        if let Some(new) = new
            && !paused
        {
            self.mark_newest(new);
        }
        let is_refused = self.refusal.is_some();
        let wake_at = self.write_all(new, created, rescaled || paused)?;
        let mut decision = Decision { wake_at, ..Decision::one(self.writes, self.note) };
        if is_refused {
            decision.wake(Millis(self.now.0.saturating_add(QUOTA_RETRY_MILLIS)));
        }
        decision.push(self.pruning, "prune the history");
        Ok(decision)
    }

    /// Advances the rollout by one step. Returns the name of the ReplicaSet that it created, if
    /// any.
    fn roll(&mut self, new: Option<usize>) -> Result<Option<String>, ObjectError> {
        if self.limits.recreate {
            // All old sets go to zero, and the new set waits until their pods have stopped.
            let mut waiting = false;
            for (at, set) in self.sets.iter_mut().enumerate() {
                if Some(at) != new {
                    waiting |= set.numbers.wanted > 0 || pods_left(self.view, &set.object);
                    set.numbers.wanted = 0;
                }
            }
            return Ok(match new {
                _ if waiting => None,
                Some(new) => {
                    self.sets[new].numbers.wanted = self.limits.desired;
                    None
                }
                None => self.create_replica_set()?,
            });
        }

        let Some(new) = new else { return self.create_replica_set() };
        let mut newest = self.sets[new].numbers.clone();
        let others = (0..self.sets.len()).filter(|at| *at != new).collect::<Vec<_>>();
        let mut old: Vec<SetSize> =
            others.iter().map(|at| self.sets[*at].numbers.clone()).collect();
        rollout::roll(self.limits, &mut newest, &mut old);
        self.sets[new].numbers = newest;
        for (at, numbers) in others.into_iter().zip(old) {
            self.sets[at].numbers = numbers;
        }
        Ok(None)
    }

    /// Creates a ReplicaSet for the current template and returns its name. Returns `None` if the
    /// namespace is terminating, or if admission has refused the set.
    fn create_replica_set(&mut self) -> Result<Option<String>, ObjectError> {
        let namespace = &*self.object.key.namespace;
        if namespaces::is_terminating(self.view, namespace) {
            return Ok(None);
        }

        // The name comes from the template's hash. No set of this Deployment has the template, so a
        // set with that name is a collision, and a higher count gives another name.
        let mut collisions = self.deployment().status().collision_count().unwrap_or(0);
        let (name, hash) = loop {
            let hash = history::hash(self.deployment().spec().template(), collisions);
            let name = hashed_name(&self.object.key.name, &hash);
            if self.view.get(ReplicaSet::RESOURCE, namespace, &name).is_none() {
                break (name, hash);
            }
            collisions += 1;
        };

        // If a webhook has refused this set, proposing it again would hold back the whole command.
        // Without it, the status can show the refusal.
        if let Some(error) =
            quota::refusal_of_counted(self.context, ReplicaSet::RESOURCE, namespace, &name)
        {
            let message = format!("Failed to create new replica set {name:?}: {error}");
            let event = KubernetesEvent {
                component: "deployment-controller",
                warning: true,
                reason: status::CREATE_ERROR,
                message: &message,
            };
            self.writes.extend(events::write_once(self.view, &self.value, event, self.now));
            self.refusal = Some(message);
            return Ok(None);
        }
        if collisions > 0 {
            Deployment::FIELD
                .status()
                .collision_count()
                .set(&mut self.value, saturated(collisions));
        }

        // The set starts with as many replicas as the strategy allows beside the old sets.
        let owner = controller_reference(Deployment::API_VERSION, Deployment::KIND, self.object);
        let mut new = history::replica_set(self.deployment(), &name, &hash, owner);
        let others: Vec<SetSize> = self.sets.iter().map(|set| set.numbers.clone()).collect();
        let replicas = rollout::initial_replicas(self.limits, &others);
        ReplicaSet::FIELD.spec().replicas().set(&mut new, replicas);
        history::record_size(&mut new, self.limits.desired, self.limits.max_pods());

        // The highest revision marks the set as the newest for `kubectl rollout`.
        let revision = self
            .sets
            .iter()
            .map(|set| history::revision(set.replica_set()))
            .max()
            .unwrap_or(0)
            .saturating_add(1);
        history::set_revision(&mut new, revision);
        history::set_revision_of_deployment(&mut self.value, revision);

        self.writes.push(create(ReplicaSet::RESOURCE, &new)?);
        if replicas > 0 {
            self.record_scaling(&name, 0, replicas);
        }
        self.note = format!("new {name} of {replicas}");
        Ok(Some(name))
    }

    /// Gives the new ReplicaSet the highest revision, and the Deployment's annotations and
    /// `minReadySeconds`.
    fn mark_newest(&mut self, new: usize) {
        let others = self.sets.iter().enumerate().filter(|(at, _)| *at != new);
        let highest =
            others.map(|(_, set)| history::revision(set.replica_set())).max().unwrap_or(0);
        let deployment = Deployment::new(&self.value);
        let newest = &mut self.sets[new].value;
        let revision = history::revision(ReplicaSet::new(newest)).max(highest.saturating_add(1));
        history::copy_annotations(deployment, newest);
        history::set_revision(newest, revision);
        let wait = deployment.spec().min_ready_seconds().unwrap_or(0);
        if wait != ReplicaSet::new(newest).spec().min_ready_seconds().unwrap_or(0) {
            ReplicaSet::FIELD.spec().min_ready_seconds().set(newest, wait);
            bump_generation(newest);
        }
        history::set_revision_of_deployment(&mut self.value, revision);
    }

    /// Writes the ReplicaSets and the status, and prunes the history. Returns the progress
    /// deadline.
    fn write_all(
        &mut self,
        new: Option<usize>,
        created: Option<String>,
        resize: bool,
    ) -> Result<Option<Millis>, ObjectError> {
        let counts = self.counts(new);
        for at in 0..self.sets.len() {
            self.write_set(at, Some(at) == new, resize)?;
        }
        if complete(self.limits, counts) && created.is_none() {
            self.prune_history(new)?;
        }

        let newest = match (created, new) {
            (Some(name), _) => NewReplicaSet::Created(name),
            (None, Some(new)) => NewReplicaSet::Found(self.sets[new].object.key.name.to_string()),
            (None, None) => self.refusal.take().map_or(NewReplicaSet::None, NewReplicaSet::Refused),
        };
        let mut value = self.value.clone();
        let wake_at = put_status(&mut value, self.limits, counts, &newest, (self.view, self.now));
        let terminating =
            self.sets.iter().filter_map(|set| set.replica_set().status().terminating_replicas());
        let terminating = saturated(terminating.sum::<i64>());
        Deployment::FIELD.status().terminating_replicas().set(&mut value, terminating);
        let sets = new.into_iter().chain(0..self.sets.len()).map(|at| &self.sets[at].value);
        status::put_replica_failure(&mut value, sets, self.now);
        self.writes.extend(replace(self.object, &value)?);
        Ok(wake_at)
    }

    fn counts(&self, new: Option<usize>) -> DeploymentCounts {
        let statuses = || self.sets.iter().map(|set| set.replica_set().status());
        DeploymentCounts {
            replicas: statuses().filter_map(ReplicaSetStatus::replicas).sum(),
            updated: new
                .and_then(|new| self.sets[new].replica_set().status().replicas())
                .unwrap_or(0),
            ready: statuses().filter_map(ReplicaSetStatus::ready_replicas).sum(),
            available: statuses().filter_map(ReplicaSetStatus::available_replicas).sum(),
            wanted: self.sets.iter().map(|set| set.numbers.wanted).sum(),
        }
    }

    /// Writes the set at the index `at` with its planned replicas. `resize` says that this decision
    /// scales the Deployment instead of advancing its rollout.
    fn write_set(&mut self, at: usize, newest: bool, resize: bool) -> Result<(), ObjectError> {
        let set = &mut self.sets[at];
        let was = set.replica_set().spec().replicas().unwrap_or(1);
        let wanted = i64::from(saturated(set.numbers.wanted));
        if wanted != was {
            ReplicaSet::FIELD.spec().replicas().set(&mut set.value, wanted);
            bump_generation(&mut set.value);
        }

        // After a resize, each active set records the new size even if its own share is the same.
        // Otherwise the next decision would see another resize.
        let records_size = wanted != was || newest || (resize && wanted > 0);
        if records_size {
            history::record_size(&mut set.value, self.limits.desired, self.limits.max_pods());
        }
        let name = set.object.key.name.to_string();
        self.writes.extend(replace(&set.object, &set.value)?);
        if wanted != was {
            self.record_scaling(&name, was, wanted);
            let space = if self.note.is_empty() { "" } else { ", " };
            self.note = format!("{}{space}{name} {was}->{wanted}", self.note);
        }
        Ok(())
    }

    fn record_scaling(&mut self, name: &str, was: i64, wanted: i64) {
        let direction = if wanted >= was { "up" } else { "down" };
        let message = format!("Scaled {direction} replica set {name} from {was} to {wanted}");
        let report = KubernetesEvent {
            component: "deployment-controller",
            warning: false,
            reason: "ScalingReplicaSet",
            message: &message,
        };
        self.writes.extend(events::write(self.view, &self.value, report, self.now));
    }

    /// Deletes the oldest empty ReplicaSets beyond the history limit.
    fn prune_history(&mut self, new: Option<usize>) -> Result<(), ObjectError> {
        let limit = self
            .deployment()
            .spec()
            .revision_history_limit()
            .and_then(|limit| usize::try_from(limit).ok());
        let mut old: Vec<&OwnedSet> =
            (0..).zip(&self.sets).filter(|(at, _)| Some(*at) != new).map(|(_, set)| set).collect();
        old.sort_by_key(|set| history::revision(set.replica_set()));
        let surplus = old.len().saturating_sub(limit.unwrap_or(REVISION_HISTORY));
        let written: BTreeSet<Key> = self.writes.iter().map(|write| write.key.clone()).collect();
        for set in old.into_iter().take(surplus) {
            let spec = set.replica_set().spec();
            let status = set.replica_set().status();
            let empty = spec.replicas().unwrap_or(0) == 0 && status.replicas().unwrap_or(0) == 0;
            let generation = set.replica_set().metadata().generation().unwrap_or(0);
            let observed = generation <= status.observed_generation().unwrap_or(0);
            // A command may write each key only once, so a later decision deletes a set that is
            // written now.
            if empty && observed && !written.contains(&set.object.key) {
                self.pruning.extend(begin_deletion(&set.object, "", self.now)?);
            }
        }
        Ok(())
    }
}

/// Whether pods of the set still run, those being deleted included.
fn pods_left(view: &View, set: &Object) -> bool {
    controlled(view, Pod::RESOURCE, set).into_iter().any(|pod| !PodSummary::read(pod).finished())
}
