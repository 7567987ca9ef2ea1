//! Tries all token authenticators in order (Kubernetes' `authentication/token/union`).
use super::authenticator::{Authenticator, TokenInfo, TokenResult};
use super::bootstrap::BootstrapTokens;
use super::cluster_keys::SharedKeys;
use super::service_accounts::ServiceAccounts;
use super::signer::{ISSUER, Signer};
use crate::encryption::Keys;
use consensus::Member;
use std::sync::Arc;

/// The first keys and the external authenticators of an API server.
#[derive(Clone)]
pub struct AuthenticationConfig {
    /// Signs service account tokens. All members have the same key.
    pub signer: Arc<Signer>,
    /// The cluster's CA certificate (PEM); empty if unknown.
    pub authority_pem: Arc<str>,
    /// OIDC and webhook authenticators, tried after the built-in ones.
    pub others: Vec<Arc<dyn Authenticator>>,
}

impl Default for AuthenticationConfig {
    /// Uses a random signing key: suitable only for a standalone server.
    fn default() -> Self {
        Self { signer: Arc::new(Signer::random()), authority_pem: "".into(), others: Vec::new() }
    }
}

pub(crate) struct TokenAuthenticators {
    all: Vec<Arc<dyn Authenticator>>,
    /// The audiences of the API itself.
    own: Vec<String>,
}

impl TokenAuthenticators {
    #[must_use]
    pub fn new(
        member: &Member,
        keys: SharedKeys,
        authentication: &AuthenticationConfig,
        secrets: &Keys,
    ) -> Self {
        let accounts: Arc<dyn Authenticator> =
            Arc::new(ServiceAccounts::new(member.clone(), keys, secrets.clone()));
        let bootstrap: Arc<dyn Authenticator> =
            Arc::new(BootstrapTokens::new(member.clone(), secrets.clone()));
        Self {
            all: [accounts, bootstrap]
                .into_iter()
                .chain(authentication.others.iter().cloned())
                .collect(),
            own: vec![ISSUER.to_owned()],
        }
    }

    /// Checks `token` for `audiences`, or for the API server's audience if that list is empty.
    ///
    /// # Errors
    /// The reasons of all authenticators that rejected the token.
    pub(crate) async fn authenticate(&self, token: &str, audiences: &[String]) -> TokenResult {
        let requested = if audiences.is_empty() { &self.own } else { audiences };
        let mut errors = Vec::new();
        for each in &self.all {
            match each.authenticate(token, requested).await {
                Ok(Some(info)) if !info.audiences.is_empty() => return Ok(Some(info)),
                Ok(Some(TokenInfo { user, .. })) => {
                    let both: Vec<String> =
                        requested.iter().filter(|each| self.own.contains(each)).cloned().collect();
                    if !both.is_empty() {
                        return Ok(Some(TokenInfo { user, audiences: both }));
                    }
                }
                Ok(None) => {}
                Err(error) => errors.push(error),
            }
        }
        match errors.len() {
            0 => Ok(None),
            1 => Err(errors.swap_remove(0)),
            _ => Err(format!("[{}]", errors.join(", "))),
        }
    }
}
