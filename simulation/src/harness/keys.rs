//! The members' encryption keys. Their file is on the simulated disk, so it has that disk's faults.
use super::Harness;
use crate::adapters::disk::Device;
use crate::faults::FaultTarget as _;
use crate::world::trace::Node;
use apiserver::encryption::state::{EncryptionState, PlainText};
use apiserver::encryption::{Keys, sealed_with};
use control::encryption::key_store::{KEY_FILE, KeyFile, KeyStore};
use control::error::ControlError;
use std::sync::Arc;
use store::disk::{Disk, DiskError};
use store::view::View;

const NEW_FILE: &str = "encryption.yaml.new";

pub(super) struct DiskKeyFile(pub(super) Arc<dyn Disk>, pub(super) Device);

impl KeyFile for DiskKeyFile {
    fn read(&self) -> Result<Option<String>, ControlError> {
        let read = |length| self.0.read_at(KEY_FILE, 0, usize::try_from(length).unwrap_or(0));
        match self.0.len(KEY_FILE).and_then(read) {
            Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
            Err(DiskError::Missing(_)) => Ok(None),
            Err(error) => Err(ControlError::Log(error.into())),
        }
    }

    fn write(&self, text: Option<&str>) -> Result<(), ControlError> {
        let result = match text {
            Some(text) => self.replace(text),
            None => self.remove(KEY_FILE),
        };
        result.map_err(|error| ControlError::Log(error.into()))
    }
}

impl DiskKeyFile {
    /// Replaces the key file. The write of a new file gives the disk's faults their chance.
    fn replace(&self, text: &str) -> Result<(), DiskError> {
        self.remove(NEW_FILE)?;
        self.0.create(NEW_FILE)?;
        self.0.append(NEW_FILE, text.as_bytes())?;
        self.0.sync(NEW_FILE)?;
        // A real sync blocks until it is done. A simulated one returns early, so a rename could
        // become durable before the bytes, or the member could answer before either is.
        self.1.preload(&vec![(KEY_FILE.to_owned(), text.as_bytes().to_vec())]);
        self.remove(NEW_FILE)
    }

    /// Removes a file, which need not exist.
    fn remove(&self, name: &str) -> Result<(), DiskError> {
        match self.0.remove(name) {
            Err(DiskError::Missing(_)) => Ok(()),
            result => result,
        }
    }
}

impl Harness {
    /// Opens the member's key file. If that fails, it arranges a restart or a replacement of the
    /// member, and returns `None`.
    pub(super) fn open_keys(&self, node: Node, life: u32, disk: Arc<dyn Disk>) -> Option<KeyStore> {
        match KeyStore::open(DiskKeyFile(disk, self.devices[&node].clone()), None) {
            Ok(keys) => {
                self.lock().keys.insert(node, keys.clone());
                return Some(keys);
            }
            Err(error @ ControlError::KeyFile(_)) => {
                self.handle_damage(node, life, "damage found at a start", error.to_string());
            }
            Err(error) => self.restart_later(node, life, error.to_string()),
        }
        None
    }

    /// Checks that all Secrets are under the active key, and that each member has all keys that are
    /// in use and no forgotten one. Returns the keys of a member.
    pub(crate) fn check_keys(&self, view: &View) -> Result<Keys, String> {
        let state = EncryptionState::of(view);
        // A run that continues a log without its key file may lack keys for good.
        let from = self.scenario.from.as_ref();
        if from.is_some_and(|backup| backup.files().iter().all(|(name, _)| name != KEY_FILE)) {
            let last = self.lock().keys.values().next_back().cloned();
            return Ok(last.map(|store| store.keys).unwrap_or_default());
        }
        let active = state.active().map(|key| key.id.as_str());
        let has_begun = active.is_some() && state.plain_text != Some(PlainText::Current);
        if !has_begun {
            return Err(format!("encryption is at {state:?}"));
        }
        for secret in view.list("secrets", None) {
            let is_exempt = apiserver::encryption::key::is_exempt(&secret.key, &secret.bytes);
            if sealed_with(&secret.bytes) != active && !is_exempt {
                return Err(format!("{} is not under the active key {active:?}", secret.key));
            }
        }

        let mut keys = Keys::default();
        for node in self.members() {
            let store = self.lock().keys.get(&node).cloned().ok_or("a member has not started")?;
            if let Some(key) = state.keys.iter().find(|key| store.keys.get(&key.id).is_none()) {
                return Err(format!("member {} lacks the key {}", node.0, key.id));
            }
            let file = store.file_text().unwrap_or_default();
            if let Some(id) = state.forgotten.iter().find(|id| file.contains(*id)) {
                return Err(format!("member {} still has the forgotten key {id}", node.0));
            }
            keys = store.keys;
        }
        Ok(keys)
    }
}
