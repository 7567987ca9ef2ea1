//! The size of a simulated cluster and the length of its fault phase.
use serde::{Deserialize, Serialize};

/// The most members of a scenario. A larger run would take hours.
pub(crate) const MEMBERS_MAX: u16 = 9;
/// The number of pod address ranges in a new cluster (`api/src/cluster_network.rs`).
pub(crate) const NODES_MAX: u16 = 8_192;
/// The capacity of a simulated node.
pub(crate) const NODE_CORES: u64 = 4;
pub(crate) const NODE_MEMORY_BYTES: u64 = 8 << 30;
pub(crate) const NODE_DISK_BYTES: u64 = 64 << 30;

/// The size of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Size {
    pub members: u16,
    pub nodes: u16,
    /// The length of the fault phase, in milliseconds of virtual time.
    pub fault_phase_millis: u64,
}

impl Size {
    /// Returns whether the cluster has no nodes. Its members then run without API, controllers and
    /// scheduler.
    #[must_use]
    pub fn members_only(self) -> bool {
        self.nodes == 0
    }
}

impl Default for Size {
    fn default() -> Self {
        Self { members: 3, nodes: 3, fault_phase_millis: 30_000 }
    }
}
