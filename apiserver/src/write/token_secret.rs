//! Secrets that hold a legacy service account token. Every member has the signing key, so the token
//! is filled in when the Secret is written, and not later by a controller. It is valid as long as
//! the Secret contains it.
use crate::authentication::claims::{Claims, NameAndUid};
use crate::authentication::cluster_keys::ClusterKeys;
use crate::resource::{ResourceRequest, metadata};
use api::kinds::core::service_account::{ACCOUNT_NAME, ACCOUNT_UID, TOKEN_SECRET};
use api::status::Status;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use model::object::Object;
use serde_json::{Value, json};
use std::sync::Arc;
use store::view::View;

/// Completes `object` if it is a service account token Secret. Returns whether it is such a Secret
/// and came without a token.
pub fn prepare(request: &ResourceRequest, view: &View, object: &mut Value) -> bool {
    if &*request.kind.resource != api::kinds::core::secret::STRATEGY.resource
        || object["type"] != TOKEN_SECRET
    {
        return false;
    }
    let lacks_token = object["data"]["token"].as_str().unwrap_or_default().is_empty();
    fill(view, &request.state.keys.get(), object);
    lacks_token
}

/// Removes the token from a decoded Secret.
pub fn hide_token(secret: &mut Value) {
    if let Some(data) = secret["data"].as_object_mut() {
        data.remove("token");
    }
}

/// Returns a copy of a stored Secret that lacks the token.
///
/// # Errors
/// 500 if it cannot be encoded again, which would be a bug.
pub fn without_token(secret: &Object) -> Result<Arc<Object>, Status> {
    let mut value = secret.value();
    hide_token(&mut value);
    let body = api::kinds::body(&secret.key.resource, &value)
        .map_err(|error| Status::internal(error.to_string()))?;
    Ok(Arc::new(body.join(secret.key.clone(), secret.uid, secret.created, secret.revision)))
}

/// Adds the missing token, namespace and CA certificate to a token Secret. Does nothing if the
/// service account does not exist.
fn fill(view: &View, keys: &ClusterKeys, secret: &mut Value) {
    let namespace = metadata::text(secret, "namespace").to_owned();
    let name = metadata::text(secret, "name").to_owned();
    let account =
        secret["metadata"]["annotations"][ACCOUNT_NAME].as_str().unwrap_or_default().to_owned();
    let Some(found) = view.get("serviceaccounts", &namespace, &account) else { return };
    let uid = found.uid.to_string();
    match secret["metadata"]["annotations"][ACCOUNT_UID].as_str().unwrap_or_default() {
        "" => secret["metadata"]["annotations"][ACCOUNT_UID] = uid.as_str().into(),
        // The Secret belongs to an earlier account of the same name.
        known if known != uid => return,
        _ => {}
    }
    if !secret["data"].is_object() {
        secret["data"] = json!({});
    }

    fill_field(secret, "namespace", || namespace.clone());
    if !keys.authority_pem.is_empty() {
        fill_field(secret, "ca.crt", || keys.authority_pem.to_string());
    }
    fill_field(secret, "token", || {
        let account = NameAndUid { name: account.clone(), uid: uid.clone() };
        let secret = Some(NameAndUid { name: name.clone(), uid: String::new() });
        // Signing is deterministic, so a revoked token would otherwise be issued again.
        let id = model::object::Uid(rt::unique()).to_string();
        keys.signer.sign(
            &Claims { id, namespace: namespace.clone(), account, secret, ..Claims::default() }
                .to_value(),
        )
    });
}

/// Sets one field of the Secret's data, unless it has a value. `make` runs only if it is needed.
fn fill_field(secret: &mut Value, field: &str, make: impl FnOnce() -> String) {
    if secret["data"][field].as_str().unwrap_or_default().is_empty() {
        secret["data"][field] = STANDARD.encode(make()).into();
    }
}
