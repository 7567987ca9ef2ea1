//! The clusters that have a name. Each is a directory below the user's state directory, with a
//! record of how to start it.
//!
//! On this machine, the directory is that of `rutter up`. For a cluster in a container, it has only
//! the record and a copy of the kubeconfig, and the engine has the data in a volume.
//!
//! The record is written first and removed last, and each step between can be repeated. So a
//! command that is killed leaves a state that the same command completes.
pub(crate) mod background;
pub(crate) mod container;
pub(crate) mod context;
pub(crate) mod engine;
pub(crate) mod slot;

use crate::directory::{folders, state_dir};
use crate::failure::Failure;
use engine::Engine;
use rt::durable::{self, Readers};
use serde::{Deserialize, Serialize};
use slot::Slot;
use std::fs::{DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

pub(crate) const RECORD: &str = "cluster.json";
/// With the prefix, a name must still be a host name, and short enough for a socket's path.
const NAME_BYTES_MAX: usize = 40;

#[derive(Clone, Debug)]
pub(crate) struct NamedCluster {
    pub(crate) name: String,
    pub(crate) dir: PathBuf,
    pub(crate) record: ClusterRecord,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ClusterRecord {
    /// Tells this cluster's container from that of another user with the same name.
    pub(crate) id: String,
    pub(crate) slot: Slot,
    /// `None` on this machine.
    pub(crate) engine: Option<Engine>,
    /// `None` for the image of this version.
    pub(crate) image: Option<String>,
    /// The user's flags for `rutter up`, and the directory at which their paths start.
    pub(crate) arguments: Vec<String>,
    pub(crate) working_dir: PathBuf,
    /// The file that has the cluster's context.
    pub(crate) kubeconfig: PathBuf,
    pub(crate) phase: ClusterPhase,
}

/// The command that has begun and not ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum ClusterPhase {
    Starting,
    Settled,
    Deleting,
}

impl NamedCluster {
    /// All clusters of this user, by their names.
    pub(crate) fn all() -> Result<Vec<Self>, Failure> {
        let Some(state) = state_dir() else { return Ok(Vec::new()) };
        let dirs = folders(&state.join("clusters"))?;
        dirs.iter().filter_map(|dir| Self::in_dir(dir).transpose()).collect()
    }

    /// `None` if the directory is not that of a named cluster.
    pub(crate) fn in_dir(dir: &Path) -> Result<Option<Self>, Failure> {
        let path = dir.join(RECORD);
        let record = match std::fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            bytes => bytes.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)),
        };
        let record = record.map_err(|error| {
            let next = "repair that file, or remove it and run `rutter down --delete --name`";
            Failure::new(format!("{}: {error}", path.display()), next)
        })?;
        let name = dir.file_name().unwrap_or_default().to_string_lossy().into_owned();
        Ok(Some(Self { name, dir: dir.into(), record }))
    }

    pub(crate) fn save(&self) -> Result<(), Failure> {
        let text = format!("{:#}\n", serde_json::json!(self.record));
        durable::write(&self.dir.join(RECORD), text.as_bytes(), Readers::Owner)
            .map_err(|error| unwritable(&self.dir, &error))
    }

    /// The name of the context, and of the container.
    pub(crate) fn context(&self) -> String {
        format!("rutter-{}", self.name)
    }

    /// The port of the API, which the cluster's other ports follow.
    pub(crate) fn api_port(&self) -> u16 {
        let mut words = self.record.arguments.iter().flat_map(|word| word.splitn(2, '='));
        let chosen = words.position(|word| word == "--api-port").and_then(|_| words.next());
        chosen.and_then(|port| port.parse().ok()).unwrap_or(self.record.slot.api_port())
    }
}

/// The directory of the cluster with this name. It may not exist.
pub(crate) fn dir_of(name: &str) -> Result<PathBuf, Failure> {
    let state = state_dir().ok_or_else(|| {
        Failure::new("this user has no home directory", "set $XDG_STATE_HOME, or use --dir")
    })?;
    Ok(state.join("clusters").join(name))
}

/// Creates `dir` if it is missing, and keeps other commands from it until the result is dropped.
/// It waits for the one that has it now.
pub(crate) fn take_turn(dir: &Path) -> Result<File, Failure> {
    let locking = || loop {
        DirBuilder::new().recursive(true).mode(0o755).create(dir)?;
        let turn = File::open(dir)?;
        turn.lock()?;
        // The other command may have removed the directory.
        if std::os::unix::fs::MetadataExt::nlink(&turn.metadata()?) > 0 {
            return Ok(turn);
        }
    };
    locking().map_err(|error| unwritable(dir, &error))
}

pub(crate) fn unwritable(dir: &Path, error: &io::Error) -> Failure {
    let next = "check that the directory is writable, and that its disk is not full";
    Failure::new(format!("{}: {error}", dir.display()), next)
}

/// Validates `--name`.
pub(crate) fn valid_name(name: &str) -> Result<String, String> {
    if name.len() > NAME_BYTES_MAX || !api::validation::names::label(name).is_empty() {
        return Err(format!(
            "a name has up to {NAME_BYTES_MAX} lower-case letters, digits and inner hyphens"
        ));
    }
    Ok(name.into())
}
