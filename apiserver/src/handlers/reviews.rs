//! The review kinds, which are evaluated but not stored: access, rules, user and token reviews.
mod access;
mod rules;

use crate::admission;
use crate::authentication::authenticator::TokenError;
use crate::http::request::Response;
use crate::resource::{ResourceRequest, decode, object};
use api::status::Status;
use serde_json::{Value, json};

/// Answers a review, which is not stored.
///
/// # Errors
/// 400 for a body that is not a review, 413 for a large one, 422 for an invalid spec.
pub async fn review(request: &ResourceRequest) -> Result<Response, Status> {
    decode::check_small(&request.http)?;
    let decoded = decode::object(request, crate::request::options::FieldValidation::Ignore).await?;
    let mut review = decoded.value;
    admission::admit_body(request, request.query.get("dryRun").is_some(), &mut review).await?;
    review["status"] = match &*request.kind.kind {
        "SelfSubjectAccessReview" | "SubjectAccessReview" | "LocalSubjectAccessReview" => {
            access::evaluate(request, &mut review).await?
        }
        "SelfSubjectRulesReview" => rules::evaluate(request, &review["spec"])?,
        "SelfSubjectReview" => json!({"userInfo": request.user.to_value()}),
        "TokenReview" => review_token(request, &review["spec"]).await?,
        _ => return Err(crate::resource::not_allowed()),
    };
    if !review["metadata"].is_object() {
        review["metadata"] = json!({});
    }
    review["metadata"]["creationTimestamp"] = if &*request.kind.kind == "SelfSubjectReview" {
        rt::wall().rfc3339().into()
    } else {
        Value::Null
    };
    object::respond_value(request, 201, &review)
}

/// The status of a TokenReview.
async fn review_token(request: &ResourceRequest, spec: &Value) -> Result<Value, Status> {
    let text = spec["token"].as_str().filter(|token| !token.is_empty());
    let text = text.ok_or_else(|| {
        Status::bad_request("token is required for TokenReview in authentication")
    })?;
    let audiences = spec["audiences"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let audiences: Vec<String> = audiences.map(str::to_owned).collect();
    Ok(match request.state.authenticators.authenticate(text, &audiences).await {
        Ok(Some(info)) => {
            json!({
                "authenticated": true, "user": info.user.to_value(), "audiences": info.audiences,
            })
        }
        Ok(None) => json!({"user": {}, "error": "invalid bearer token"}),
        Err(TokenError::Unavailable(error)) => return Err(Status::unavailable(error.to_string())),
        Err(reason) => json!({"user": {}, "error": reason.to_string()}),
    })
}
