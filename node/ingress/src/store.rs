//! Keeps the proxy's last configuration, so that it can start while no API server answers.
use super::config::ProxyConfig;
use futures::future::BoxFuture;
use rt::durable::{self, Readers};
use std::path::{Path, PathBuf};

/// Storage that survives a restart of the container. A reboot of its node may lose the
/// certificates.
pub trait ConfigStore: Send + Sync {
    /// Returns the last saved configuration, unless it is missing or damaged.
    fn load(&self) -> Option<ProxyConfig>;

    /// Replaces the configuration atomically.
    fn save<'a>(&'a self, config: &'a ProxyConfig) -> BoxFuture<'a, Result<(), SaveError>>;
}

/// Why the configuration was not saved.
#[derive(Debug, thiserror::Error)]
pub enum SaveError {
    #[error("saving the configuration was interrupted")]
    Interrupted,
    #[error("cannot write {path}: {source}")]
    Write { path: PathBuf, source: std::io::Error },
}

/// Keeps the private keys off the disk: only the copy without certificates outlives a reboot.
pub(super) struct SavedConfigFiles {
    whole: SavedConfigFile,
    routes: SavedConfigFile,
}

impl SavedConfigFiles {
    pub(super) fn new(keys_dir: &Path, state_dir: &Path) -> Self {
        Self {
            whole: SavedConfigFile(keys_dir.join("config.json")),
            routes: SavedConfigFile(state_dir.join("routes.json")),
        }
    }
}

impl ConfigStore for SavedConfigFiles {
    fn load(&self) -> Option<ProxyConfig> {
        self.whole.load().or_else(|| self.routes.load())
    }

    fn save<'a>(&'a self, config: &'a ProxyConfig) -> BoxFuture<'a, Result<(), SaveError>> {
        Box::pin(async move {
            self.whole.save(config).await?;
            let mut routes = config.clone();
            routes.tls.clear();
            routes.certificates.clear();
            self.routes.save(&routes).await
        })
    }
}

/// A JSON file of mode 0600.
struct SavedConfigFile(PathBuf);

impl ConfigStore for SavedConfigFile {
    fn load(&self) -> Option<ProxyConfig> {
        match std::fs::read(&self.0).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)) {
            Ok(config) => Some(config),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
            Err(error) => {
                tracing::warn!(%error, "cannot read the saved configuration; ignoring it");
                None
            }
        }
    }

    fn save<'a>(&'a self, config: &'a ProxyConfig) -> BoxFuture<'a, Result<(), SaveError>> {
        let path = self.0.clone();
        let bytes = serde_json::to_vec(config);
        Box::pin(async move {
            let written = rt::blocking("save ingress configuration", move || {
                durable::write(&path, &bytes?, Readers::Owner)
            })
            .await;
            let written = written.or(Err(SaveError::Interrupted))?;
            written.map_err(|source| SaveError::Write { path: self.0.clone(), source })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::MetadataExt as _;

    #[tokio::test]
    async fn only_the_volume_for_keys_has_them_and_the_routes_outlive_it() {
        let [keys, state] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
        let files = SavedConfigFiles::new(keys.path(), state.path());
        let routes =
            ProxyConfig { routes: [("host".into(), Vec::new())].into(), ..ProxyConfig::default() };
        let certificate = crate::certificate::TlsCertificate::fallback().expect("a certificate");
        let config = ProxyConfig {
            tls: [("host".into(), "a/tls".into())].into(),
            certificates: [("a/tls".into(), certificate)].into(),
            ..routes.clone()
        };
        files.save(&config).await.expect("it is written");
        assert_eq!(files.load(), Some(config));
        drop(keys);
        assert_eq!(files.load(), Some(routes));
    }

    #[tokio::test]
    async fn the_saved_configuration_has_mode_0600_and_is_ignored_if_damaged() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = SavedConfigFile(dir.path().join("config.json"));
        let config =
            ProxyConfig { tls: [("host".into(), "a/tls".into())].into(), ..ProxyConfig::default() };
        file.save(&config).await.expect("it is written");
        assert_eq!(file.load(), Some(config));
        assert_eq!(file.0.metadata().expect("it exists").mode() & 0o777, 0o600);
        std::fs::write(&file.0, "{").expect("it is written");
        assert_eq!(file.load(), None);
    }
}
