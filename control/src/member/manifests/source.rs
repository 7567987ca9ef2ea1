//! The interface to a directory of manifests.
use crate::error::Cause;
use model::revision::Millis;
use std::collections::BTreeMap;
use std::time::Duration;

/// A directory of manifests. Calls may block.
pub trait ManifestSource: Send + Sync {
    /// Names the directory for an operator.
    fn place(&self) -> String;

    fn list(&self) -> Listing;

    /// Returns the bytes of the version of a file that has `stamp`.
    ///
    /// # Errors
    /// If the file is unreadable or too large, or has changed again.
    fn read(&self, name: &str, stamp: Stamp) -> Result<Vec<u8>, Cause>;
}

/// Changes whenever a file's content does, so that an unchanged file need not be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    pub inode: u64,
    pub bytes: u64,
    /// The `ctime` since the epoch, which unlike the `mtime` no copying tool preserves.
    pub changed: Duration,
}

/// The manifests in a directory and below it.
#[derive(Default)]
pub struct Listing {
    /// The files, by their paths within the directory.
    pub stamps: BTreeMap<String, Stamp>,
    /// A sentence for each entry that cannot be used.
    pub errors: Vec<String>,
    /// A warning for each directory whose manifests are left out.
    pub warnings: Vec<String>,
    /// Whether the directory itself could be used.
    pub is_readable: bool,
}

impl Stamp {
    /// When the file was last written, on its machine's clock.
    pub(super) fn time(self) -> Millis {
        Millis::EPOCH + self.changed
    }
}
