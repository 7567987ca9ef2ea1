//! The keys and certificates that an API server takes from the cluster's CA. They change while the
//! server runs, when the CA is rotated.
use super::keys::PublicKey;
use super::signer::Signer;
use crate::authentication::front_proxy::FrontProxy;
use parking_lot::RwLock;
use std::sync::Arc;

pub struct ClusterKeys {
    /// Signs service account tokens.
    pub signer: Arc<Signer>,
    /// During a rotation, the tokens of the old key are valid too.
    pub previous_signer: Option<Signer>,
    /// The trusted CA certificates (PEM); empty if unknown.
    pub authority_pem: Arc<str>,
    pub front_proxy: Option<FrontProxy>,
    /// CA certificates (PEM) that are removed from the ConfigMaps that publish them.
    pub withdrawn: Vec<String>,
}

impl ClusterKeys {
    /// The keys that verify service account tokens.
    pub(crate) fn public(&self) -> impl Iterator<Item = &PublicKey> {
        std::iter::once(&*self.signer).chain(&self.previous_signer).map(Signer::key)
    }
}

/// Clones share the keys.
#[derive(Clone)]
pub(crate) struct SharedKeys(Arc<RwLock<Arc<ClusterKeys>>>);

impl SharedKeys {
    pub(crate) fn new(keys: ClusterKeys) -> Self {
        Self(Arc::new(RwLock::new(Arc::new(keys))))
    }

    pub(crate) fn get(&self) -> Arc<ClusterKeys> {
        self.0.read().clone()
    }

    pub(crate) fn is(&self, keys: &Arc<ClusterKeys>) -> bool {
        Arc::ptr_eq(&self.0.read(), keys)
    }

    pub(crate) fn set(&self, keys: ClusterKeys) {
        *self.0.write() = Arc::new(keys);
    }
}
