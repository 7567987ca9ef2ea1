//! Tries all token authenticators in order (Kubernetes' `authentication/token/union`).
use super::authenticator::{Authenticator, TokenError, TokenInfo, TokenResult};
use super::bootstrap::BootstrapTokens;
use super::cluster_keys::SharedKeys;
use super::service_accounts::ServiceAccounts;
use super::signer::Signer;
use crate::encryption::Keys;
use api::cluster_network::ClusterNetwork;
use consensus::Member;
use std::sync::{Arc, OnceLock};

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
    member: Member,
    /// The audience of the API itself, once the member has applied the cluster's first objects.
    own: OnceLock<String>,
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
            member: member.clone(),
            own: OnceLock::new(),
        }
    }

    /// The view of a member that has just started may be too old to name the cluster's domain.
    async fn find_own_audience(&self) -> Result<String, TokenError> {
        let view = self.member.view();
        if let Some(network) = ClusterNetwork::read_if_founded(&*view) {
            return Ok(self.own.get_or_init(|| network.issuer()).clone());
        }
        Ok(ClusterNetwork::read(&*self.member.linearizable().await?).issuer())
    }

    /// Checks `token` for `audiences`, or for the API server's audience if that list is empty.
    ///
    /// # Errors
    /// The reasons of all authenticators that rejected the token.
    pub(crate) async fn authenticate(&self, token: &str, audiences: &[String]) -> TokenResult {
        let own = match self.own.get() {
            Some(own) => own,
            None => &Box::pin(self.find_own_audience()).await?,
        };
        let requested = if audiences.is_empty() { std::slice::from_ref(own) } else { audiences };
        let mut errors = Vec::new();
        for each in &self.all {
            match each.authenticate(token, requested).await {
                Ok(Some(info)) if !info.audiences.is_empty() => return Ok(Some(info)),
                Ok(Some(TokenInfo { user, .. })) => {
                    let both: Vec<String> =
                        requested.iter().filter(|each| *each == own).cloned().collect();
                    if !both.is_empty() {
                        return Ok(Some(TokenInfo { user, audiences: both }));
                    }
                }
                Ok(None) => {}
                // The token may be valid, so this must not look like a rejection.
                Err(error @ TokenError::Unavailable(_)) => return Err(error),
                Err(error) => errors.push(error),
            }
        }
        match errors.len() {
            0 => Ok(None),
            1 => Err(errors.swap_remove(0)),
            _ => Err(TokenError::Several(errors)),
        }
    }
}
