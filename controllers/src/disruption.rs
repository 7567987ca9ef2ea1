//! The disruption controller: computes how many pods each PodDisruptionBudget allows to be evicted.
//! The API server's eviction handler consumes this budget.
//!
//! The allowed disruptions are the healthy pods minus those that the budget requires. With
//! `minAvailable: 2` and three ready pods, one may be evicted. A pod whose eviction was granted
//! does not count as healthy, so the same allowance is not granted twice. If the expected number of
//! pods cannot be computed, the budget allows no disruption.
mod scale;

use crate::framework::binds;
use crate::framework::controller::Controller;
use crate::framework::events;
use crate::framework::fields::saturated;
use crate::framework::objects::ObjectError;
use crate::framework::pods::{PodSummary, is_minor_update};
use crate::framework::selectors::{has_labels, selected};
use crate::framework::writes::replace;
use crate::limits::DISRUPTED_MILLIS;
use api::event_recorder::KubernetesEvent;
use api::kinds::conditions::{self, StatusCondition, put};
use api::kinds::selectable_fields::SELECTOR;
use api::selector::LabelSelector;
use api::typed::core_v1::Pod;
use api::typed::policy_v1::PodDisruptionBudget;
use api::typed::{IntOrString, Rounding, meta_v1};
use model::command::Write;
use model::decision::Decision;
use model::object::key::Key;
use model::object::{Object, raw};
use model::revision::Millis;
use model::watch_event::{EventType, WatchEvent};
use serde_json::{Map, Value};
use std::collections::BTreeSet;
use std::sync::Arc;
use store::context::Context;
use store::view::View;

/// The type of the budget's condition.
const ALLOWED: &str = "DisruptionAllowed";

pub(crate) const CONTROLLER: Controller = Controller { name: "disruption", keys, all, decide };

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let object = &event.object;
    let namespace = &object.key.namespace;
    match &*object.key.resource {
        PodDisruptionBudget::RESOURCE => vec![object.key.clone()],
        _ if view.count(PodDisruptionBudget::RESOURCE, Some(namespace)) == 0 => Vec::new(),
        Pod::RESOURCE if is_minor_update(event) => Vec::new(),
        Pod::RESOURCE => {
            let after = selecting(view, &[object]);
            let relabeled =
                event.before.as_ref().filter(|pod| pod.facet.labels != object.facet.labels);

            // A bind does not change a pod's health, but can add labels. So it affects only the
            // budgets that begin or cease to select the pod.
            match (relabeled.map(|pod| selecting(view, &[pod])), binds::is_bind(event)) {
                (Some(before), true) => before.symmetric_difference(&after).cloned().collect(),
                (Some(before), false) => before.union(&after).cloned().collect(),
                (None, true) => Vec::new(),
                (None, false) => after.into_iter().collect(),
            }
        }
        // These kinds determine the expected pod count. The scale of a custom kind is read when its
        // pods change.
        resource if scale::BUILT_IN.contains(&resource) && resized(event) => {
            // The pods of a Deployment belong to its ReplicaSets.
            let owned = view.list_by_owner(object.uid);
            let all = owned.flat_map(|owned| view.list_by_owner(owned.uid).chain([owned]));
            let pods: Vec<_> = all.filter(|owned| &*owned.key.resource == Pod::RESOURCE).collect();
            selecting(view, &pods).into_iter().collect()
        }
        _ => Vec::new(),
    }
}

/// Returns the budgets that select any of the pods.
fn selecting(view: &View, pods: &[&Arc<Object>]) -> BTreeSet<Key> {
    let mut keys = BTreeSet::new();
    // Most pods of one owner have the same labels.
    for alike in pods.chunk_by(|pod, next| pod.facet.labels == next.facet.labels) {
        let pod = alike[0];
        for budget in view.list_selecting(PodDisruptionBudget::RESOURCE, pod) {
            let json = SELECTOR.of(budget);
            let json = json.as_bytes();
            let labels = raw::get(json, &meta_v1::LabelSelector::FIELD.match_labels());

            // `has_labels` rules most budgets out before their selector is parsed.
            if has_labels(pod, labels.unwrap_or_default())
                && selector(&model::json::value(json).unwrap_or_default()).matches(&pod.facet)
            {
                keys.insert(budget.key.clone());
            }
        }
    }
    keys
}

/// Whether the event may change the replicas of a workload: it is new, deleted, or has a new spec.
fn resized(event: &WatchEvent) -> bool {
    event.event_type == EventType::Deleted
        || event
            .before
            .as_ref()
            .is_none_or(|before| before.facet.generation != event.object.facet.generation)
}

fn all(view: &View) -> Vec<Key> {
    view.list(PodDisruptionBudget::RESOURCE, None).map(|budget| budget.key.clone()).collect()
}

/// Parses a budget's selector. A missing selector selects nothing, and an empty one selects all
/// pods of the namespace.
fn selector(selector: &Value) -> LabelSelector {
    LabelSelector::of(selector).unwrap_or_else(|_| LabelSelector::of_map(&Value::Null))
}

/// Converts a number, or a percentage of the `expected` pods, into a number of pods. It rounds up.
fn resolve(bound: IntOrString<'_>, expected: i64) -> Result<i64, String> {
    bound
        .scaled(expected, Rounding::Up)
        .ok_or_else(|| format!("invalid value for IntOrString: {}", bound.json()))
}

fn decide(Context { view, now, .. }: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let Some(object) = view.get_key(key).filter(|object| object.facet.deleting.is_none()) else {
        return Ok(Decision::idle());
    };
    let value = object.value();
    let budget = PodDisruptionBudget::new(&value);
    let selector = selector(budget.spec().selector().json());
    let pods = selected(view, Pod::RESOURCE, &key.namespace, &selector);
    let pods = pods.into_iter().map(PodSummary::read).collect();
    BudgetSync { view, object, budget, pods, now, writes: Vec::new() }.decide()
}

/// The message of the Event `UnmanagedPods`.
const UNMANAGED: &str = "Some selected pods have no controller, so the expected number of pods is \
    too low. To count them, set spec.minAvailable to a whole number";

/// One decision about one budget.
struct BudgetSync<'a> {
    view: &'a View,
    object: &'a Arc<Object>,
    budget: PodDisruptionBudget<'a>,
    /// All pods that the budget selects.
    pods: Vec<PodSummary>,
    now: Millis,
    writes: Vec<Write>,
}

/// `status.disruptedPods`: granted evictions whose pods still exist, and when the first entry
/// expires.
struct DisruptedPods {
    pods: Map<String, Value>,
    until: Option<Millis>,
}

impl BudgetSync<'_> {
    fn decide(mut self) -> Result<Decision, ObjectError> {
        let mut value = self.budget.json().clone();
        let (note, wake_at) = match self.expected() {
            Ok((expected, desired)) => {
                let disrupted = self.disrupted();
                let healthy = self.healthy(&disrupted.pods);
                let allowed = if expected > 0 { (healthy - desired).max(0) } else { 0 };
                self.count(&mut value, &disrupted, [healthy, desired, expected, allowed]);
                (format!("{healthy} of {expected} healthy, {desired} wanted"), disrupted.until)
            }
            Err(error) => {
                PodDisruptionBudget::FIELD.status().disruptions_allowed().set(&mut value, 0);
                self.set_condition(&mut value, "SyncFailed", &error);
                (error, None)
            }
        };
        if let Some(write) = replace(self.object, &value)? {
            self.record_event(&value);
            self.writes.push(write);
        }
        Ok(Decision { wake_at, ..Decision::one(self.writes, note) })
    }

    /// Returns `expectedPods` and `desiredHealthy`.
    fn expected(&self) -> Result<(i64, i64), String> {
        let spec = self.budget.spec();
        if spec.max_unavailable().is_set() {
            let expected = scale::expected(self.view, &self.pods)?;
            return Ok((expected, (expected - resolve(spec.max_unavailable(), expected)?).max(0)));
        }

        let min_available = spec.min_available();
        match min_available.json() {
            Value::Null => Ok((0, 0)),
            Value::Number(number) => Ok((
                i64::try_from(self.pods.len()).unwrap_or(i64::MAX),
                number.as_i64().unwrap_or(0),
            )),
            _ => {
                let expected = scale::expected(self.view, &self.pods)?;
                Ok((expected, resolve(min_available, expected)?))
            }
        }
    }

    /// Prunes `status.disruptedPods`. An entry is removed when its pod is terminating or deleted,
    /// or after `DISRUPTED_MILLIS`.
    fn disrupted(&mut self) -> DisruptedPods {
        let mut left = DisruptedPods { pods: Map::new(), until: None };
        let evictions = self.budget.status().disrupted_pods();
        for pod in self.pods.iter().filter(|pod| pod.object.facet.deleting.is_none()) {
            let name = &*pod.object.key.name;
            let Some(evicted) = evictions.get(name) else { continue };
            let Some(since) = evicted.millis() else { continue };
            let until = Millis(self.view.timer_start(since).0.saturating_add(DISRUPTED_MILLIS));
            if until > self.now {
                left.pods.insert(name.to_owned(), evicted.json().clone());
                left.until = Some(left.until.map_or(until, |first| first.min(until)));
                continue;
            }
            let namespace = &self.object.key.namespace;
            let budget = &self.object.key.name;
            let message =
                format!("Pod was expected by PDB {namespace}/{budget} to be deleted but it wasn't");
            let report = KubernetesEvent {
                component: "controllermanager",
                warning: true,
                reason: "NotDeleted",
                message: &message,
            };
            self.writes.extend(events::write(self.view, &pod.object.value(), report, self.now));
        }
        left
    }

    /// Counts the pods that are ready, and are neither terminating nor about to be evicted.
    fn healthy(&self, disrupted: &Map<String, Value>) -> i64 {
        let ready = self.pods.iter().filter(|pod| pod.ready.is_some());
        let staying = ready.filter(|pod| {
            pod.object.facet.deleting.is_none() && !disrupted.contains_key(&*pod.object.key.name)
        });
        i64::try_from(staying.count()).unwrap_or(i64::MAX)
    }

    /// Writes the counts into the status, with the condition that follows from them.
    fn count(&self, value: &mut Value, disrupted: &DisruptedPods, counts: [i64; 4]) {
        let [healthy, desired, expected, allowed] = counts.map(saturated);
        let status = PodDisruptionBudget::FIELD.status();
        status.current_healthy().set(value, healthy);
        status.desired_healthy().set(value, desired);
        status.expected_pods().set(value, expected);
        status.disruptions_allowed().set(value, allowed);
        status
            .disrupted_pods()
            .set_or_remove(value, (!disrupted.pods.is_empty()).then(|| disrupted.pods.clone()));
        status.observed_generation().set(value, self.budget.metadata().generation().unwrap_or(0));

        let reason = if allowed > 0 { "SufficientPods" } else { "InsufficientPods" };
        self.set_condition(value, reason, "");
    }

    /// Sets the condition `DisruptionAllowed`.
    fn set_condition(&self, value: &mut Value, reason: &str, message: &str) {
        let status = if reason == "SufficientPods" { "True" } else { "False" };
        put(value, StatusCondition { kind: ALLOWED, status, reason, message }, self.now, false);
        let observed = PodDisruptionBudget::new(value).status().observed_generation().unwrap_or(0);
        for condition in PodDisruptionBudget::FIELD.status().conditions().items_mut(value) {
            if meta_v1::Condition::new(condition).r#type() == ALLOWED {
                meta_v1::Condition::FIELD.observed_generation().set(condition, observed);
                // Typed clients require the field, even if it is empty.
                meta_v1::Condition::FIELD.message().set(condition, message);
            }
        }
    }

    /// Whether the budget counts the replicas of controllers, and selects a pod without one.
    fn misses_unmanaged_pods(&self) -> bool {
        let spec = self.budget.spec();
        let counts_replicas =
            spec.max_unavailable().is_set() || spec.min_available().json().is_string();
        counts_replicas && self.pods.iter().any(|pod| pod.object.facet.controller().is_none())
    }

    /// Records an Event if the count is in doubt or no pod matches. Called when the status changes.
    fn record_event(&mut self, value: &Value) {
        let failed = conditions::find(value, ALLOWED)
            .map(meta_v1::Condition::new)
            .filter(|found| found.reason() == "SyncFailed");
        let message;
        let (warning, reason, message) = match failed {
            Some(failed) => {
                message = format!(
                    "Failed to calculate the number of expected pods: {}",
                    failed.message()
                );
                (true, "CalculateExpectedPodCountFailed", message.as_str())
            }
            None if self.pods.is_empty() => (false, "NoPods", "No matching pods found"),
            None if self.misses_unmanaged_pods() => (true, "UnmanagedPods", UNMANAGED),
            None => return,
        };
        let report = KubernetesEvent { component: "controllermanager", warning, reason, message };
        self.writes.extend(events::write(self.view, self.budget.json(), report, self.now));
    }
}
