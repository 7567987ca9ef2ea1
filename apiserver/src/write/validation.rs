//! Validates the object of a write: inline, or on another thread if its expressions are costly.
use crate::resource::ResourceRequest;
use api::status::Status;
use api::validation::{self, Change};
use cel::Effort;
use serde_json::Value;

/// Validates a new object, or with `old` an update. Returns warnings.
///
/// # Errors
/// 422 with all field errors.
pub(super) async fn validate(
    request: &ResourceRequest,
    old: Option<&Value>,
    new: &Value,
) -> Result<Vec<String>, Status> {
    // The first attempt borrows the objects, so that most writes copy nothing.
    let effort = Effort::inline();
    let rules = request.state.config.rules;
    let change = Change { old, new, subresource: &request.target.subresource, rules };
    match validation::check(&request.kind, change, &effort) {
        // The expressions were cut short, so the result says nothing.
        _ if effort.is_exhausted() => {}
        result => return result,
    }
    Box::pin(validate_on_thread(request, change, effort)).await
}

/// Validates again on a worker thread, which needs its own copies of the objects.
async fn validate_on_thread(
    request: &ResourceRequest,
    change: Change<'_>,
    mut exhausted: Effort,
) -> Result<Vec<String>, Status> {
    let old = change.old.cloned();
    let new = change.new.clone();
    let kind = request.kind.clone();
    let subresource = change.subresource.to_owned();
    let rules = change.rules;
    let work = move |effort: &Effort| {
        let change = Change { old: old.as_ref(), new: &new, subresource: &subresource, rules };
        validation::check(&kind, change, effort)
    };
    request.state.workers.run(&request.holder, &mut exhausted, work).await?
}
