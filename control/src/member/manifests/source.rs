//! The interface to a directory of manifests, and the parsing of its files.
use crate::error::Cause;
use api::codec::manifests::{Malformed, Manifests};
use model::revision::Millis;
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;

/// A directory of manifests. Calls may block.
pub trait ManifestSource: Send + Sync {
    /// Names the directory for an operator.
    fn place(&self) -> String;

    fn list(&self) -> Listing;

    /// Returns the text of the version of a file that has `stamp`.
    ///
    /// # Errors
    /// If the file is unreadable or too large, or has changed again.
    fn read(&self, name: &str, stamp: Stamp) -> Result<String, Cause>;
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
    /// Whether the directory itself could be used.
    pub is_readable: bool,
}

/// What one file contains.
pub(super) struct FileContent {
    /// An error if the text is malformed.
    pub(super) objects: Result<Vec<Value>, Cause>,
    pub(super) digest: String,
}

impl Stamp {
    /// When the file was last written, on its machine's clock.
    pub(super) fn time(self) -> Millis {
        Millis::EPOCH + self.changed
    }
}

impl FileContent {
    pub(super) fn parse(name: &str, text: &str) -> Self {
        let digest = blake3::hash(text.as_bytes()).to_string();
        Self { objects: Self::objects_of(name, text), digest }
    }

    fn objects_of(name: &str, text: &str) -> Result<Vec<Value>, Cause> {
        let mut manifests = Manifests::default();
        manifests.add_text(name, text);
        if let Some(Malformed { line, message, .. }) = manifests.malformed.first() {
            return Err(format!("line {line}: {message}").into());
        }
        let mut objects = Vec::new();
        for manifest in manifests.objects {
            // Usually a `---` is missing, and the first of two objects would be lost.
            if let Some(field) = manifest.duplicates.first() {
                let line = manifest.line(field);
                return Err(format!("line {line}: duplicate field {field:?}").into());
            }
            objects.push(manifest.value);
        }
        Ok(objects)
    }
}
