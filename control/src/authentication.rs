//! Builds the API server's authentication configuration: the CA, the token signing key derived from
//! it, and the operator's OIDC and webhook files.
use crate::config::Config;
use crate::error::{Cause, ControlError, PathError};
use apiserver::authentication::authenticator::Authenticator;
use apiserver::authentication::cluster_keys::ClusterKeys;
use apiserver::authentication::config;
use apiserver::authentication::front_proxy::{CLIENT_NAME, FrontProxy};
use apiserver::authentication::signer::Signer;
use apiserver::authentication::union::AuthenticationConfig;
use apiserver::extension::client::ClientCertificate;
use pki::authority::Authority;
use std::path::Path;
use std::sync::Arc;

/// The signer of service account tokens, identical on all members.
pub(crate) fn signer(authority: &Authority) -> Arc<Signer> {
    Arc::new(Signer::from_seed(&authority.token_seed()))
}

/// The client certificate for aggregated API servers, identical on all members.
pub(crate) fn front_proxy(authority: &Authority) -> Result<FrontProxy, ControlError> {
    let identity = pki::front_proxy::identity(authority, CLIENT_NAME)?;
    let certificate = identity.certificate_pem.into();
    let key = identity.key_pem.into();
    let client = ClientCertificate { certificate, key };
    Ok(FrontProxy { client, authority_pem: identity.authority_pem })
}

/// What the API server takes from the CA. Aggregated API servers learn a new front proxy CA during
/// a rotation, and see its client certificate only afterwards.
pub(crate) fn cluster_keys(authority: &Authority) -> Result<ClusterKeys, ControlError> {
    let mut proxy = front_proxy(authority.established())?;
    if authority.previous().is_some() {
        proxy.authority_pem.insert_str(0, &front_proxy(authority)?.authority_pem);
    }
    Ok(ClusterKeys {
        signer: signer(authority),
        previous_signer: authority.previous().map(|old| Signer::from_seed(&old.token_seed())),
        authority_pem: authority.published_pem().into(),
        front_proxy: Some(proxy),
        withdrawn: authority.withdrawn(),
    })
}

/// Combines the cluster's keys with the operator's authenticators, `others`.
pub(crate) fn of(keys: &ClusterKeys, others: Vec<Arc<dyn Authenticator>>) -> AuthenticationConfig {
    let signer = keys.signer.clone();
    let authority_pem = keys.authority_pem.clone();
    AuthenticationConfig { signer, authority_pem, others }
}

/// Loads the configured OIDC and webhook authenticators.
///
/// # Errors
/// If a file is unreadable or invalid.
pub(crate) fn others(config: &Config) -> Result<Vec<Arc<dyn Authenticator>>, ControlError> {
    let mut all = Vec::new();
    let read = |path: &Path| rt::input::read_text(path);
    if let Some(path) = &config.issuers {
        let text = read(path).map_err(|error| wrong(path, error))?;
        all.extend(config::issuers(&text).map_err(|error| wrong(path, error))?);
    }
    if let Some(path) = &config.webhook {
        let text = read(path).map_err(|error| wrong(path, error))?;
        // Paths in a kubeconfig are relative to its directory.
        let base = path.parent().unwrap_or(Path::new("."));
        let beside = |name: &str| read(&base.join(name));
        all.push(config::webhook(&text, &beside).map_err(|error| wrong(path, error))?);
    }
    Ok(all)
}

fn wrong(path: &Path, cause: impl Into<Cause>) -> ControlError {
    ControlError::Trust(PathError::new(path, cause))
}
