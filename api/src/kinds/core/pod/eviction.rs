//! The rules of an eviction: which PodDisruptionBudget it needs, and what it records (Kubernetes:
//! `registry/core/pod/storage/eviction.go`). The API server and forecasts share them.
use super::conditions::{DISRUPTION_TARGET, POD_READY};
use crate::kinds::conditions::{self, StatusCondition};
use crate::selector::LabelSelector;
use crate::status::{Cause, CauseReason, Reason, Status};
use crate::typed::core_v1::Pod;
use crate::typed::policy_v1::PodDisruptionBudget;
use model::command::{Change, Condition, Write};
use model::injected_bugs::{Bug, injected};
use model::object::Object;
use model::object::reader::ObjectReader;
use model::revision::Millis;
use serde_json::Value;
use std::sync::Arc;

const BUDGETS: &str = PodDisruptionBudget::RESOURCE;

/// Sets the DisruptionTarget condition, which tells the pod's controller that the pod did not fail
/// (KEP-3329).
pub fn set_disruption_target(pod: &mut Value, now: Millis) {
    if !conditions::is_true(pod, DISRUPTION_TARGET) {
        let reason = "EvictionByEvictionAPI";
        let message = "Eviction API: evicting";
        let condition =
            StatusCondition { kind: DISRUPTION_TARGET, status: "True", reason, message };
        conditions::replace(pod, condition, now, None);
    }
}

/// The write that charges the eviction to the pod's budget; `None` if no budget is affected.
///
/// # Errors
/// 429 while the budget does not allow it; 500 if the pod has several budgets.
pub fn consume_budget(
    view: &dyn ObjectReader,
    pod: &Object,
    now: Millis,
) -> Result<Option<Write>, Status> {
    let phase = pod.facet.field("status.phase").unwrap_or_default();
    if matches!(phase, "Succeeded" | "Failed" | "Pending") || pod.facet.deleting.is_some() {
        return Ok(None);
    }
    let budgets = matching_budgets(view, pod);
    let [budget] = &budgets[..] else {
        let many = "This pod has more than one PodDisruptionBudget, which the eviction subresource \
            does not support.";
        return if budgets.is_empty() { Ok(None) } else { Err(Status::internal(many)) };
    };
    let mut value = budget.value();
    let healthy = count_healthy(view, &value, &pod.key.namespace);
    let desired = status_number(&value, "desiredHealthy");
    if !is_ready(pod) {
        let policy =
            value["spec"]["unhealthyPodEvictionPolicy"].as_str().unwrap_or("IfHealthyBudget");
        let enough = healthy.min(status_number(&value, "currentHealthy")) >= desired && desired > 0;
        if policy == "AlwaysAllow" || enough {
            return Ok(None);
        }
    }
    if status_number(&value, "observedGeneration")
        < value["metadata"]["generation"].as_i64().unwrap_or(0)
    {
        let reason = format!(
            "The disruption budget {} is still being processed by the server.",
            budget.key.name
        );
        return Err(budget_violation(reason, 10));
    }
    let allowed = status_number(&value, "disruptionsAllowed");
    // The view also shows pods that became unhealthy after the controller computed the status.
    if allowed.min(healthy - desired) <= 0 {
        let name = &budget.key.name;
        let current = healthy.min(status_number(&value, "currentHealthy"));
        let reason = format!(
            "The disruption budget {name} needs {desired} healthy pods and has {current} currently"
        );
        return Err(budget_violation(reason, 0));
    }
    record_eviction(&mut value, allowed - 1, &pod.key.name, now);
    let body = crate::kinds::body_of_any_size(BUDGETS, &value)
        .map_err(|reason| Status::internal(reason.to_string()))?;
    let condition = if injected(Bug::BudgetConflictIgnored) {
        Condition::Exists
    } else {
        Condition::Revision(budget.revision)
    };
    Ok(Some(Write { key: budget.key.clone(), condition, change: Change::Put(body) }))
}

fn status_number(budget: &Value, field: &str) -> i64 {
    budget["status"][field].as_i64().unwrap_or(0)
}

fn budget_violation(reason: String, seconds: u32) -> Status {
    let mut status = Status::new(
        429,
        Reason::TooManyRequests,
        "Cannot evict pod as it would violate the pod's disruption budget.",
    );
    status.causes = vec![Cause {
        reason: CauseReason::DisruptionBudget,
        message: reason,
        field: String::new(),
    }];
    status.retry_after_seconds = seconds;
    status
}

/// Records the eviction of `pod`. `left`: the disruptions that are still allowed.
fn record_eviction(budget: &mut Value, left: i64, pod: &str, now: Millis) {
    let now = now.rfc3339();
    let status = &mut budget["status"];
    status["disruptionsAllowed"] = left.into();
    status["disruptedPods"][pod] = now.as_str().into();
    let conditions =
        status.get_mut("conditions").and_then(Value::as_array_mut).into_iter().flatten();
    for condition in
        conditions.filter(|condition| left == 0 && condition["type"] == "DisruptionAllowed")
    {
        condition["status"] = "False".into();
        condition["reason"] = "InsufficientPods".into();
        condition["lastTransitionTime"] = now.as_str().into();
    }
}

fn selector(budget: &Value) -> Option<LabelSelector> {
    LabelSelector::of(&budget["spec"]["selector"]).ok()
}

/// The budgets whose selector matches the pod.
#[must_use]
pub fn matching_budgets(view: &dyn ObjectReader, pod: &Object) -> Vec<Arc<Object>> {
    let selects = |budget: &&Arc<Object>| {
        selector(&budget.value()).is_some_and(|labels| labels.matches(&pod.facet))
    };
    view.list(BUDGETS, Some(&pod.key.namespace)).iter().filter(selects).cloned().collect()
}

/// Counts the budget's healthy pods in this view.
fn count_healthy(view: &dyn ObjectReader, budget: &Value, namespace: &str) -> i64 {
    let Some(labels) = selector(budget) else { return 0 };
    let counts = |pod: &&Arc<Object>| {
        let noted = budget["status"]["disruptedPods"].get(&*pod.key.name).is_some();
        pod.facet.deleting.is_none() && !noted && labels.matches(&pod.facet) && is_ready(pod)
    };
    i64::try_from(view.list(Pod::RESOURCE, Some(namespace)).iter().filter(counts).count())
        .unwrap_or(i64::MAX)
}

/// Whether the pod's condition `Ready` is true. It decodes only the conditions.
#[must_use]
pub fn is_ready(pod: &Object) -> bool {
    let conditions = Pod::FIELD.status().conditions().decode(pod);
    let mut conditions = conditions.as_array().into_iter().flatten();
    conditions.find(|one| one["type"] == POD_READY).is_some_and(|one| one["status"] == "True")
}
