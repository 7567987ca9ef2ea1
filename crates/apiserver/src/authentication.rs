//! Who asks, as far as they proved it. It decides nothing about what they may.
pub mod authenticator;
pub mod bearer;
pub mod bootstrap;
pub mod claims;
pub mod config;
pub mod issuer_discovery;
pub mod jwt;
pub mod keys;
pub mod oidc;
pub mod service_accounts;
pub mod signer;
pub mod token_cache;
pub mod token_request;
pub mod token_secret;
pub mod union;
pub mod webhook;

use crate::authorization;
use crate::http::request::Request;
use crate::identity::User;
use api::status::Status;
use hyper::HeaderMap;
use hyper::header::{AUTHORIZATION, SEC_WEBSOCKET_PROTOCOL};
use union::TokenAuthenticators;

/// The user that TLS proved, or else a token; nobody in particular where a path is open to everybody.
///
/// # Errors
/// 400 for a header that may hold a token and cannot be read, 401 if nothing was proved, or what should prove it is no good.
pub async fn who(chain: &TokenAuthenticators, request: &Request, path: &str) -> Result<User, Status> {
    for name in [AUTHORIZATION, SEC_WEBSOCKET_PROTOCOL] {
        request.credentials(&name)?;
    }
    if let Some(user) = &request.user {
        return Ok(user.clone());
    }
    match by_token(chain, &request.headers).await? {
        Some(user) => Ok(user),
        None if authorization::anonymous(path) => Ok(User::anonymous()),
        None => Err(unauthorized()),
    }
}

/// The user that a bearer token proves; `None` if the request has none.
///
/// # Errors
/// 401 if it proves nothing.
pub async fn by_token(chain: &TokenAuthenticators, headers: &HeaderMap) -> Result<Option<User>, Status> {
    let Some(token) = bearer::token(headers) else { return Ok(None) };
    match chain.known(&token, &[]).await {
        Ok(Some(known)) => Ok(Some(known.user)),
        Ok(None) => Err(unauthorized()),
        Err(why) => {
            // Who asks is not told: it may not be theirs to know.
            tracing::debug!(why, "a bearer token was refused");
            Err(unauthorized())
        }
    }
}

fn unauthorized() -> Status {
    Status::new(401, "Unauthorized", "Unauthorized")
}
