//! The `token` subresource of a ServiceAccount. A TokenRequest is not stored.
use crate::authentication::token_request;
use crate::encoding::{decode, object};
use crate::http::request::Response;
use crate::read::consistency;
use crate::request::options::write_options;
use crate::request::resource::ResourceRequest;
use crate::write::metadata;
use api::revision::Millis;
use api::status::Status;
use serde_json::{Value, json};

/// # Errors
/// 404 if the account does not exist; 400, 409 or 422 for an invalid request.
pub async fn request(call: &ResourceRequest) -> Result<Response, Status> {
    write_options("CreateOptions", &call.query)?;
    let mut request = decode::untyped(&call.request)?.unwrap_or_else(|| json!({}));
    identify(&mut request)?;
    let ResourceRequest { target, room, .. } = call;
    let wanted = token_request::wanted(&request, &target.namespace, &target.name)?;
    let view = consistency::for_write(room).await?;
    crate::admission::node_restriction::token(&call.user, &view, &target.namespace, &target.name, &request)?;
    let now = Millis(rt::wall());
    let seconds = wanted.seconds;
    let issued = token_request::issue(&view, &room.parts.trust.signer, wanted, now, rt::unique())?;
    if !request["metadata"].is_object() {
        request["metadata"] = json!({});
    }
    request["metadata"]["name"] = target.name.as_str().into();
    request["metadata"]["namespace"] = target.namespace.as_str().into();
    request["metadata"]["creationTimestamp"] = now.rfc3339().into();
    let bound = request["spec"]["boundObjectRef"].clone();
    request["spec"] = json!({"audiences": issued.audiences, "expirationSeconds": seconds, "boundObjectRef": bound});
    request["status"] = json!({"token": issued.token, "expirationTimestamp": issued.expires.rfc3339()});
    object::answer(call, 201, &request)
}

fn identify(request: &mut Value) -> Result<(), Status> {
    for (member, want) in [("apiVersion", "authentication.k8s.io/v1"), ("kind", "TokenRequest")] {
        match request[member].as_str().unwrap_or_default() {
            "" => request[member] = want.into(),
            have if have == want => {}
            _ => {
                let named = metadata::text(request, "name").to_owned();
                return Err(Status::bad_request(format!(
                    "the object {named:?} is not a TokenRequest in authentication.k8s.io/v1"
                )));
            }
        }
    }
    Ok(())
}
