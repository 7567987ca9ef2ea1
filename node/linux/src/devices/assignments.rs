//! Which container has which devices. An assignment is on disk before its container is created.
use crate::context::Context as _;
use node::runtime::DeviceGrant;
use node::system_error::SystemError;
use parking_lot::Mutex;
use rt::durable::{self, Readers};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// By resource. Each resource that a plug-in has ever offered has an entry.
pub(super) type Assignments = BTreeMap<String, Vec<Assignment>>;

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Assignment {
    pub pod: String,
    pub container: String,
    /// The container ends before the pod's later ones start, so they may have the same devices.
    pub is_init: bool,
    pub ids: Vec<String>,
    pub grant: DeviceGrant,
    /// The grant is valid only until the machine restarts.
    pub boot_id: String,
    pub needs_pre_start: bool,
}

pub(super) struct AssignmentFile {
    /// Locked during a write, for which readers do not wait.
    path: Mutex<PathBuf>,
    saved: Mutex<Arc<Assignments>>,
}

impl AssignmentFile {
    pub(super) fn open(agent_dir: &Path) -> Result<Self, SystemError> {
        let path = agent_dir.join("devices.json");
        let saved = match std::fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Assignments::new(),
            bytes => serde_json::from_slice(&bytes.at(&path)?)
                .map_err(|error| {
                    io::Error::other(format!("{error}; delete the file, and restart the machine"))
                })
                .at(&path)?,
        };
        Ok(Self { path: Mutex::new(path), saved: Mutex::new(Arc::new(saved)) })
    }

    pub(super) fn read(&self) -> Arc<Assignments> {
        self.saved.lock().clone()
    }

    /// After an error, nothing has changed.
    pub(super) fn update(&self, change: impl FnOnce(&mut Assignments)) -> Result<(), SystemError> {
        let path = self.path.lock();
        let mut new = Assignments::clone(&self.read());
        change(&mut new);
        if new != *self.read() {
            let bytes = serde_json::to_vec(&new).map_err(io::Error::from).at(&path)?;
            durable::write(&path, &bytes, Readers::Owner).at(&path)?;
            *self.saved.lock() = Arc::new(new);
        }
        Ok(())
    }
}
