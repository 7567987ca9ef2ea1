//! Serves `history.rutter.dev/v1`. The crate debugger makes the answers.
pub mod changes;
mod explanations;
mod forecasts;
pub mod reading;
mod transactions;

use crate::http::request::Response;
use crate::resource::{ResourceRequest, not_allowed};
use api::status::Status;

/// Answers a POST of one of the debugger's kinds.
///
/// # Errors
/// 405 for a kind that cannot be created, or the handler's error.
pub async fn create(request: &ResourceRequest) -> Result<Response, Status> {
    match &*request.kind.plural {
        "explanations" => explanations::create(request).await,
        "forecasts" => Box::pin(forecasts::create(request)).await,
        "restores" => Box::pin(transactions::create_restore(request)).await,
        "transactions" => Box::pin(transactions::create_transaction(request)).await,
        _ => Err(not_allowed()),
    }
}
