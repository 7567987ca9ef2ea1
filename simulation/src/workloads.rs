//! The list of workloads. The clients of a workload repeat one kind of operation on a few shared
//! objects. They record the responses, and the invariants check them.
mod autoscaling;
mod balancers;
mod budgets;
mod counters;
mod definitions;
mod drain;
pub(crate) mod ingress;
mod jobs;
mod leases;
mod lists;
pub(crate) mod log;
pub(crate) mod log_watch;
pub(crate) mod metrics;
mod namespaces;
mod past;
mod ports;
mod priorities;
mod quotas;
mod rollouts;
mod sets;
mod verbs;
mod volumes;
mod worker;

pub(crate) use verbs::{DRY, MANAGERS, VERBS_NAMESPACE};
pub use worker::COUNTER;
pub(crate) use worker::LEASE;
pub use worker::Workload;
pub(crate) use worker::{Counts, NAMESPACES, WorkloadClient};

/// All workloads. Add new ones at the end, so that existing seeds keep their scenarios.
pub const ALL: [&Workload; 21] = [
    &rollouts::WORKLOAD,
    &counters::WORKLOAD,
    &leases::WORKLOAD,
    &namespaces::WORKLOAD,
    &definitions::WORKLOAD,
    &drain::WORKLOAD,
    &lists::WORKLOAD,
    &past::WORKLOAD,
    &jobs::WORKLOAD,
    &sets::WORKLOAD,
    &autoscaling::WORKLOAD,
    &quotas::WORKLOAD,
    &budgets::WORKLOAD,
    &ports::WORKLOAD,
    &verbs::WORKLOAD,
    &log::WORKLOAD,
    &balancers::WORKLOAD,
    &metrics::WORKLOAD,
    &priorities::WORKLOAD,
    &ingress::WORKLOAD,
    &volumes::WORKLOAD,
];

/// The workload that every drawn scenario with nodes has.
pub const ALWAYS: &str = "rollouts";

/// Looks up a workload by name.
///
/// # Errors
/// If the name is unknown. The error lists the valid names.
pub fn find(name: &str) -> Result<&'static Workload, String> {
    let names = || ALL.map(|work| work.name).join(", ");
    ALL.into_iter()
        .find(|work| work.name == name)
        .ok_or_else(|| format!("there is no workload `{name}`: use one of {}", names()))
}

impl WorkloadClient {
    /// Prepares the convergence check: uncordons all nodes, ensures that a Deployment exists, and
    /// removes the workloads' obstacles. Returns whether all writes succeeded.
    pub(crate) async fn prepare_convergence(&mut self) -> bool {
        for node in 1..=self.nodes {
            if self.cordon(node, false).await != Some(200) {
                return false;
            }
        }
        let namespace = self.namespace(NAMESPACES[0]).await;
        // The namespace may exist already. If it is terminating, the next create fails and the
        // caller retries.
        matches!(namespace, Some(201 | 409))
            && matches!(rollouts::create_final_deployment(self).await, Some(201 | 409))
            && metrics::clean_up(self).await
            && priorities::clean_up(self).await
            && namespaces::clean_up(self).await
            && quotas::clean_up(self).await
    }
}
