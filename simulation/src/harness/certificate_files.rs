//! The keys and certificates on the simulated machines.
use crate::world::trace::Node;
use control::authority::{AuthorityStore, MemberKeys};
use control::error::ControlError;
use link::error::LinkError;
use node::agent::{IdentityError, IdentityStore, NodeIdentity};
use parking_lot::{Mutex, MutexGuard};
use pki::authority::{Authority, Key};
use pki::error::PkiError;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The files of all machines. A write is atomic and durable.
#[derive(Clone, Default)]
pub(super) struct Certificates(Arc<Mutex<CertificateFiles>>);

#[derive(Default)]
pub(super) struct CertificateFiles {
    pub(super) authorities: BTreeMap<Node, Arc<Authority>>,
    pub(super) member_keys: BTreeMap<Node, MemberKeys>,
    pub(super) identities: BTreeMap<Node, NodeIdentity>,
    /// The rotations that faults have asked for, and those that have ended.
    pub(super) rotations: (u64, u64),
    /// A power-off has let all certificates expire.
    pub(super) have_expired: bool,
}

/// The files of one machine.
pub(super) struct MachineFiles(pub(super) Certificates, pub(super) Node);

impl Certificates {
    pub(super) fn lock(&self) -> MutexGuard<'_, CertificateFiles> {
        self.0.lock()
    }

    pub(super) fn of_member(&self, member: Node) -> Arc<dyn AuthorityStore> {
        Arc::new(MachineFiles(self.clone(), member))
    }

    /// Makes the agent start as if it had joined with a new token.
    pub(super) fn forget_identity(&self, agent: Node) {
        self.lock().identities.remove(&agent);
    }

    pub(super) fn record_expiry(&self) {
        self.lock().have_expired = true;
    }
}

impl AuthorityStore for MachineFiles {
    fn save_authority(&self, authority: &Authority) -> Result<(), ControlError> {
        self.0.lock().authorities.insert(self.1, Arc::new(authority.clone()));
        Ok(())
    }

    fn member_keys(&self) -> Result<Option<MemberKeys>, ControlError> {
        Ok(self.0.lock().member_keys.get(&self.1).cloned())
    }

    fn save_member_keys(&self, keys: &MemberKeys) -> Result<(), ControlError> {
        self.0.lock().member_keys.insert(self.1, keys.clone());
        Ok(())
    }
}

impl IdentityStore for MachineFiles {
    fn save(&self, identity: &NodeIdentity) -> Result<(), IdentityError> {
        self.0.lock().identities.insert(self.1, identity.clone());
        Ok(())
    }

    fn joining_key(&self) -> Result<Key, IdentityError> {
        Err(LinkError::Pki(PkiError::Token("simulated agents have none".into())).into())
    }
}
