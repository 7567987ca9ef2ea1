//! Stores the node's name, certificate, key and member addresses. Files are replaced atomically and
//! have mode 0600.
use link::authority::{Identity, Key};
use serde::{Deserialize, Serialize};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

const FILE: &str = "agent.json";
/// The key of a node that is joining.
const JOINING: &str = "joining.key";

/// The content of `agent.json`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeIdentity {
    pub node: String,
    pub cluster: String,
    /// In PEM, like the node's certificate and key below: the CA's certificate.
    pub authority: String,
    pub certificate: String,
    pub key: String,
    /// The last known link addresses of members.
    pub members: Vec<String>,
    /// The `--runtime` choice at the time of joining. `purge` opens the same runtime.
    pub runtime: String,
}

impl NodeIdentity {
    #[must_use]
    pub fn identity(&self) -> Identity {
        Identity {
            authority_pem: self.authority.clone(),
            certificate_pem: self.certificate.clone(),
            key_pem: self.key.clone(),
        }
    }

    /// Reads the identity in `dir`; `None` if the node has not joined.
    ///
    /// # Errors
    /// If the file is unreadable or damaged.
    pub fn read(dir: &Path) -> Result<Option<Self>, String> {
        let path = dir.join(FILE);
        let text = match std::fs::read(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(format!("{}: {error}", path.display())),
        };
        let damaged = |error| {
            format!(
                "{} is damaged ({error}); remove it and join again with a new token",
                path.display()
            )
        };
        serde_json::from_slice(&text).map(Some).map_err(damaged)
    }

    /// # Errors
    /// If the directory cannot be written.
    pub(crate) fn write(&self, dir: &Path) -> Result<(), String> {
        let text = serde_json::to_vec_pretty(self).map_err(|error| error.to_string())?;
        write(dir, FILE, &text)?;
        // The joining key is now in `agent.json`, or belongs to a certificate that has been
        // renewed.
        match std::fs::remove_file(dir.join(JOINING)) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(format!("{}: {error}", dir.join(JOINING).display()))
            }
            _ => Ok(()),
        }
    }
}

/// Loads or creates the key for joining. Retries must use the same key, because a token admits only
/// one.
///
/// # Errors
/// If the key cannot be read or stored.
pub(crate) fn joining_key(dir: &Path) -> Result<Key, String> {
    let path = dir.join(JOINING);
    match std::fs::read_to_string(&path) {
        Ok(pem) => {
            Key::of_pem(&pem).map_err(|error| format!("{}: {error}; delete it", path.display()))
        }
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            let key = Key::generate().map_err(|error| error.to_string())?;
            write(dir, JOINING, key.private_pem.as_bytes())?;
            Ok(key)
        }
        Err(error) => Err(format!("{}: {error}", path.display())),
    }
}

fn write(dir: &Path, name: &str, text: &[u8]) -> Result<(), String> {
    let (temporary, path): (PathBuf, PathBuf) =
        (dir.join(format!("{name}.coming")), dir.join(name));
    let write = || {
        let mut file = std::fs::OpenOptions::new()
            .create(true)
            .truncate(true)
            .write(true)
            .mode(0o600)
            .open(&temporary)?;
        file.write_all(text)?;
        file.sync_all()?;
        std::fs::rename(&temporary, &path)
    };
    write().map_err(|error| format!("{}: {error}", path.display()))
}
