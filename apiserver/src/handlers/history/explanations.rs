//! Answers an Explanation.
use crate::handlers::history::reading::with_past;
use crate::http::request::Response;
use crate::request::options::FieldValidation;
use crate::resource::{ResourceRequest, decode, object};
use api::status::Status;
use debugger::why::answer::Question;
use serde_json::json;

/// Answers a question of `rutter why`.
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

    let namespace = request.target.namespace.clone();
    let answering =
        with_past(request, move |past| debugger::why::explain(past, &namespace, &question));
    explanation["status"] = json!(answering.await?);
    if !explanation["metadata"].is_object() {
        explanation["metadata"] = json!({});
    }
    object::respond_value(request, 201, &explanation)
}
