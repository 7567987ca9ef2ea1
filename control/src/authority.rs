//! A member's view of the cluster's CA, which a rotation replaces while the member runs.
//!
//! The log holds the CA's public parts, and the new key encrypted for each member (`record`). The
//! operator writes each step of a rotation in one command (`rotation`), and each member follows
//! (`keeper`).
//!
//! A rotation has two steps. After the first, members trust both CAs, and nodes renew their
//! certificates. The second ends the trust in the old CA. Three rules hold throughout:
//!
//! - A member saves a CA before it uses it, and reports it only then. So a restart never takes a
//!   member back behind the step that the operator has seen.
//! - The new key goes to no new member or backup while the old CA is trusted, because a stolen old
//!   key would otherwise obtain the new one (`CurrentAuthority::exportable`).
//! - A rotation and a join exclude each other, because a member that joins in between would get no
//!   new key. Both write the record first, so the log decides which one waits (`Record::joining`).
pub(crate) mod csr_signer;
pub(crate) mod keeper;
pub(crate) mod record;

use crate::authentication;
use crate::error::ControlError;
use crate::limits::OLD_REQUESTS_GRACE;
use apiserver::authentication::signer::Signer;
use parking_lot::{Mutex, MutexGuard};
use pki::authority::Authority;
use pki::sealing::SealingKey;
use rt::monitor::Metric;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::Notify;

pub(crate) const EXPIRATION: Metric = Metric::gauge(
    "rutter_certificate_expiration_timestamp_seconds",
    "When a certificate of this member expires: api, admin (admin.kubeconfig) or authority.",
);
/// The annotation in which the leader records that a node uses a new CA, by its fingerprint.
pub(crate) const NODE_AUTHORITY: &str = "rutter.dev/authority";

/// Where a member keeps its keys. Each write is atomic and durable.
pub trait AuthorityStore: Send + Sync {
    /// Saves the CA durably.
    ///
    /// # Errors
    /// If it cannot be written.
    fn save_authority(&self, authority: &Authority) -> Result<(), ControlError>;
    /// Reads the members' keys; `None` if none were saved.
    ///
    /// # Errors
    /// If they cannot be read.
    fn member_keys(&self) -> Result<Option<MemberKeys>, ControlError>;
    /// Saves the members' keys durably.
    ///
    /// # Errors
    /// If they cannot be written.
    fn save_member_keys(&self, keys: &MemberKeys) -> Result<(), ControlError>;
}

/// The keys for which a new CA's key is encrypted.
#[derive(Clone, Serialize, Deserialize)]
pub struct MemberKeys {
    own: SealingKey,
    /// The first public key that was seen for each member id. A holder of the CA's key can pose as
    /// a member and change the log, but not this.
    known: BTreeMap<u64, String>,
}

/// The CA that a member uses now. Clones share it.
#[derive(Clone)]
pub struct CurrentAuthority(Arc<(Mutex<Held>, Notify)>);

struct Held {
    authority: Arc<Authority>,
    signer: Arc<Signer>,
    /// When the CA last changed in this process.
    changed: Option<rt::Instant>,
    known: BTreeMap<u64, String>,
}

impl CurrentAuthority {
    #[must_use]
    pub fn new(authority: Arc<Authority>) -> Self {
        let signer = authentication::signer(&authority);
        let held = Held { authority, signer, changed: None, known: BTreeMap::new() };
        Self(Arc::new((Mutex::new(held), Notify::new())))
    }

    /// The public key that this member first saw for the member `id`.
    pub(crate) fn known_key(&self, id: u64) -> Option<String> {
        self.held().known.get(&id).cloned()
    }

    fn held(&self) -> MutexGuard<'_, Held> {
        self.0.0.lock()
    }

    #[must_use]
    pub fn get(&self) -> Arc<Authority> {
        self.held().authority.clone()
    }

    /// The CA, and the signer of service account tokens that is derived from it.
    pub(crate) fn with_signer(&self) -> (Arc<Authority>, Arc<Signer>) {
        let held = self.held();
        (held.authority.clone(), held.signer.clone())
    }

    /// Returns the CA for a request that leads to its key: a member's token, a join or a backup.
    ///
    /// # Errors
    /// During a rotation, because the request may come from a holder of the old key.
    pub fn exportable(&self) -> Result<Arc<Authority>, RotationInProgress> {
        let held = self.held();

        // Just after a rotation, a request that the old CA has authenticated may still run.
        let is_recent = held.changed.is_some_and(|at| rt::now().since(at) < OLD_REQUESTS_GRACE);
        if held.authority.previous().is_some() || is_recent {
            return Err(RotationInProgress);
        }
        Ok(held.authority.clone())
    }

    fn set(&self, authority: Arc<Authority>) {
        let signer = authentication::signer(&authority);
        let mut held = self.held();
        if held.authority.previous().is_some() {
            held.changed = Some(rt::now());
        }
        held.authority = authority;
        held.signer = signer;
        drop(held);
        self.0.1.notify_waiters();
    }

    /// Waits until the CA satisfies `wanted`.
    pub(crate) async fn until(&self, wanted: impl Fn(&Arc<Authority>) -> bool) {
        loop {
            // A `Notified` receives `notify_waiters` from its creation, so no change is missed.
            let changed = self.0.1.notified();
            if wanted(&self.get()) {
                return;
            }
            changed.await;
        }
    }
}

/// The CA's key is not handed out now.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error(
    "the certificate authority is being rotated, so its key goes to nobody new; try again after \
     `rutter authority finish`"
)]
pub struct RotationInProgress;
