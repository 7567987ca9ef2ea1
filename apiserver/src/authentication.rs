//! Authentication: finds the user of a request from its client certificate or bearer token.
pub mod agent;
pub mod authenticator;
pub(crate) mod bootstrap;
mod claim_expressions;
pub mod claims;
pub mod cluster_keys;
pub mod config;
mod config_error;
pub mod front_proxy;
pub(crate) mod issuer_discovery;
pub mod jwt;
pub mod keys;
pub(crate) mod oidc;
pub(crate) mod service_accounts;
pub mod signer;
pub(crate) mod token_cache;
pub mod token_request;
pub mod union;
pub(crate) mod webhook;
pub mod x509;

use crate::http::bearer;
use crate::http::request::Request;
use crate::request::public_paths;
use api::status::{Reason, Status};
use api::user::UserInfo;
use authenticator::TokenError;
use hyper::HeaderMap;
use hyper::header::{AUTHORIZATION, SEC_WEBSOCKET_PROTOCOL};
use union::TokenAuthenticators;

/// Returns the user of the client certificate, or else of the bearer token, or else the anonymous
/// user if the path is public.
///
/// # Errors
/// 400 for an unreadable credential header, 401 for missing or invalid credentials.
pub(crate) async fn authenticate(
    authenticators: &TokenAuthenticators,
    request: &Request,
    path: &str,
) -> Result<UserInfo, Status> {
    for name in [AUTHORIZATION, SEC_WEBSOCKET_PROTOCOL] {
        request.credentials(&name)?;
    }
    if let Some(user) = &request.user {
        return Ok(user.clone());
    }
    match authenticate_token(authenticators, &request.headers).await? {
        Some(user) => Ok(user),
        None if public_paths::allows_anonymous(path) => Ok(UserInfo::anonymous()),
        None => Err(unauthorized()),
    }
}

/// Returns the user of the bearer token; `None` if the request has no token.
///
/// # Errors
/// 401 for an invalid token, and 503 if this member cannot tell.
pub(crate) async fn authenticate_token(
    authenticators: &TokenAuthenticators,
    headers: &HeaderMap,
) -> Result<Option<UserInfo>, Status> {
    let Some(token) = bearer::token(headers) else { return Ok(None) };
    match authenticators.authenticate(&token, &[]).await {
        Ok(Some(info)) => Ok(Some(info.user)),
        Ok(None) => Err(unauthorized()),
        // After a 401, clients discard their token, or ask their user to log in again.
        Err(TokenError::Unavailable(error)) => Err(Status::unavailable(error.to_string())),
        Err(error) => {
            // The reason could leak information, so the client does not get it.
            tracing::debug!(%error, "rejected a bearer token");
            Err(unauthorized())
        }
    }
}

fn unauthorized() -> Status {
    Status::new(401, Reason::Unauthorized, "Unauthorized")
}
