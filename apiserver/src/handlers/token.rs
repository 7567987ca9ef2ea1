//! The `token` subresource of a ServiceAccount. A TokenRequest is not stored.
use crate::admission::{self, node_restriction};
use crate::authentication::token_request;
use crate::authorization;
use crate::http::request::Response;
use crate::limits::TOKEN_SECONDS;
use crate::request::options::write_options;
use crate::resource::{ResourceRequest, access, decode, metadata, object};
use api::authorization::AuthorizationAttributes;
use api::status::Status;
use serde_json::{Value, json};

/// Answers a TokenRequest for a service account.
///
/// # Errors
/// 404 if the account does not exist; 400, 409 or 422 for an invalid request.
pub async fn issue(request: &ResourceRequest) -> Result<Response, Status> {
    let options = write_options("CreateOptions", &request.query)?;
    let mut body = decode::untyped(&request.http)?.unwrap_or_else(|| json!({}));
    check_type_meta(&mut body)?;
    for (part, field, default) in [
        ("metadata", "name", json!(request.target.name)),
        ("spec", "expirationSeconds", json!(TOKEN_SECONDS)),
    ] {
        if matches!(body[part], Value::Null | Value::Object(_)) && body[part][field].is_null() {
            body[part][field] = default;
        }
    }
    admission::admit_body(request, options.dry_run, &mut body).await?;
    let ResourceRequest { target, state, .. } = request;
    let spec = token_request::parse_spec(&body, &target.namespace, &target.name)?;
    let view = request.view();
    if let Some(node) = node_restriction::restricted_node(&request.user) {
        let may = |attributes: &AuthorizationAttributes<'_>| {
            authorization::authorize_at(state, &view, &request.user, attributes).is_ok()
        };
        node_restriction::tokens::check(&view, node, &spec, &may)?;
    }
    let now = state.member().now();
    let seconds = spec.seconds;
    let issued = token_request::issue(&view, &state.keys.get().signer, spec, now, rt::unique())?;
    access::record_token(request, seconds.try_into().ok()).await;
    if !body["metadata"].is_object() {
        body["metadata"] = json!({});
    }
    body["metadata"]["name"] = target.name.as_str().into();
    body["metadata"]["namespace"] = target.namespace.as_str().into();
    body["metadata"]["creationTimestamp"] = now.rfc3339().into();
    let bound = body["spec"]["boundObjectRef"].clone();
    body["spec"] = json!({
        "audiences": issued.audiences, "expirationSeconds": seconds, "boundObjectRef": bound,
    });
    body["status"] =
        json!({"token": issued.token, "expirationTimestamp": issued.expires.rfc3339()});
    object::respond_value(request, 201, &body)
}

fn check_type_meta(body: &mut Value) -> Result<(), Status> {
    for (field, want) in [("apiVersion", "authentication.k8s.io/v1"), ("kind", "TokenRequest")] {
        match body[field].as_str().unwrap_or_default() {
            "" => body[field] = want.into(),
            have if have == want => {}
            _ => {
                let named = metadata::text(body, "name").to_owned();
                return Err(Status::bad_request(format!(
                    "the object {named:?} is not a TokenRequest in authentication.k8s.io/v1"
                )));
            }
        }
    }
    Ok(())
}
