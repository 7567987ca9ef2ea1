//! The interface that enforces NetworkPolicies on a node.
pub use api::network_policy::Direction;
pub use api::network_policy::builder::{LocalPod, PolicyInputs, policy_table};
pub use api::network_policy::table::{Connection, DNS_PORT, PolicyTable, Ports, Ranges};

use super::{NetworkError, NetworkFuture};

/// Drops the connections that a table does not allow.
pub trait PolicyFilter: Send + Sync {
    /// Replaces the rules atomically, also those of an earlier agent. They outlive the agent, and
    /// an empty table leaves nothing on the machine. Restores rules that another program deleted.
    fn apply<'a>(&'a self, table: &'a PolicyTable) -> NetworkFuture<'a, Result<(), NetworkError>>;
}
