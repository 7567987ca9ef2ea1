//! The simulated `PolicyFilter`. It keeps the last table, and can refuse updates.
use super::machine::Machine;
use super::services::Applied;
use node::network::policy::{PolicyFilter, PolicyTable};
use node::network::{NetworkError, NetworkFuture};

/// A machine's filter.
pub struct SimulatedPolicies {
    /// The table in the kernel.
    pub rules: Applied<PolicyTable>,
    /// Records for each container whether its pod was isolated when it started.
    pub machine: Option<Machine>,
}

impl PolicyFilter for SimulatedPolicies {
    fn apply<'a>(&'a self, table: &'a PolicyTable) -> NetworkFuture<'a, Result<(), NetworkError>> {
        Box::pin(async move {
            self.rules.set((!table.is_empty()).then(|| table.clone()))?;
            if let Some(machine) = &self.machine {
                let addresses = table.isolated.keys().map(|(_, address)| address.to_string());
                machine.lock().isolated = addresses.collect();
            }
            Ok(())
        })
    }
}
