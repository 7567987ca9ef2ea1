//! The StatefulSet controller: creates, updates and deletes pods with stable names, in order.
//!
//! A name is reused only after the previous pod is removed from the API. The controller never
//! force-deletes a pod that may still be running.
//!
//! A decision has three steps: it creates missing pods from the lowest ordinal up, deletes surplus
//! pods from the highest down, and deletes one outdated pod, which a later decision creates again.
//! With `OrderedReady`, the first pod that a step has to wait for ends all three. So `web-2` is
//! created only while `web-0` and `web-1` are available.
mod claims;
mod failed;
mod identity;
mod status;

use crate::framework::admission::questions::pods_max;
use crate::framework::binds;
use crate::framework::controller::Controller;
use crate::framework::controller_revisions::History;
use crate::framework::namespaces;
use crate::framework::objects::{ObjectError, refused_pod_deletion};
use crate::framework::owner_references::{
    adoptable, controlled, controller_key, orphans, with_owner, without_owners,
};
use crate::framework::pods::PodSummary;
use crate::framework::quota::Created;
use crate::framework::writes::{begin_deletion, create, remove, replace, replace_with_memory};
use crate::framework::{events, failure_backoff, retry_rejected, selectors};
use crate::limits::{BURST_PODS, COMMAND_BYTES, QUOTA_RETRY_MILLIS};
use api::event_recorder::KubernetesEvent;
use api::selector::LabelSelector;
use api::typed::apps_v1::{ControllerRevision, StatefulSet};
use api::typed::core_v1::{PersistentVolumeClaim, Pod};
use api::typed::{PodManagementPolicy, PodPhase, UpdateStrategyType};
use claims::ClaimTemplates;
use identity::REVISION_OWNER;
use model::command::Write;
use model::decision::Decision;
use model::injected_bugs::{Bug, injected};
use model::object::Object;
use model::object::key::Key;
use model::record::write_size;
use model::revision::Millis;
use model::watch_event::{EventType, WatchEvent};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::context::Context;
use store::view::View;

const COMPONENT: &str = "statefulset-controller";

/// Keys are StatefulSets, and orphaned pods that are named after one.
pub(crate) const CONTROLLER: Controller = Controller { name: "stateful_set", keys, all, decide };

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let object = &event.object;
    let states = [Some(object), event.before.as_ref()].into_iter().flatten();
    let mut keys: Vec<Key> = match &*object.key.resource {
        StatefulSet::RESOURCE => vec![object.key.clone()],
        Pod::RESOURCE if binds::keeps_controller(event, view, StatefulSet::RESOURCE) => {
            return Vec::new();
        }
        Pod::RESOURCE | ControllerRevision::RESOURCE => states
            .filter_map(|state| controller_key(state, StatefulSet::KIND, StatefulSet::RESOURCE))
            .collect(),
        PersistentVolumeClaim::RESOURCE => claims::claimants(view, object),
        _ => retry_rejected::keys(event, view, StatefulSet::RESOURCE),
    };
    if &*object.key.resource == Pod::RESOURCE
        && let Some(set) = set_by_pod_name(view, object)
    {
        // The name is free now, even if the deleted pod did not belong to the set.
        if event.event_type == EventType::Deleted {
            keys.push(set);
        } else if adoptable(object) {
            keys.push(object.key.clone());
        }
    }
    keys.sort();
    keys.dedup();
    keys
}

fn all(view: &View) -> Vec<Key> {
    let orphans = view
        .list(Pod::RESOURCE, None)
        .filter(|pod| adoptable(pod) && set_by_pod_name(view, pod).is_some());
    view.list(StatefulSet::RESOURCE, None).chain(orphans).map(|object| object.key.clone()).collect()
}

/// Returns the StatefulSet that the pod is named after, if it exists.
fn set_by_pod_name(view: &View, pod: &Object) -> Option<Key> {
    let (set, _) = identity::parse(&pod.key.name)?;
    let key = Key::new(StatefulSet::RESOURCE, &pod.key.namespace, set);
    view.get_key(&key).map(|_| key)
}

fn decide(context: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let view = context.view;
    let Some(object) = view.get_key(key) else { return Ok(Decision::idle()) };
    if &*key.resource == Pod::RESOURCE {
        return adopt_one(view, object);
    }
    let value = api::controller_memory::load(view, object);
    let Some(selector) = selectors::read(StatefulSet::new(&value).spec().selector()) else {
        return Ok(Decision::idle());
    };
    StatefulSetSync::new(context, object, value, selector).decide()
}

/// Gives an orphaned pod to the StatefulSet that it is named after, if the selector matches.
fn adopt_one(view: &View, pod: &Arc<Object>) -> Result<Decision, ObjectError> {
    let set = set_by_pod_name(view, pod)
        .and_then(|key| view.get_key(&key))
        .filter(|set| set.facet.deleting.is_none());
    let Some(set) = set else { return Ok(Decision::idle()) };
    if !adoptable(pod) || !selectors::selects(set, pod) {
        return Ok(Decision::idle());
    }
    let write = replace(pod, &with_owner(pod, identity::owner_reference(set)))?;
    Ok(Decision::one(write.into_iter().collect(), format!("adopted by {}", set.key.name)))
}

/// One decision about one StatefulSet.
struct StatefulSetSync<'a> {
    context: Context<'a>,
    view: &'a View,
    object: &'a Arc<Object>,
    value: Value,
    selector: LabelSelector,
    now: Millis,
    /// The first ordinal.
    start: u64,
    /// The value of `spec.replicas`.
    wanted: u64,
    /// Whether the set has `podManagementPolicy: OrderedReady`, and so changes one pod at a time.
    ordered: bool,
    /// Seconds that a pod must have been ready to count as available.
    min_ready_seconds: i64,
    claims: ClaimTemplates,
    /// The set's pods by ordinal, as the view has them.
    pods: BTreeMap<u64, PodSummary>,
    writes: Vec<Write>,
    /// The keys of `writes`. A command may write each key only once.
    written: BTreeSet<Key>,
    /// About how many bytes `writes` take.
    bytes: usize,
    /// The quotas, charged for the new pods and claims.
    created: Created,
    notes: Vec<String>,
    /// When to retry a rejected or failed pod.
    retry_at: Option<Millis>,
    /// Whether further pods and claims would fail too, so that this decision tries no more.
    cannot_create: bool,
}

impl<'a> StatefulSetSync<'a> {
    fn new(
        context: Context<'a>,
        object: &'a Arc<Object>,
        value: Value,
        selector: LabelSelector,
    ) -> Self {
        let Context { view, now, .. } = context;
        let spec = StatefulSet::new(&value).spec();
        let count = |count: Option<i64>| u64::try_from(count?).ok();
        Self {
            context,
            view,
            object,
            start: count(spec.ordinals().start()).unwrap_or(0),
            wanted: count(spec.replicas()).unwrap_or(1),
            ordered: spec.pod_management_policy() != PodManagementPolicy::Parallel,
            min_ready_seconds: spec.min_ready_seconds().unwrap_or(0),
            claims: ClaimTemplates::read(spec),
            value,
            selector,
            now,
            pods: BTreeMap::new(),
            writes: Vec::new(),
            written: BTreeSet::new(),
            bytes: 0,
            created: Created::default(),
            notes: Vec::new(),
            retry_at: None,
            cannot_create: namespaces::is_terminating(view, &object.key.namespace),
        }
    }

    fn set(&self) -> StatefulSet<'_> {
        StatefulSet::new(&self.value)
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
        self.bytes >= COMMAND_BYTES
            || self.writes.len() >= 2 * pods_max(self.context, BURST_PODS)
            || self.created.is_exhausted()
    }

    /// Returns one command with the changes of the set's pods, claims, revisions and status.
    fn decide(mut self) -> Result<Decision, ObjectError> {
        self.claim_pods()?;
        if self.is_full() {
            return Ok(Decision::one(self.writes, "adopt or release a batch of pods"));
        }

        let mut history = History::read(self.view, self.object, &self.selector, &REVISION_OWNER);
        if self.object.facet.deleting.is_none() {
            history.choose(self.view, self.object, &mut self.value);
            self.manage_pods(&history)?;
        }

        let live =
            self.pods.values().map(|pod| identity::revision(&pod.object).to_owned()).collect();
        let writes = history.writes(&live, self.set().spec().revision_history_limit(), self.now)?;
        for write in writes {
            self.put(Some(write));
        }
        self.update_status(&history)?;
        assert_eq!(self.writes.len(), self.written.len(), "a command writes each key once");

        let wake_at = self.next_available().into_iter().chain(self.retry_at).min();
        Ok(Decision { wake_at, ..Decision::one(self.writes, self.notes.join(", ")) })
    }

    /// Runs the three steps. Each runs only if the previous one is not waiting for a pod.
    fn manage_pods(&mut self, history: &History) -> Result<(), ObjectError> {
        if !self.create_missing(history)? {
            return Ok(());
        }
        if !self.scale_down()? {
            return Ok(());
        }
        self.roll(history)
    }

    /// Collects the set's pods and releases those that no longer match. A new set also adopts
    /// matching orphans.
    fn claim_pods(&mut self) -> Result<(), ObjectError> {
        let uid = self.object.uid.to_string();
        for pod in controlled(self.view, Pod::RESOURCE, self.object) {
            match self.ordinal(pod) {
                Some(ordinal) if self.selector.matches(&pod.facet) => {
                    self.pods.insert(ordinal, PodSummary::read(pod));
                }
                _ if pod.facet.deleting.is_none() => {
                    let released = replace(pod, &without_owners(pod, |owner| owner == uid))?;
                    self.put(released);
                }
                _ => {}
            }
            if self.is_full() {
                return Ok(());
            }
        }

        // Only a new set searches for orphans. Later ones are adopted under their own keys.
        if self.object.facet.deleting.is_some()
            || self.set().status().observed_generation().is_some()
        {
            return Ok(());
        }
        for pod in orphans(self.view, Pod::RESOURCE, &self.object.key.namespace, &self.selector) {
            // A finished pod is adopted too, or it would keep its name for ever.
            if let Some(ordinal) = self.ordinal(pod) {
                self.put(replace(pod, &with_owner(pod, identity::owner_reference(self.object)))?);
                self.pods.insert(ordinal, PodSummary::read(pod));
            }
            if self.is_full() {
                return Ok(());
            }
        }
        Ok(())
    }

    /// The pod's ordinal, if its name is one of this set's.
    fn ordinal(&self, pod: &Object) -> Option<u64> {
        identity::parse(&pod.key.name)
            .filter(|(set, _)| *set == &*self.object.key.name)
            .map(|(_, ordinal)| ordinal)
    }

    fn available(&self, pod: &PodSummary) -> bool {
        pod.available_at(self.view, self.min_ready_seconds).is_some_and(|at| at <= self.now)
    }

    /// Whether the pod is available, and neither finished nor terminating.
    fn healthy(&self, pod: &PodSummary) -> bool {
        pod.active() && self.available(pod)
    }

    fn wanted_ordinals(&self) -> std::ops::Range<u64> {
        self.start..self.start.saturating_add(self.wanted)
    }

    /// Creates missing pods and replaces finished ones. Returns true if the next step may run.
    ///
    /// It visits the ordinals from the lowest up. An ordered set stops at the first pod that is not
    /// healthy, because each pod must wait for all before it. A parallel set stops only when the
    /// command is full.
    fn create_missing(&mut self, history: &History) -> Result<bool, ObjectError> {
        let mut ordinals = self.wanted_ordinals();
        while let Some(ordinal) = ordinals.next() {
            let Some(pod) = self.pods.get(&ordinal).cloned() else {
                if self.cannot_create {
                    // An earlier create has shown that further ones would fail too. Jump to the
                    // next existing pod, which may need a repair. There can be two billion missing
                    // pods before it.
                    let next = self.pods.range(ordinal..).next();
                    ordinals.start = next.map_or(ordinals.end, |(next, _)| *next);
                } else {
                    self.create_pod(ordinal, history);
                }
                if self.ordered || self.is_full() {
                    return Ok(false);
                }
                continue;
            };

            // A finished pod is only deleted here, a failed one after its backoff. The replacement
            // has the same name, so it is created when the old pod has been removed.
            if pod.finished() && pod.object.facet.deleting.is_none() {
                if !self.may_replace(ordinal, &pod) {
                    if self.ordered {
                        return Ok(false);
                    }
                    continue;
                }
                model::mark!("ended-stateful-pod-replaced");
                self.delete(&pod)?;
                if self.ordered || self.is_full() {
                    return Ok(false);
                }
                continue;
            }

            // A terminating pod may still run, so it keeps its name until its node removes it.
            if pod.object.facet.deleting.is_some() {
                model::mark!("stateful-pod-waits-for-its-predecessor");
                if injected(Bug::PodRecreatedEarly) {
                    self.put(Some(remove(&pod.object)));
                }
            } else {
                // This restores the pod's labels and its claims.
                self.repair(ordinal, &pod)?;
            }
            if (self.ordered && !self.healthy(&pod)) || self.is_full() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether a finished pod may be replaced now. Repeated failures increase the delay.
    fn may_replace(&mut self, ordinal: u64, pod: &PodSummary) -> bool {
        if pod.phase != PodPhase::Failed {
            return true;
        }
        let before = failure_backoff::earlier_failures(pod, self.now);
        let due = failure_backoff::due(self.view, pod, before);
        if due > self.now {
            self.retry_at = Some(self.retry_at.map_or(due, |at| at.min(due)));
            return false;
        }
        failed::record(&mut self.value, ordinal, before.saturating_add(1));
        true
    }

    /// Repairs the labels and claims of an existing pod.
    fn repair(&mut self, ordinal: u64, pod: &PodSummary) -> Result<(), ObjectError> {
        self.create_claims(ordinal, &pod.object.key.name);
        self.update_claim_owners(ordinal, pod)?;
        if let Some(repaired) = identity::repaired(&pod.object, ordinal)
            && self.put(replace(&pod.object, &repaired)?)
        {
            self.record_success("Update", &pod.object.key.name);
        }
        Ok(())
    }

    fn claim(&self, name: &str) -> Option<&'a Arc<Object>> {
        self.view.get(PersistentVolumeClaim::RESOURCE, &self.object.key.namespace, name)
    }

    /// Creates the missing claims of the pod `pod`. Returns false if some are left.
    fn create_claims(&mut self, ordinal: u64, pod: &str) -> bool {
        for (at, name) in self.claims.names(self.object, ordinal).iter().enumerate() {
            if self.claim(name).is_some() {
                continue;
            }
            if self.cannot_create || self.is_full() {
                return false;
            }
            let set = &self.object.key.name;
            let claim = self.claims.create(self.context, self.object, at, name);
            match claim.and_then(|write| self.created.admit(self.context, write)) {
                Ok(write) => {
                    if self.put(Some(write)) {
                        let message =
                            format!("Create Claim {name} Pod {pod} in StatefulSet {set} success");
                        self.record_event("SuccessfulCreate", &message);
                    }
                }
                Err(error) => {
                    let claim = format!("Claim {name} for Pod {pod} in StatefulSet {set}");
                    self.warn_once(
                        "FailedCreate",
                        &format!("Create {claim} failed error: {error}"),
                    );
                    self.retry_later(pod, &format!("failed to create PVC {name}: {error}"));
                    return false;
                }
            }
        }
        true
    }

    /// Applies the retention policy to the existing claims of a pod.
    fn update_claim_owners(&mut self, ordinal: u64, pod: &PodSummary) -> Result<(), ObjectError> {
        let condemned = !self.wanted_ordinals().contains(&ordinal);
        for name in self.claims.names(self.object, ordinal) {
            if self.is_full() {
                break;
            }
            let Some(claim) = self.claim(&name) else { continue };
            if self.claims.has_other_controller(claim, self.object, &pod.object) {
                let message = format!(
                    "PersistentVolumeClaim {name} has another controller, so the retention policy \
                     is ignored for it"
                );
                self.warn_once("ConflictingController", &message);
            }
            self.put(self.claims.update_owners(claim, self.object, &pod.object, condemned)?);
        }
        Ok(())
    }

    /// Creates the pod of this ordinal and its claims, if the name is free.
    fn create_pod(&mut self, ordinal: u64, history: &History) {
        let view = self.view;
        let name = identity::name(self.object, ordinal);
        let revision = self.revision_for(ordinal, history);
        if let Some(other) = view.get(Pod::RESOURCE, &self.object.key.namespace, &name) {
            model::mark!("stateful-pod-name-still-taken");
            let ours = adoptable(other) && self.selector.matches(&other.facet);
            if other.facet.deleting.is_none() && !ours {
                self.record_failure(&name, "another pod has this name");
            }
            return;
        }
        if name.len().max(revision.len()) > identity::LABEL_BYTES_MAX {
            self.cannot_create = true;
            return self.record_failure(&name, "its name is too long for a label");
        }
        // Wait until the previous pod's claims are deleted.
        let names = self.claims.names(self.object, ordinal);
        let mut existing = names.iter().filter_map(|claim| self.claim(claim));
        if existing.any(|claim| claims::is_stale(claim, &name)) {
            model::mark!("stateful-pod-waits-for-stale-claim");
            return;
        }

        // The pod is admitted first, so that a rejected pod gets no claims.
        let write = match self.pod_write(ordinal, history) {
            Ok(write) => write,
            Err(error) => return self.retry_later(&name, &error),
        };
        if !self.create_claims(ordinal, &name) {
            return;
        }
        let write = match self.created.admit(self.context, write) {
            Ok(write) => write,
            Err(error) => return self.retry_later(&name, &error),
        };
        if self.put(Some(write)) {
            failed::record(&mut self.value, ordinal, 0);
            self.record_success("Create", &name);
            self.notes.push(format!("create {name}"));
        }
    }

    /// Returns the write that creates the pod of this ordinal, or the reason why it is refused.
    fn pod_write(&self, ordinal: u64, history: &History) -> Result<Write, String> {
        let revision = self.revision_for(ordinal, history);
        // Admission must see the pod as it will be stored, so all changes go into the template.
        let mut template = history.template(revision)?;
        self.claims.mount(&mut template, self.object, ordinal);
        failure_backoff::record(&mut template, failed::count(self.set(), ordinal));
        let pod =
            identity::pod(self.context, self.object, self.set(), template, ordinal, revision)?;
        create(Pod::RESOURCE, &pod).map_err(|error| error.to_string())
    }

    /// Returns the revision for a new pod. Ordinals below the partition keep the current revision.
    fn revision_for<'h>(&self, ordinal: u64, history: &'h History) -> &'h str {
        if ordinal < self.start.saturating_add(self.partition()) {
            history.current()
        } else {
            history.update()
        }
    }

    /// How many ordinals a rolling update leaves as they are.
    fn partition(&self) -> u64 {
        if !self.rolls() {
            return 0;
        }
        let partition = self.set().spec().update_strategy().rolling_update().partition();
        partition.and_then(|partition| u64::try_from(partition).ok()).unwrap_or(0)
    }

    fn rolls(&self) -> bool {
        self.set().spec().update_strategy().r#type() != UpdateStrategyType::OnDelete
    }

    /// Deletes surplus pods, highest ordinal first. Returns true if the next step may run.
    ///
    /// An ordered set deletes at most one pod, and lets the next step run only when none is left.
    fn scale_down(&mut self) -> Result<bool, ObjectError> {
        let wanted = self.wanted_ordinals();
        let condemned: Vec<(u64, PodSummary)> = self
            .pods
            .iter()
            .rev()
            .filter(|(at, _)| !wanted.contains(at))
            .map(|(at, pod)| (*at, pod.clone()))
            .collect();

        // The claims come first. With `whenScaled: Delete`, a pod must own its claims before it is
        // removed, so that the garbage collector deletes them. This includes the pods that a user
        // has already deleted.
        for (ordinal, pod) in &condemned {
            self.update_claim_owners(*ordinal, pod)?;
            if self.is_full() {
                return Ok(false);
            }
        }

        // Only one surplus pod may terminate at a time, even if a user deleted it.
        if self.ordered && condemned.iter().any(|(_, pod)| pod.object.facet.deleting.is_some()) {
            model::mark!("stateful-scale-down-waits-for-termination");
            return Ok(false);
        }

        // In an ordered set, an unhealthy pod waits while a lower one is unhealthy too. The lowest
        // may be deleted, or a pod that never becomes ready would block the scale-down. A finished
        // pod may always be deleted, because nothing restarts it. Kubernetes waits for ever if
        // there are two.
        let lowest_unhealthy =
            condemned.iter().rev().find(|(_, pod)| !self.healthy(pod)).map(|(at, _)| *at);
        for (ordinal, pod) in condemned {
            let may_delete = !self.ordered
                || self.healthy(&pod)
                || lowest_unhealthy == Some(ordinal)
                || (pod.finished() && !injected(Bug::FinishedPodsBlockScaleDown));
            if may_delete && pod.object.facet.deleting.is_none() {
                self.delete(&pod)?;
            }
            if self.ordered || self.is_full() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Deletes the outdated pod with the highest ordinal, once all pods above it are healthy.
    fn roll(&mut self, history: &History) -> Result<(), ObjectError> {
        if !self.rolls() {
            return Ok(());
        }
        let wanted = self.wanted_ordinals();
        for ordinal in (wanted.start.saturating_add(self.partition())..wanted.end).rev() {
            let Some(pod) = self.pods.get(&ordinal).cloned() else { break };
            if pod.object.facet.deleting.is_none()
                && identity::revision(&pod.object) != history.update()
            {
                model::mark!("stateful-pod-replaced-by-update");
                return self.delete(&pod);
            }
            if !self.healthy(&pod) {
                break;
            }
        }
        Ok(())
    }

    fn delete(&mut self, pod: &PodSummary) -> Result<(), ObjectError> {
        if refused_pod_deletion(self.context).is_some() {
            return Ok(());
        }
        let name = &pod.object.key.name;
        if self.put(begin_deletion(&pod.object, "", self.now)?) {
            self.record_success("Delete", name);
            self.notes.push(format!("delete {name}"));
        }
        Ok(())
    }

    /// Records a `FailedCreate` Event only once, because every change causes a retry.
    fn record_failure(&mut self, name: &str, error: &str) {
        let set = &self.object.key.name;
        let message = format!("Create Pod {name} in StatefulSet {set} failed error: {error}");
        self.warn_once("FailedCreate", &message);
    }

    /// Records the Event about a write of a pod. `verb` is capitalized.
    fn record_success(&mut self, verb: &str, pod: &str) {
        let message =
            format!("{verb} Pod {pod} in StatefulSet {} successful", self.object.key.name);
        self.record_event(&format!("Successful{verb}"), &message);
    }

    fn warn_once(&mut self, reason: &str, message: &str) {
        let report = KubernetesEvent { component: COMPONENT, warning: true, reason, message };
        self.put(events::write_once(self.view, &self.value, report, self.now));
    }

    /// Records a rejection by admission or a quota, and schedules a retry.
    fn retry_later(&mut self, name: &str, error: &str) {
        self.retry_at = Some(Millis(self.now.0.saturating_add(QUOTA_RETRY_MILLIS)));
        self.cannot_create = true;
        self.record_failure(name, error);
    }

    fn record_event(&mut self, reason: &str, message: &str) {
        let report = KubernetesEvent { component: COMPONENT, warning: false, reason, message };
        let write = events::write(self.view, &self.value, report, self.now);
        self.put(write);
    }

    /// Writes the status. It counts the pods of the view, without this decision's changes.
    fn update_status(&mut self, history: &History) -> Result<(), ObjectError> {
        let available = self
            .pods
            .values()
            .filter(|pod| pod.phase == PodPhase::Running && self.available(pod))
            .count();
        let counts = status::StatefulSetCounts {
            wanted: self.wanted,
            replicas: self.pods.len(),
            ready: self
                .pods
                .values()
                .filter(|pod| pod.phase == PodPhase::Running && pod.ready.is_some())
                .count(),
            available,
            current: self.count_of_revision(history.current()),
            updated: self.count_of_revision(history.update()),
        };
        let mut value = self.value.clone();
        status::put(&mut value, counts, history, self.rolls());
        for write in replace_with_memory(self.view, self.object, value)? {
            self.put(Some(write));
        }
        Ok(())
    }

    /// Counts the pods of a revision that are not terminating.
    fn count_of_revision(&self, revision: &str) -> usize {
        let staying = self.pods.values().filter(|pod| pod.object.facet.deleting.is_none());
        staying.filter(|pod| identity::revision(&pod.object) == revision).count()
    }

    /// Returns when the next pod will have been ready for `minReadySeconds`.
    fn next_available(&self) -> Option<Millis> {
        self.pods
            .values()
            .filter_map(|pod| pod.available_at(self.view, self.min_ready_seconds))
            .filter(|at| *at > self.now)
            .min()
    }
}
