//! A member's encryption keys and their files: the one that the member writes, and the one of
//! `--encryption-provider-config`, which it only reads.
use crate::error::{Cause, ControlError, PathError};
use crate::limits::KEYS_HELD_MAX;
use apiserver::encryption::key::EncryptionKey;
use apiserver::encryption::{Keys, config};
use parking_lot::Mutex;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The name of the member's own file in its directory.
pub const KEY_FILE: &str = "encryption.yaml";

/// The member's own file. Calls may block.
pub trait KeyFile: Send + Sync {
    /// Returns `None` if there is no file.
    ///
    /// # Errors
    /// If it cannot be read.
    fn read(&self) -> Result<Option<String>, ControlError>;

    /// Replaces the file atomically and durably. `None` removes it.
    ///
    /// # Errors
    /// If it cannot be written.
    fn write(&self, text: Option<&str>) -> Result<(), ControlError>;
}

/// The keys that one member has. Clones share their state.
#[derive(Clone)]
pub struct KeyStore {
    /// The usable keys. Each one is on disk before it is here.
    pub keys: Keys,
    provider_config: Option<PathBuf>,
    /// Locked during a whole change.
    file: Arc<Mutex<Box<dyn KeyFile>>>,
    held: Arc<Mutex<HeldKeys>>,
}

#[derive(Clone, Default)]
pub(super) struct HeldKeys {
    /// The keys of the member's own file.
    pub(super) own: Vec<Arc<EncryptionKey>>,
    /// The keys of the operator's file, followed by those that it has had since the start. So a key
    /// that is removed too early stays usable until a restart.
    pub(super) provided: Vec<Arc<EncryptionKey>>,
    forgotten: Vec<String>,
}

impl KeyStore {
    /// Loads the member's own keys and those that the operator provides.
    ///
    /// # Errors
    /// If a file cannot be read or is invalid.
    pub fn open(
        file: impl KeyFile + 'static,
        provider_config: Option<PathBuf>,
    ) -> Result<Self, ControlError> {
        let own = file.read()?.map(|text| config::parse(&text)).transpose();
        let own = own.map_err(ControlError::KeyFile)?.unwrap_or_default();
        let provided = provider_config.as_deref().map(read_provider_config).transpose()?;
        let file = Arc::new(Mutex::new(Box::new(file) as _));
        let store = Self { keys: Keys::default(), provider_config, file, held: Arc::default() };
        store.publish(HeldKeys {
            own,
            provided: provided.unwrap_or_default(),
            forgotten: Vec::new(),
        });
        Ok(store)
    }

    /// The text of the member's own file, for a backup; `None` if there is none.
    #[must_use]
    pub fn file_text(&self) -> Option<String> {
        text(&self.held().own)
    }

    pub(super) fn held(&self) -> HeldKeys {
        self.held.lock().clone()
    }

    /// Reads the operator's file again, and adds `keys` to the member's own.
    pub(super) async fn add(&self, keys: Vec<Arc<EncryptionKey>>) -> Result<(), ControlError> {
        let path = self.provider_config.clone();
        self.change(move |held| {
            if let Some(path) = path {
                let earlier = std::mem::replace(&mut held.provided, read_provider_config(&path)?);
                extend(&mut held.provided, earlier);
            }
            extend(&mut held.own, keys);
            Ok(())
        })
        .await
    }

    /// Deletes the keys with these ids, and never takes them again.
    pub(super) async fn forget(&self, ids: &[String]) -> Result<(), ControlError> {
        if self.held.lock().forgotten == ids {
            return Ok(());
        }
        let ids = ids.to_vec();
        self.change(move |held| {
            held.forgotten = ids;
            Ok(())
        })
        .await
    }

    /// Applies `change`, saves the file, and only then makes the keys usable. It runs on another
    /// thread, where the caller's cancellation cannot interrupt it.
    async fn change(
        &self,
        change: impl FnOnce(&mut HeldKeys) -> Result<(), ControlError> + Send + 'static,
    ) -> Result<(), ControlError> {
        let store = self.clone();
        let changing = rt::blocking("encryption keys", move || {
            let file = store.file.lock();
            let mut held = store.held();
            let before = text(&held.own);
            change(&mut held)?;
            held.own.retain(|key| !held.forgotten.iter().any(|id| id == key.id()));
            if text(&held.own) != before {
                file.write(text(&held.own).as_deref())?;
            }
            store.publish(held);
            Ok(())
        });
        changing.await.map_err(|_| ControlError::Log("the member is stopping".into()))?
    }

    fn publish(&self, held: HeldKeys) {
        let all = held.own.iter().chain(&held.provided);
        self.keys.set(all.filter(|key| !held.forgotten.iter().any(|id| id == key.id())).cloned());
        *self.held.lock() = held;
    }
}

fn read_provider_config(path: &Path) -> Result<Vec<Arc<EncryptionKey>>, ControlError> {
    let invalid = |cause: Cause| ControlError::ProviderConfig(PathError::new(path, cause));
    let text = rt::input::read_text(path).map_err(|error| invalid(error.into()))?;
    config::parse(&text).map_err(|error| invalid(error.into()))
}

fn extend(keys: &mut Vec<Arc<EncryptionKey>>, more: Vec<Arc<EncryptionKey>>) {
    for key in more {
        if keys.len() < KEYS_HELD_MAX && keys.iter().all(|known| known.id() != key.id()) {
            keys.push(key);
        }
    }
}

fn text(keys: &[Arc<EncryptionKey>]) -> Option<String> {
    (!keys.is_empty()).then(|| config::print(keys))
}
