//! The records of the local cloud, in one file that the provider and the operator's commands share.
//! A record is saved before anything is started for it, and removed after all of it has stopped.
use crate::failure::Failure;
use control::cloud::messages::NewInstance;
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
pub(crate) const ZONES: [&str; 2] = ["zone-a", "zone-b"];

/// A directory with the cloud's own files in `cloud/`, and its machines in `nodes/`, where
/// `rutter purge` and `rutter image` find them.
#[derive(Clone)]
pub(crate) struct CloudDir(pub(crate) PathBuf);

#[derive(Default, Deserialize, Serialize)]
pub(crate) struct CloudState {
    /// By the name of the node.
    pub(crate) machines: BTreeMap<String, LocalMachine>,
    pub(crate) balancers: Vec<Balancer>,
}

#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct LocalMachine {
    pub(crate) cluster: String,
    pub(crate) id: String,
    pub(crate) zone: String,
    pub(crate) group: Option<String>,
    pub(crate) created_millis: u64,
    pub(crate) power: Power,
    pub(crate) members: Vec<String>,
    pub(crate) token: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Power {
    Running,
    /// Its pods may still run.
    Stopping,
    Stopped,
    Deleting,
}

#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Balancer {
    pub(crate) cluster: String,
    pub(crate) service_uid: String,
    pub(crate) service_name: String,
    pub(crate) digest: String,
    pub(crate) address: Ipv4Addr,
    /// The node port for each of its ports.
    pub(crate) node_ports: BTreeMap<u16, u16>,
    pub(crate) targets: Vec<IpAddr>,
    pub(crate) health_check_port: Option<u16>,
    pub(crate) source_ranges: Vec<String>,
}

impl CloudDir {
    /// Creates `cloud/`. Only its owner can read the tokens and use the socket.
    pub(crate) fn create(&self) -> Result<(), Failure> {
        for path in [self.0.join("nodes"), self.0.join("cloud")] {
            let created = DirBuilder::new().recursive(true).mode(0o700).create(&path);
            created.map_err(|error| file_failure(&path, &error))?;
        }
        Ok(())
    }

    pub(crate) fn is_created(&self) -> bool {
        self.0.join("cloud").is_dir()
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.0.join("cloud").join(name)
    }

    pub(crate) fn socket(&self) -> PathBuf {
        self.file("socket")
    }

    pub(crate) fn read(&self) -> Result<CloudState, Failure> {
        let path = self.file("state.json");
        let read = match std::fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(CloudState::default()),
            read => read.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)),
        };
        read.map_err(|error| file_failure(&path, &error))
    }

    /// Changes the state atomically and durably.
    pub(crate) fn edit<T>(&self, change: impl FnOnce(&mut CloudState) -> T) -> Result<T, Failure> {
        let path = self.file("state.json");
        let failure = |error| file_failure(&path, &error);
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
    pub(crate) fn add_machine(
        &mut self,
        cluster: &str,
        zone: &str,
        new: NewInstance,
    ) -> Result<LocalMachine, Failure> {
        // The name becomes part of a path.
        let name = new.node_name;
        if !api::validation::names::label(&name).is_empty() {
            return Err(Failure::new(format!("invalid node name {name:?}"), "use a DNS label"));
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
            let what = format!("machine {name} belongs to the cluster {}", machine.cluster);
            return Err(Failure::new(what, "give each cluster its own local cloud"));
        }
        Ok(machine.clone())
    }
}

impl Balancer {
    pub(crate) fn serves(&self, cluster: &str, service_uid: &str) -> bool {
        self.cluster == cluster && self.service_uid == service_uid
    }
}

pub(crate) fn file_failure(path: &Path, error: &io::Error) -> Failure {
    Failure::new(
        format!("{}: {error}", path.display()),
        "check the file, and run the command as the user who owns the directory",
    )
}
