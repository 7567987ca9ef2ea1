//! Serves `history.rutter.dev/v1`. The crate debugger makes the answers.
mod changes;
mod explanations;
mod forecasts;
pub mod reading;
mod transactions;

use crate::http::request::Response;
use crate::request::resource::{ResourceRequest, not_allowed};
use api::status::Status;

/// Dispatches a request for one of the debugger's kinds.
///
/// # Errors
/// 405 for a verb that the kind lacks, or the handler's error.
pub async fn serve(request: &ResourceRequest, verb: &str) -> Result<Response, Status> {
    if !request.kind.has(verb) {
        return Err(not_allowed());
    }
    match &*request.kind.plural {
        "blames" | "changes" | "differences" | "timelines" | "versions" => {
            changes::serve(request, verb).await
        }
        "explanations" => explanations::create(request).await,
        "forecasts" => Box::pin(forecasts::create(request)).await,
        "restores" => Box::pin(transactions::create_restore(request)).await,
        "transactions" => Box::pin(transactions::create_transaction(request)).await,
        _ => Err(not_allowed()),
    }
}
