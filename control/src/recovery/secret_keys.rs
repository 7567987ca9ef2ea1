//! Reads the keys of Secrets without a running member.
use crate::backup::{BackupError, Stored};
use crate::directory::Directory;
use crate::encryption::key_store::KEY_FILE;
use crate::error::ControlError;
use apiserver::encryption::{Keys, config};
use std::path::Path;

/// The keys of Secrets that lie beside a log. The default has none.
#[derive(Default)]
pub struct SecretKeys {
    pub keys: Keys,
}

impl SecretKeys {
    /// Reads the keys in the directory of a member, or in a backup if there is a passphrase.
    ///
    /// # Errors
    /// If the passphrase is wrong, or a file is damaged.
    pub fn read(path: &Path, passphrase: Option<&str>) -> Result<Self, BackupError> {
        // An export is one file, and has no encrypted values.
        if path.is_file() {
            return Ok(Self::default());
        }
        let file = match passphrase.zip(Stored::keys(path)?) {
            Some((passphrase, sealed)) => {
                sealed.open(passphrase).ok_or(BackupError::Passphrase)?.1.remove(KEY_FILE)
            }
            None => Directory::at(path).read(KEY_FILE)?,
        };
        let parsed = file.as_deref().map(config::parse).transpose();
        let keys = Keys::default();
        keys.set(parsed.map_err(ControlError::KeyFile)?.unwrap_or_default());
        Ok(Self { keys })
    }
}
