//! Service account issuer discovery (OpenID Connect Discovery 1.0, KEP-1393): lets external systems
//! verify the cluster's tokens.
use crate::authentication::cluster_keys::ClusterKeys;
use crate::authentication::keys::PublicKey;
use crate::http::request::{Content, JSON, Response};
use api::status::{Reason, Status};
use hyper::header::{CACHE_CONTROL, HeaderValue};
use serde_json::json;

/// The paths of the two documents.
pub const CONFIGURATION: &str = "/.well-known/openid-configuration";
pub const KEYS: &str = "/openid/v1/jwks";
/// The keys change only with the cluster's CA, so clients may cache them for an hour.
const CACHE_POLICY: &str = "public, max-age=3600";
const KEY_SET: &str = "application/jwk-set+json";

#[must_use]
pub fn configuration(issuer: &str) -> Response {
    let body = json!({
        "issuer": issuer, "jwks_uri": format!("{issuer}{KEYS}"),
        "response_types_supported": ["id_token"],
        "subject_types_supported": ["public"],
        "id_token_signing_alg_values_supported": ["ES256"],
    });
    Response::new(200, JSON, Content::Whole(body.to_string().into()))
        .with(CACHE_CONTROL, CACHE_POLICY)
}

/// Serves the public keys of service account tokens.
///
/// # Errors
/// 406 if the client does not accept a JWK set.
pub fn key_set(accept: Option<&str>, keys: &ClusterKeys) -> Result<Response, Status> {
    let mut accepted = accept
        .unwrap_or("*/*")
        .split(',')
        .map(|clause| clause.split(';').next().unwrap_or_default().trim());
    if !accepted.any(|media| matches!(media, "" | "*/*" | "application/*" | KEY_SET)) {
        let message = format!("406: Not Acceptable\n\nAvailable representations: {KEY_SET}");
        return Err(Status::new(406, Reason::NotAcceptable, message).detailed());
    }
    let body = json!({"keys": Vec::from_iter(keys.public().map(PublicKey::to_jwk))}).to_string();
    Ok(Response::new(200, HeaderValue::from_static(KEY_SET), Content::Whole(body.into()))
        .with(CACHE_CONTROL, CACHE_POLICY))
}
