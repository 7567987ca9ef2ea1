//! Computes the digest of a blob or a layer as it passes. This is the largest part of a pull's CPU
//! time, so it uses ring, whose assembly is faster than `sha2` on a CPU without SHA extensions.
use ring::digest::{Context, SHA256};

#[derive(Clone)]
pub(super) struct Hasher(Context);

impl Hasher {
    pub(super) fn new() -> Self {
        Self(Context::new(&SHA256))
    }

    pub(super) fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// The digest of the bytes so far, as `sha256:HEX`.
    pub(super) fn digest(&self) -> String {
        node::image::digest_text(self.0.clone().finish().as_ref())
    }
}
