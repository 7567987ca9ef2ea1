//! The interface of bearer token authenticators (Kubernetes' `authenticator.Token`).
use super::claim_expressions::ExpressionError;
use crate::encryption::MissingKey;
use crate::extension::outbound_https::FetchError;
use api::user::UserInfo;
use futures::future::BoxFuture;
use std::sync::Arc;

/// The user and audiences of a valid token. A token without audiences is valid for the API server's
/// own audience.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenInfo {
    pub user: UserInfo,
    pub audiences: Vec<String>,
}

/// `Ok(None)`: the authenticator does not recognize the token. `Err`: the reason for rejecting it.
pub type TokenResult = Result<Option<TokenInfo>, TokenError>;

/// The texts are those of Kubernetes, which a TokenReview returns.
#[derive(Clone, Debug, thiserror::Error)]
pub enum TokenError {
    /// The token has failed a check, which the text names.
    #[error("{0}")]
    Invalid(String),
    #[error("oidc: fetching keys {0}")]
    IssuerKeys(#[source] Arc<FetchError>),
    #[error("oidc: error evaluating {what}: {source}")]
    Expression { what: &'static str, source: ExpressionError },
    #[error("oidc: evaluating expressions was interrupted")]
    Interrupted,
    #[error(transparent)]
    Webhook(Arc<FetchError>),
    #[error("{}", .0.0)]
    Unavailable(#[from] consensus::Unavailable),
    #[error(transparent)]
    Secret(Arc<MissingKey>),
    #[error("[{}]", Vec::from_iter(.0.iter().map(Self::to_string)).join(", "))]
    Several(Vec<Self>),
}

pub trait Authenticator: Send + Sync {
    /// Checks `token`. If the token has audiences, one of them must be in `audiences`.
    ///
    /// # Errors
    /// Kubernetes' message, if the authenticator recognizes the token and it is invalid.
    fn authenticate<'a>(
        &'a self,
        token: &'a str,
        audiences: &'a [String],
    ) -> BoxFuture<'a, TokenResult>;
}
