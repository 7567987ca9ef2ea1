//! Replaces credentials that expire: token files, and the answers of plug-ins.
use crate::error::ConfigError;
use crate::exec::{Credential, Plugin};
use crate::limits::{LOGIN_INTERVAL_MIN, TOKEN_FILE_INTERVAL};
use serde_json::Value;
use std::path::{Path, PathBuf};
use tokio::sync::Mutex;

#[derive(Clone, Debug)]
pub(crate) enum Source {
    TokenFile(PathBuf),
    /// With the description of the cluster.
    Plugin(Plugin, Value),
}

#[derive(Debug)]
pub(crate) struct Renewal {
    source: Source,
    /// Locked during a renewal, so that concurrent requests run the plug-in once.
    cached: Mutex<Cached>,
}

#[derive(Debug)]
struct Cached {
    credential: Credential,
    fetched: rt::Instant,
    is_refused: bool,
}

impl Source {
    /// Blocks while a plug-in runs.
    pub(crate) fn fetch(&self) -> Result<Credential, ConfigError> {
        match self {
            Self::TokenFile(path) => Ok(Credential {
                token: Some(String::from_utf8_lossy(&read_file("tokenFile", path)?).trim().into()),
                ..Credential::default()
            }),
            Self::Plugin(plugin, cluster) => plugin
                .run(cluster)
                .map_err(|source| ConfigError::Plugin { program: plugin.command.clone(), source }),
        }
    }
}

impl Renewal {
    pub(crate) fn new(source: Source, credential: Credential) -> Self {
        let cached = Cached { credential, fetched: rt::now(), is_refused: false };
        Self { source, cached: Mutex::new(cached) }
    }

    /// Returns the credential, after a renewal if one is due.
    pub(crate) async fn current(&self) -> Result<Credential, ConfigError> {
        let mut cached = self.cached.lock().await;
        let age = rt::now().since(cached.fetched);
        let is_due = match self.source {
            Source::TokenFile(_) => cached.is_refused || age >= TOKEN_FILE_INTERVAL,
            Source::Plugin(..) => {
                cached.credential.has_expired() || cached.is_refused && age >= LOGIN_INTERVAL_MIN
            }
        };
        if is_due {
            let source = self.source.clone();
            let fetched = rt::blocking("credentials", move || source.fetch()).await;
            // The task is cancelled only when the program ends.
            if let Ok(credential) = fetched {
                *cached = Cached { credential: credential?, fetched: rt::now(), is_refused: false };
            }
        }
        Ok(cached.credential.clone())
    }

    /// Records that the server has answered 401.
    pub(crate) async fn note_refusal(&self) {
        self.cached.lock().await.is_refused = true;
    }
}

/// Reads the file that a field of a kubeconfig names.
pub(crate) fn read_file(field: &'static str, path: &Path) -> Result<Vec<u8>, ConfigError> {
    std::fs::read(path).map_err(|source| ConfigError::NamedFile {
        field,
        path: path.into(),
        source,
    })
}
