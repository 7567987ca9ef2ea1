//! What the simulated operator remembers about recoveries, moved machines and manifests.
use crate::adapters::manifests::SimulatedManifests;
use crate::adapters::state_file::SimulatedStateFile;
use crate::evidence::RecoveryEvidence;
use crate::evidence::storage::DamagedBackup;
use crate::world::clock::Timed;
use crate::world::trace::Node;
use consensus::Member;
use model::revision::Revision;
use node::agent::NodeAddress;
use pki::authority::Authority;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use store::disk::memory::MemoryDisk;
use store::state::State;
use tokio::sync::mpsc::UnboundedSender;

/// What runs on a member's machine after a recovery.
#[derive(Clone)]
pub(super) enum Role {
    /// The member from before the recovery, and its newest process.
    Former {
        id: u64,
        founder: bool,
        /// Until it returns, its machine is off.
        has_returned: bool,
        process: Option<(u32, Member)>,
    },
    /// The machine is empty, and waits for its turn to join.
    Empty,
    Joined {
        id: u64,
        founder: bool,
    },
}

#[derive(Clone)]
pub(super) struct StoredBackup {
    pub(super) disk: MemoryDisk,
    /// The revision and the authority at its beginning.
    pub(super) moment: Revision,
    pub(super) authority: Arc<Authority>,
}

#[derive(Default)]
pub(super) struct RecoveryState {
    pub(super) backups: BTreeMap<u64, StoredBackup>,
    pub(super) damaged_backups: Vec<DamagedBackup>,
    pub(super) roles: BTreeMap<Node, Role>,
    /// The state after the recovery's entry.
    pub(super) begun: Option<State>,
    pub(super) evidence: RecoveryEvidence,
    /// The provisioned volumes that have a directory, and that the recovered cluster does not know.
    pub(super) lost_volumes: BTreeSet<String>,
    pub(super) saved_generations: BTreeMap<Node, Vec<Timed<u64>>>,
    pub(super) is_copy_running: bool,
    pub(super) stopped_by_copies: Vec<Timed<String>>,
}

#[derive(Default)]
pub(super) struct ManifestEdits {
    pub(super) directories: BTreeMap<Node, Arc<SimulatedManifests>>,
    pub(super) edits: u64,
    /// The virtual time of the last one.
    pub(super) last_edit: Duration,
}

#[derive(Default)]
pub(super) struct Migrations {
    /// How often each machine has moved.
    pub(super) moves: BTreeMap<Node, u64>,
    /// The members that were started with `--join`. Each later start has that flag too.
    pub(super) redirected: BTreeSet<Node>,
    pub(super) agents: BTreeMap<Node, AgentAddresses>,
}

#[derive(Default)]
pub(super) struct AgentAddresses {
    /// The members that the agent was given.
    pub(super) configured: Vec<String>,
    /// Holds the members that it has learned.
    pub(super) file: SimulatedStateFile,
    /// Tells the running agent of a new address.
    pub(super) moves: Option<UnboundedSender<NodeAddress>>,
}
