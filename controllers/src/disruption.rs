//! The disruption controller: computes how many pods each PodDisruptionBudget allows to be evicted.
//! The API server's eviction handler consumes this budget.
mod scale;

use crate::framework::binds;
use crate::framework::controller::Controller;
use crate::framework::events;
use crate::framework::objects::EncodeError;
use crate::framework::pods::Pod;
use crate::framework::writes::replace;
use crate::limits::DISRUPTED_MILLIS;
use api::event_recorder::KubernetesEvent;
use api::kinds::conditions::{self, StatusCondition, put};
use api::selector::LabelSelector;
use api::unstructured::{at, list, number, set, share, text, unset};
use model::command::Write;
use model::decision::Decision;
use model::object::Object;
use model::object::key::Key;
use model::revision::Millis;
use model::watch_event::{EventType, WatchEvent};
use serde_json::{Map, Value};
use std::sync::Arc;
use store::context::Context;
use store::view::View;

const RESOURCE: &str = "poddisruptionbudgets.policy";

pub(crate) const CONTROLLER: Controller = Controller { name: "disruption", keys, all, decide };

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let object = &event.object;
    let budgets = || view.list(RESOURCE, Some(&object.key.namespace));
    match &*object.key.resource {
        RESOURCE => vec![object.key.clone()],
        "pods" => {
            let selects = |budget: &&Arc<Object>| {
                let selector = selector(&budget.value_at(&["spec", "selector"]));
                let before = event.before.as_ref().is_some_and(|pod| selector.matches(&pod.facet));
                let after = selector.matches(&object.facet);
                if binds::is_bind(event) { before != after } else { before || after }
            };
            budgets().filter(selects).map(|budget| budget.key.clone()).collect()
        }
        // These kinds determine the expected pod count. The scale of a custom kind is read when its
        // pods change.
        resource if scale::BUILT_IN.contains(&resource) && resized(event) => {
            budgets().map(|budget| budget.key.clone()).collect()
        }
        _ => Vec::new(),
    }
}

fn resized(event: &WatchEvent) -> bool {
    event.event_type == EventType::Deleted
        || event
            .before
            .as_ref()
            .is_none_or(|before| before.facet.generation != event.object.facet.generation)
}

fn all(view: &View) -> Vec<Key> {
    view.list(RESOURCE, None).map(|budget| budget.key.clone()).collect()
}

/// No selector selects nothing, an empty one all pods of the namespace.
fn selector(selector: &Value) -> LabelSelector {
    LabelSelector::of(selector).unwrap_or_else(|_| LabelSelector::of_map(&Value::Null))
}

fn decide(Context { view, now, .. }: Context<'_>, key: &Key) -> Result<Decision, EncodeError> {
    let Some(object) = view.get_key(key).filter(|object| object.facet.deleting.is_none()) else {
        return Ok(Decision::idle());
    };
    let value = object.value();
    let selector = selector(at(&value, "/spec/selector"));
    let selected =
        view.list("pods", Some(&key.namespace)).filter(|pod| selector.matches(&pod.facet));
    let pods = selected.map(Pod::read).collect();
    BudgetSync { view, object, value, pods, now, writes: Vec::new() }.decide()
}

/// One decision about one budget.
struct BudgetSync<'a> {
    view: &'a View,
    object: &'a Arc<Object>,
    value: Value,
    /// All pods that it selects.
    pods: Vec<Pod>,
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
    fn decide(mut self) -> Result<Decision, EncodeError> {
        let mut value = self.value.clone();
        let (note, wake_at) = match self.expected() {
            Ok((expected, desired)) => {
                let disrupted = self.disrupted();
                let healthy = self.healthy(&disrupted.pods);
                let allowed = if expected > 0 { (healthy - desired).max(0) } else { 0 };
                self.count(&mut value, &disrupted, [healthy, desired, expected, allowed]);
                (format!("{healthy} of {expected} healthy, {desired} wanted"), disrupted.until)
            }
            Err(error) => {
                set(&mut value, &["status", "disruptionsAllowed"], 0);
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
        let (most, least) =
            (at(&self.value, "/spec/maxUnavailable"), at(&self.value, "/spec/minAvailable"));
        let wrong = |what: &Value| format!("invalid value for IntOrString: {what}");
        if !most.is_null() {
            let expected = scale::expected(self.view, &self.pods)?;
            let spared = share(most, expected, true).ok_or_else(|| wrong(most))?;
            return Ok((expected, (expected - spared).max(0)));
        }
        match least {
            Value::Null => Ok((0, 0)),
            Value::Number(_) => Ok((
                i64::try_from(self.pods.len()).unwrap_or(i64::MAX),
                share(least, 0, true).unwrap_or(0),
            )),
            _ => {
                let expected = scale::expected(self.view, &self.pods)?;
                Ok((expected, share(least, expected, true).ok_or_else(|| wrong(least))?))
            }
        }
    }

    /// Prunes `status.disruptedPods`. An entry is removed when its pod is terminating or deleted,
    /// or after `DISRUPTED_MILLIS`.
    fn disrupted(&mut self) -> DisruptedPods {
        let mut left = DisruptedPods { pods: Map::new(), until: None };
        let noted = at(&self.value, "/status/disruptedPods").clone();
        for pod in self.pods.iter().filter(|pod| pod.object.facet.deleting.is_none()) {
            let name = &*pod.object.key.name;
            let Some(since) = noted.get(name).and_then(Value::as_str).and_then(Millis::parse)
            else {
                continue;
            };
            let until = Millis(since.0.saturating_add(DISRUPTED_MILLIS));
            if until > self.now {
                left.pods.insert(name.to_owned(), noted[name].clone());
                left.until = Some(left.until.map_or(until, |first| first.min(until)));
                continue;
            }
            let (namespace, budget) = (&self.object.key.namespace, &self.object.key.name);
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

    fn healthy(&self, disrupted: &Map<String, Value>) -> i64 {
        let counts = |pod: &&Pod| {
            pod.ready.is_some()
                && pod.object.facet.deleting.is_none()
                && !disrupted.contains_key(&*pod.object.key.name)
        };
        i64::try_from(self.pods.iter().filter(counts).count()).unwrap_or(i64::MAX)
    }

    fn count(&self, value: &mut Value, disrupted: &DisruptedPods, counts: [i64; 4]) {
        let members = ["currentHealthy", "desiredHealthy", "expectedPods", "disruptionsAllowed"];
        for (member, count) in members.iter().zip(counts) {
            set(value, &["status", member], count);
        }
        if disrupted.pods.is_empty() {
            unset(value, &["status", "disruptedPods"]);
        } else {
            set(value, &["status", "disruptedPods"], disrupted.pods.clone());
        }
        set(
            value,
            &["status", "observedGeneration"],
            number(value, "/metadata/generation").unwrap_or(0),
        );
        let [.., allowed] = counts;
        self.set_condition(
            value,
            if allowed > 0 { "SufficientPods" } else { "InsufficientPods" },
            "",
        );
    }

    /// Sets the condition `DisruptionAllowed`.
    fn set_condition(&self, value: &mut Value, reason: &str, message: &str) {
        let status = if reason == "SufficientPods" { "True" } else { "False" };
        put(
            value,
            StatusCondition { kind: "DisruptionAllowed", status, reason, message },
            self.now,
            false,
        );
        let observed = number(value, "/status/observedGeneration").unwrap_or(0);
        let mut conditions = list(value, "/status/conditions").to_vec();
        for condition in conditions
            .iter_mut()
            .filter(|condition| text(condition, "/type") == "DisruptionAllowed")
        {
            condition["observedGeneration"] = observed.into();
        }
        set(value, &["status", "conditions"], conditions);
    }

    /// Records an Event if the count failed or no pod matches. Called when the status changes.
    fn record_event(&mut self, value: &Value) {
        let failed = conditions::find(value, "DisruptionAllowed")
            .filter(|found| text(found, "/reason") == "SyncFailed");
        let message;
        let (warning, reason, message) = match failed {
            Some(failed) => {
                message = format!(
                    "Failed to calculate the number of expected pods: {}",
                    text(failed, "/message")
                );
                (true, "CalculateExpectedPodCountFailed", message.as_str())
            }
            None if self.pods.is_empty() => (false, "NoPods", "No matching pods found"),
            None => return,
        };
        let report = KubernetesEvent { component: "controllermanager", warning, reason, message };
        self.writes.extend(events::write(self.view, &self.value, report, self.now));
    }
}
