//! `pods/eviction`: deletes a pod if its PodDisruptionBudget allows it. One command updates the
//! budget and deletes the pod, so a failed eviction costs nothing and two evictions cannot use the
//! same allowance. The disruption controller computes the allowance.
use crate::admission;
use crate::encoding::decode;
use crate::handlers::binding::created;
use crate::http::request::Response;
use crate::limits::WRITE_ATTEMPTS;
use crate::request::options::{DeleteOptions, delete_options, write_options};
use crate::request::resource::{MODIFIED, ResourceRequest};
use crate::state::consistency;
use crate::write::deletion::{self, DeleteOutcome};
use crate::write::submit::submit;
use api::kinds::conditions::{self, StatusCondition};
use api::kinds::core::pod::conditions::{DISRUPTION_TARGET, POD_READY};
use api::selector::LabelSelector;
use api::status::{Cause, Status};
use model::command::{Change, Condition, Refusal, Write};
use model::object::Object;
use model::revision::Millis;
use serde_json::Value;
use std::sync::Arc;
use store::view::View;

const BUDGETS: &str = "poddisruptionbudgets.policy";

/// # Errors
/// 404; 429 while a budget does not allow it.
pub async fn evict(request: &ResourceRequest) -> Result<Response, Status> {
    let validation = write_options("CreateOptions", &request.query)?.validation;
    let decoded = decode::message(&request.http, "api.policy.v1.Eviction", validation)?;
    let (mut eviction, warnings) =
        decoded.map(|decoded| (decoded.value, decoded.warnings)).unwrap_or_default();
    let named = crate::request::metadata::text(&eviction, "name");
    if !named.is_empty() && named != request.target.name {
        return Err(Status::bad_request("name in URL does not match name in Eviction object"));
    }
    let dry_run = delete_options(&request.query, eviction.get("deleteOptions"))?.dry_run;
    admission::admit_body(request, dry_run, &mut eviction).await?;
    let options = delete_options(&request.query, eviction.get("deleteOptions"))?;
    let options = DeleteOptions { dry_run, ..options };
    for _ in 0..WRITE_ATTEMPTS {
        let view = consistency::newest(&request.state).await?;
        let pod = view
            .get_key(&request.key(&request.target.name))
            .cloned()
            .ok_or_else(|| request.not_found())?;
        deletion::check_preconditions(request, &options, &pod)?;
        let mut writes = deletion_writes(request, &view, &options, &pod).await?;
        writes.extend(consume_budget(request, &view, &pod)?);
        if writes.is_empty() || options.dry_run {
            return created(request).map(|answer| answer.warn(&warnings));
        }
        match submit(request, view.revision(), writes).await? {
            Ok(_) => return created(request).map(|answer| answer.warn(&warnings)),
            Err(refused) if refused.write == 0 && refused.refusal == Refusal::NotFound => {
                return Err(request.not_found());
            }
            Err(_) => {}
        }
    }
    Err(request.conflict(MODIFIED))
}

/// The writes that remove the pod or mark it for deletion.
async fn deletion_writes(
    request: &ResourceRequest,
    view: &View,
    options: &DeleteOptions,
    pod: &Arc<Object>,
) -> Result<Vec<Write>, Status> {
    let mut outcome = deletion::plan(request, view, options, pod).await?;
    if let DeleteOutcome::Marked(value) = &mut outcome {
        set_disruption_target(value);
    }
    outcome.into_writes(request, pod)
}

/// Sets the DisruptionTarget condition, which tells the pod's controller that the pod did not fail
/// (KEP-3329).
fn set_disruption_target(pod: &mut Value) {
    if !conditions::is_true(pod, DISRUPTION_TARGET) {
        let (reason, message) = ("EvictionByEvictionAPI", "Eviction API: evicting");
        let condition =
            StatusCondition { kind: DISRUPTION_TARGET, status: "True", reason, message };
        conditions::replace(pod, condition, rt::wall(), None);
    }
}

/// The write that charges the eviction to the pod's budget; `None` if no budget is affected.
fn consume_budget(
    request: &ResourceRequest,
    view: &View,
    pod: &Arc<Object>,
) -> Result<Option<Write>, Status> {
    let phase = pod.facet.field("status.phase").unwrap_or_default();
    if matches!(phase, "Succeeded" | "Failed" | "Pending") || pod.facet.deleting.is_some() {
        return Ok(None);
    }
    let budgets = matching_budgets(request, view, pod);
    let [budget] = &budgets[..] else {
        let many = "This pod has more than one PodDisruptionBudget, which the eviction subresource \
            does not support.";
        return if budgets.is_empty() { Ok(None) } else { Err(Status::internal(many)) };
    };
    let mut value = budget.value();
    let healthy = count_healthy(view, &value, &request.target.namespace);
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
        let (name, current) =
            (&budget.key.name, healthy.min(status_number(&value, "currentHealthy")));
        let reason = format!(
            "The disruption budget {name} needs {desired} healthy pods and has {current} currently"
        );
        return Err(budget_violation(reason, 0));
    }
    record_eviction(&mut value, allowed - 1, &pod.key.name, request.state.member().now());
    let body =
        api::kinds::body(BUDGETS, &value).map_err(|reason| Status::internal(reason.to_string()))?;
    let condition = Condition::Revision(budget.revision);
    Ok(Some(Write { key: budget.key.clone(), condition, change: Change::Put(body) }))
}

fn status_number(budget: &Value, field: &str) -> i64 {
    budget["status"][field].as_i64().unwrap_or(0)
}

fn budget_violation(reason: String, seconds: u32) -> Status {
    let mut status = Status::new(
        429,
        "TooManyRequests",
        "Cannot evict pod as it would violate the pod's disruption budget.",
    );
    status.causes =
        vec![Cause { reason: "DisruptionBudget", message: reason, field: String::new() }];
    status.retry_after_seconds = seconds;
    status
}

/// Records the eviction of `pod`. `left`: the disruptions that are still allowed.
fn record_eviction(budget: &mut Value, left: i64, pod: &str, now: Millis) {
    let now = now.rfc3339();
    let status = &mut budget["status"];
    status["disruptionsAllowed"] = left.into();
    status["disruptedPods"][pod] = now.into();
    let conditions =
        status.get_mut("conditions").and_then(Value::as_array_mut).into_iter().flatten();
    for condition in
        conditions.filter(|condition| left == 0 && condition["type"] == "DisruptionAllowed")
    {
        condition["status"] = "False".into();
        condition["reason"] = "InsufficientPods".into();
        condition["lastTransitionTime"] = rt::wall().rfc3339().into();
    }
}

fn selector(budget: &Value) -> Option<LabelSelector> {
    LabelSelector::of(&budget["spec"]["selector"]).ok()
}

/// The budgets whose selector matches the pod.
fn matching_budgets(request: &ResourceRequest, view: &View, pod: &Object) -> Vec<Arc<Object>> {
    let selects = |budget: &&Arc<Object>| {
        selector(&budget.value()).is_some_and(|labels| labels.matches(&pod.facet))
    };
    view.list(BUDGETS, Some(&request.target.namespace)).filter(selects).cloned().collect()
}

/// Counts the budget's healthy pods in this view.
fn count_healthy(view: &View, budget: &Value, namespace: &str) -> i64 {
    let Some(labels) = selector(budget) else { return 0 };
    let counts = |pod: &&Arc<Object>| {
        let noted = budget["status"]["disruptedPods"].get(&*pod.key.name).is_some();
        pod.facet.deleting.is_none() && !noted && labels.matches(&pod.facet) && is_ready(pod)
    };
    i64::try_from(view.list("pods", Some(namespace)).filter(counts).count()).unwrap_or(i64::MAX)
}

fn is_ready(pod: &Object) -> bool {
    conditions::is_true(&pod.value(), POD_READY)
}
