//! The log of a real cluster as the initial state of simulated runs. The log is read once, shared
//! between runs, and never modified.
use super::addresses::{FOUNDER, info};
use super::convergence::workloads::unconverged;
use crate::adapters::disk::Files;
use crate::scenario::size::{NODE_CORES, NODE_MEMORY_BYTES, NODES_MAX};
use crate::world::clock::WALL_START_MILLIS;
use api::quantity::thousandths;
use control::encryption::key_store::KEY_FILE;
use model::object::uid::Uid;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use store::disk::memory::MemoryDisk;
use store::history::History;
use store::log::Log;
use store::state::State;
use store::view::View;

/// A shared handle to a backup. Two handles are equal if one is a clone of the other.
#[derive(Clone)]
pub struct Backup(Arc<BackupContents>);

struct BackupContents {
    files: Files,
    /// The state before the log's first entry.
    begun: State,
    view: View,
    nodes: Vec<BackupNode>,
    unconverged: BTreeSet<Uid>,
}

/// A node of the real cluster. Its capacity is the real one plus that of a simulated node, so that
/// the workloads' pods fit too.
pub(crate) struct BackupNode {
    pub(crate) name: String,
    pub(crate) cores: u64,
    pub(crate) memory_bytes: u64,
}

impl Backup {
    /// Reads the committed part of a stopped member's log. `keys` is the text of its key file.
    ///
    /// # Errors
    /// If the log cannot be read, or the cluster has no nodes or too many.
    pub fn read(log: &Log, keys: Option<String>) -> Result<Self, String> {
        let disk = MemoryDisk::default();
        consensus::import_log(log, &info(FOUNDER), Arc::new(disk.clone()))
            .map_err(|error| error.to_string())?;
        let copy = Log::open(Arc::new(disk.clone()), store::log::Options::default())
            .map_err(|error| error.to_string())?;
        let base = History::open(copy.reader().clone()).and_then(|history| history.beginning());
        let base = base.map_err(|error| error.to_string())?;
        let begun = base.state.clone();
        let replayed = store::replay::replay(&copy, Some(base), &mut |_| false)
            .map_err(|error| error.to_string())?;
        let view = replayed.state.view();
        let nodes: Vec<BackupNode> = view
            .list("nodes", None)
            .map(|node| backup_node(&node.key.name, &node.value()))
            .collect();
        if nodes.is_empty() || nodes.len() > usize::from(NODES_MAX) {
            return Err(format!(
                "the cluster has {} nodes, but only 1 to {NODES_MAX} can be simulated",
                nodes.len()
            ));
        }
        let unconverged = unconverged(&view);
        let keys = keys.map(|text| (KEY_FILE.to_owned(), text.into_bytes()));
        Ok(Self(Arc::new(BackupContents {
            files: disk.contents().into_iter().chain(keys).collect(),
            begun,
            view,
            nodes,
            unconverged,
        })))
    }

    /// Returns the number of nodes.
    #[must_use]
    pub fn count(&self) -> u16 {
        u16::try_from(self.0.nodes.len()).unwrap_or(u16::MAX)
    }

    /// Returns the initial files of the first member's disk.
    pub(crate) fn files(&self) -> &Files {
        &self.0.files
    }

    /// Returns the state before the log's first entry.
    pub(crate) fn initial_state(&self) -> &State {
        &self.0.begun
    }

    /// Returns the state after the log's last entry.
    pub(crate) fn view(&self) -> &View {
        &self.0.view
    }

    /// Returns a node by its number, counted from 1.
    pub(crate) fn backup_node(&self, number: u16) -> Option<&BackupNode> {
        self.0.nodes.get(usize::from(number).checked_sub(1)?)
    }

    /// Returns the objects that had not converged in the backup. A run does not wait for them.
    pub(crate) fn unconverged(&self) -> &BTreeSet<Uid> {
        &self.0.unconverged
    }

    /// Returns the milliseconds to add to all wall clocks, so that the run starts after the last
    /// entry.
    pub(crate) fn later_millis(&self) -> u64 {
        let start = u64::try_from(WALL_START_MILLIS).unwrap_or(0);
        (self.0.view.time().0 + 1_000).saturating_sub(start)
    }
}

fn backup_node(name: &str, node: &Value) -> BackupNode {
    let capacity = &node["status"]["capacity"];
    let amount = |resource: &str| {
        let thousandths = thousandths(capacity[resource].as_str().unwrap_or("0"));
        u64::try_from(thousandths / 1_000).unwrap_or(0)
    };
    let cores = amount("cpu").saturating_add(NODE_CORES);
    BackupNode {
        name: name.to_owned(),
        cores,
        memory_bytes: amount("memory").saturating_add(NODE_MEMORY_BYTES),
    }
}

impl PartialEq for Backup {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Backup {}

impl fmt::Debug for Backup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Backup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let BackupContents { view, nodes, unconverged, .. } = &*self.0;
        let revision = view.revision().0;
        let time = view.time().rfc3339();
        let objects = view.all().count();
        write!(
            f,
            "revision {revision} of {time}, {objects} objects, {} nodes; {} objects had not \
             converged and are not waited for",
            nodes.len(),
            unconverged.len()
        )
    }
}
