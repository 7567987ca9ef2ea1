//! Answers an Explanation.
use crate::handlers::history::reading::with_past;
use crate::handlers::history::transactions::refusal_of;
use crate::http::request::Response;
use crate::limits::REPAIR_TRIAL_MAX;
use crate::request::options::FieldValidation;
use crate::resource::{ResourceRequest, decode, object};
use api::status::Status;
use debugger::why::answer::{Explanation, Question};
use serde_json::json;

/// Answers a question of `rutter why`, and tries the repair that it offers.
///
/// # Errors
/// 400 for an invalid spec, 404 for an unknown object or revision, or as `with_past`.
pub async fn create(request: &ResourceRequest) -> Result<Response, Status> {
    let mut explanation = decode::object(request, FieldValidation::Strict).await?.value;
    let question = serde_json::from_value::<Option<Question>>(explanation["spec"].clone());
    let question = question.map_err(|error| {
        Status::bad_request(format!("spec: {error}; see `kubectl explain explanation.spec`"))
    })?;
    let mut question = question.unwrap_or_default();
    if let Some(past) = &request.past {
        question.at.get_or_insert_with(|| past.revision().to_string());
    }

    let mut answer = explain(request, question.clone()).await?;
    // A later request may depend on the first, so only that one is tried.
    let first = answer.repair.as_ref().and_then(|repair| repair.requests.first());
    if let Some(first) =
        first.filter(|_| !answer.suspects.is_empty() && !request.state.config.is_recording)
        && let Some(Some(refusal)) =
            rt::timeout(REPAIR_TRIAL_MAX, Box::pin(refusal_of(request, first.clone()))).await
    {
        answer = explain(request, Question { refusal: Some(refusal), ..question }).await?;
    }
    explanation["status"] = json!(answer);
    if !explanation["metadata"].is_object() {
        explanation["metadata"] = json!({});
    }
    object::respond_value(request, 201, &explanation)
}

async fn explain(request: &ResourceRequest, question: Question) -> Result<Explanation, Status> {
    let namespace = request.target.namespace.clone();
    with_past(request, move |past| debugger::why::explain(past, &namespace, &question)).await
}
