//! The interface that enforces NetworkPolicies on a node.
mod builder;
mod table;

pub use api::network_policy::Direction;
pub use builder::{LocalPod, PolicyInputs, policy_table};
pub use table::{Connection, DNS_PORT, PolicyTable, Ports, Ranges, Rule};

use super::{NetworkError, NetworkFuture};

/// Drops the connections that a table does not allow.
pub trait PolicyFilter: Send + Sync {
    /// Replaces the rules atomically, also those of an earlier agent. They outlive the agent, and
    /// an empty table leaves nothing on the machine. Restores rules that another program deleted.
    fn apply<'a>(&'a self, table: &'a PolicyTable) -> NetworkFuture<'a, Result<(), NetworkError>>;
}
