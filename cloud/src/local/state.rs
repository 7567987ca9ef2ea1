//! The records of the local cloud, in one file that the provider and the operator's commands share.
//! A record is saved before anything is started for it, and removed after all of it has stopped.
use crate::messages::NewInstance;
use rt::durable::{self, Readers};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{DirBuilder, File};
use std::io::{self};
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

/// The zones. Each has one group of the same name. The first node by name opens the host's node
/// ports, so added nodes sort after `n1`, and the ports do not move.
pub const ZONES: [&str; 2] = ["zone-a", "zone-b"];

/// A directory with the cloud's own files in `cloud/`, and its machines in `nodes/`, where
/// `rutter purge` and `rutter image` find them.
#[derive(Clone)]
pub struct CloudDir(pub PathBuf);

#[derive(Default, Deserialize, Serialize)]
pub struct CloudState {
    /// By the name of the node.
    pub machines: BTreeMap<String, LocalMachine>,
    pub balancers: Vec<Balancer>,
}

#[derive(Clone, Deserialize, Serialize)]
pub struct LocalMachine {
    pub cluster: String,
    pub id: String,
    pub zone: String,
    pub group: Option<String>,
    pub created_millis: u64,
    pub power: Power,
    pub members: Vec<String>,
    pub token: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Power {
    Running,
    /// Its pods may still run.
    Stopping,
    Stopped,
    Deleting,
}

#[derive(Clone, Deserialize, Serialize)]
pub struct Balancer {
    pub cluster: String,
    pub service_uid: String,
    pub service_name: String,
    pub digest: String,
    pub address: Ipv4Addr,
    /// The node port for each of its ports.
    pub node_ports: BTreeMap<u16, u16>,
    pub targets: Vec<IpAddr>,
    pub health_check_port: Option<u16>,
    pub source_ranges: Vec<String>,
}

impl CloudDir {
    /// Creates `cloud/`. Only its owner can read the tokens and use the socket.
    pub fn create(&self) -> Result<(), LocalError> {
        for path in [self.0.join("nodes"), self.0.join("cloud")] {
            let created = DirBuilder::new().recursive(true).mode(0o700).create(&path);
            created.map_err(|error| LocalError::file(&path, error))?;
        }
        Ok(())
    }

    pub fn is_created(&self) -> bool {
        self.0.join("cloud").is_dir()
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.0.join("cloud").join(name)
    }

    pub fn socket(&self) -> PathBuf {
        self.file("socket")
    }

    pub fn read(&self) -> Result<CloudState, LocalError> {
        let path = self.file("state.json");
        let read = match std::fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(CloudState::default()),
            read => read.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)),
        };
        read.map_err(|error| LocalError::file(&path, error))
    }

    /// Changes the state atomically and durably.
    pub fn edit<T>(&self, change: impl FnOnce(&mut CloudState) -> T) -> Result<T, LocalError> {
        let path = self.file("state.json");
        let failure = |error| LocalError::file(&path, error);
        let folder = File::open(self.0.join("cloud")).map_err(failure)?;
        folder.lock().map_err(failure)?;

        let mut state = self.read()?;
        let result = change(&mut state);

        let save = || durable::write(&path, &serde_json::to_vec_pretty(&state)?, Readers::Owner);
        save().map_err(failure)?;
        Ok(result)
    }
}

impl CloudState {
    /// Adds a machine unless the cluster has one of this name, and returns it.
    pub fn add_machine(
        &mut self,
        cluster: &str,
        zone: &str,
        new: NewInstance,
    ) -> Result<LocalMachine, LocalError> {
        // The name becomes part of a path.
        let name = new.node_name;
        if !api::validation::names::label(&name).is_empty() {
            return Err(LocalError::Name(name));
        }
        let machine = self.machines.entry(name.clone()).or_insert_with(|| LocalMachine {
            cluster: cluster.into(),
            id: format!("i-{:016x}", rt::random()),
            zone: zone.into(),
            group: Some(new.group).filter(|group| !group.is_empty()),
            created_millis: rt::wall().0,
            power: Power::Running,
            members: new.members,
            token: new.token,
        });
        if machine.cluster != cluster {
            return Err(LocalError::OtherCluster { name, cluster: machine.cluster.clone() });
        }
        Ok(machine.clone())
    }
}

impl Balancer {
    pub fn serves(&self, cluster: &str, service_uid: &str) -> bool {
        self.cluster == cluster && self.service_uid == service_uid
    }
}

/// Why the local cloud cannot read or change its records.
#[derive(Debug, thiserror::Error)]
pub enum LocalError {
    #[error("{}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
    #[error("invalid node name {0:?}")]
    Name(String),
    #[error("machine {name} belongs to the cluster {cluster}")]
    OtherCluster { name: String, cluster: String },
}

impl LocalError {
    #[must_use]
    pub fn file(path: &Path, source: io::Error) -> Self {
        Self::File { path: path.to_owned(), source }
    }

    /// The operator's next step.
    #[must_use]
    pub fn next(&self) -> &'static str {
        match self {
            Self::File { .. } => {
                "check the file, and run the command as the user who owns the directory"
            }
            Self::Name(_) => "use a DNS label",
            Self::OtherCluster { .. } => "give each cluster its own local cloud",
        }
    }
}
