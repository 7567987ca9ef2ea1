//! `pods/eviction`: deletes a pod if its PodDisruptionBudget allows it. One command updates the
//! budget and deletes the pod, so a failed eviction costs nothing and two evictions cannot use the
//! same allowance. The disruption controller computes the allowance.
use crate::admission;
use crate::handlers::binding::created;
use crate::http::request::Response;
use crate::limits::WRITE_ATTEMPTS;
use crate::request::options::{DeleteOptions, delete_options, write_options};
use crate::resource::{MODIFIED, ResourceRequest, decode};
use crate::write::deletion::{self, DeleteOutcome};
use crate::write::submit::submit;
use api::kinds::core::pod::eviction::{consume_budget, set_disruption_target};
use api::status::Status;
use model::command::{Refusal, Write};
use model::object::Object;
use std::sync::Arc;
use store::view::View;

/// Evicts a pod, within its PodDisruptionBudget.
///
/// # Errors
/// 404; 429 while a budget does not allow it.
pub async fn evict(request: &ResourceRequest) -> Result<Response, Status> {
    let validation = write_options("CreateOptions", &request.query)?.validation;
    let decoded = decode::message(&request.http, "api.policy.v1.Eviction", validation)?;
    let (mut eviction, warnings) =
        decoded.map(|decoded| (decoded.value, decoded.warnings)).unwrap_or_default();
    let named = crate::resource::metadata::text(&eviction, "name");
    if !named.is_empty() && named != request.target.name {
        return Err(Status::bad_request("name in URL does not match name in Eviction object"));
    }
    let dry_run = delete_options(&request.query, eviction.get("deleteOptions"))?.dry_run;
    admission::admit_body(request, dry_run, &mut eviction).await?;
    let options = delete_options(&request.query, eviction.get("deleteOptions"))?;
    let options = DeleteOptions { dry_run, ..options };
    for attempt in 1..=WRITE_ATTEMPTS {
        let view = request.view_for_attempt(attempt).await?;
        let pod = view
            .get_key(&request.key(&request.target.name))
            .cloned()
            .ok_or_else(|| request.not_found())?;
        deletion::check_preconditions(request, &options, &pod)?;
        let mut writes = deletion_writes(request, &view, &options, &pod).await?;
        writes.extend(consume_budget(&*view, &pod, request.state.member().now())?);
        if writes.is_empty() || options.dry_run {
            return created(request).map(|answer| answer.warn(&warnings));
        }
        match submit(request, view.revision(), writes).await? {
            Ok(_) => return created(request).map(|answer| answer.warn(&warnings)),
            Err(refused) if refused.write == 0 && refused.refusal == Refusal::NotFound => {
                model::mark!("eviction-lost-race-with-deletion");
                return Err(request.not_found());
            }
            Err(_) => model::mark!("eviction-lost-race-and-retries"),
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
        set_disruption_target(value, rt::wall());
    }
    outcome.into_writes(request, pod)
}
