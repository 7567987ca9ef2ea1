//! The interface of bearer token authenticators (Kubernetes' `authenticator.Token`).
use api::user::UserInfo;
use futures::future::BoxFuture;

/// The user and audiences of a valid token. A token without audiences is valid for the API server's
/// own audience.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenInfo {
    pub user: UserInfo,
    pub audiences: Vec<String>,
}

/// `Ok(None)`: the authenticator does not recognize the token. `Err`: the reason for rejecting it.
pub type TokenResult = Result<Option<TokenInfo>, String>;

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
