//! The certificates of simulated peers. Keys are derived from the names, so they are the same in
//! every run.
use link::error::LinkError;
use link::peer::Peer;
use parking_lot::Mutex;
use pki::authority::{Authority, CertificateSubject, Identity, Key};
use pki::error::PkiError;
use pki::reset_secret::ResetSecret;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The prefix of an Ed25519 key's 32 bytes in PKCS #8 (RFC 8410, section 7).
const ED25519_HEAD: [u8; 16] =
    [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];

pub struct Identities {
    authority: Arc<Authority>,
    made: Mutex<BTreeMap<String, Identity>>,
}

impl Identities {
    #[must_use]
    pub fn new(authority: &Arc<Authority>) -> Self {
        Self { authority: authority.clone(), made: Mutex::default() }
    }

    /// Returns the peer's certificate and key, and for a member the secret for stateless resets.
    pub(super) fn of(&self, peer: &Peer) -> Result<(Identity, Option<ResetSecret>), LinkError> {
        let (holder, secret) = match peer {
            Peer::Member(name) => (
                CertificateSubject::Member { name: name.clone() },
                Some(self.authority.reset_secret(name)),
            ),
            Peer::Node(name) => (CertificateSubject::NewNode { name: name.clone() }, None),
            Peer::Anonymous => {
                return Err(LinkError::Pki(PkiError::Certificate(
                    "an anonymous peer has no certificate".into(),
                )));
            }
        };
        let mut made = self.made.lock();
        if let Some(identity) = made.get(&peer.to_string()) {
            return Ok((identity.clone(), secret));
        }
        let seed = blake3::hash(peer.to_string().as_bytes());
        let key = Key::of_der(&[&ED25519_HEAD[..], seed.as_bytes()].concat())?;
        let certificate_pem = self.authority.sign(&holder, &key.public_pem, rt::wall())?;
        let authority_pem = self.authority.certificate_pem().to_owned();
        let identity = Identity { authority_pem, certificate_pem, key_pem: key.private_pem };
        made.insert(peer.to_string(), identity.clone());
        Ok((identity, secret))
    }
}
