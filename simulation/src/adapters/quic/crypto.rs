//! A deterministic TLS provider: ring's ciphers and signatures, with seeded random numbers and an
//! insecure key exchange.
use rustls::crypto::{
    ActiveKeyExchange, CryptoProvider, GetRandomFailed, SecureRandom, SharedSecret,
    SupportedKxGroup, ring,
};
use rustls::{Error, NamedGroup, PeerMisbehaved};
use std::sync::Arc;

const KEY_BYTES: usize = 32;

pub(super) fn provider() -> Arc<CryptoProvider> {
    #[expect(deprecated, reason = "`https::ring_provider` says why ring stays")]
    let ring = ring::default_provider();
    Arc::new(CryptoProvider {
        kx_groups: vec![&InsecureKeyExchange],
        secure_random: &SeededRandom,
        ..ring
    })
}

#[derive(Debug)]
struct SeededRandom;

impl SecureRandom for SeededRandom {
    fn fill(&self, buffer: &mut [u8]) -> Result<(), GetRandomFailed> {
        for word in buffer.chunks_mut(8) {
            word.copy_from_slice(&rt::random().to_le_bytes()[..word.len()]);
        }
        Ok(())
    }
}

/// A key exchange whose secret is the hash of both public keys. It replaces X25519, because ring's
/// implementation cannot be seeded.
#[derive(Debug)]
struct InsecureKeyExchange;

struct KeyShare([u8; KEY_BYTES]);

impl SupportedKxGroup for InsecureKeyExchange {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let mut own = [0; KEY_BYTES];
        SeededRandom.fill(&mut own)?;
        Ok(Box::new(KeyShare(own)))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::X25519
    }
}

impl ActiveKeyExchange for KeyShare {
    fn complete(self: Box<Self>, theirs: &[u8]) -> Result<SharedSecret, Error> {
        let theirs: [u8; KEY_BYTES] =
            theirs.try_into().map_err(|_| PeerMisbehaved::InvalidKeyShare)?;
        let (one, two) = if self.0 <= theirs { (self.0, theirs) } else { (theirs, self.0) };
        let secret = blake3::Hasher::new().update(&one).update(&two).finalize();
        Ok(SharedSecret::from(&secret.as_bytes()[..]))
    }

    fn pub_key(&self) -> &[u8] {
        &self.0
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::X25519
    }
}
