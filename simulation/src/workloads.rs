//! The list of workloads. The clients of a workload repeat one kind of operation on a few shared
//! objects. They record the responses, and the invariants check them.
//!
//! The objects are few so that clients compete for them. When the faults have ended, the cluster
//! must be able to converge. So a workload that can leave an obstacle behind, such as a quota that
//! blocks pods, has a `clean_up`, which `prepare_convergence` calls.
mod attachments;
mod audited_writes;
mod autoscaling;
mod bindings;
mod cloud;
pub(crate) mod containers;
mod contests;
mod counters;
pub(crate) mod cron_jobs;
mod custom_resources;
pub(crate) mod daemon_sets;
mod disruption_budgets;
mod drain;
mod fencing;
pub(crate) mod forecasts;
mod history;
mod hogs;
mod host_ports;
mod hostile;
mod hostile_templates;
mod incidents;
pub(crate) mod ingress;
mod jobs;
mod labels;
mod large_objects;
pub(crate) mod late_pods;
mod leases;
mod lists;
mod load_balancers;
pub(crate) mod log;
pub(crate) mod log_watch;
pub(crate) mod manifests;
pub(crate) mod metrics;
mod namespaces;
pub(crate) mod network_policies;
mod node_deletions;
pub(crate) mod placements;
mod priorities;
mod quotas;
mod races;
mod recording;
mod repairs;
pub(crate) mod resizes;
mod rollouts;
mod second_opinions;
pub(crate) mod secrets;
mod short_pods;
pub(crate) mod slow_deletions;
mod stateful_sets;
mod steps;
pub(crate) mod stuck_rollouts;
pub(crate) mod timers;
pub(crate) mod transactions;
mod undo;
mod verbs;
pub(crate) mod volumes;
pub(crate) mod webhooks;
mod worker;

use crate::world::polling::POLL_INTERVAL;
pub(crate) use audited_writes::AUDIT_PARAMETER;
pub(crate) use hostile::HOSTILE;
pub(crate) use hostile_templates::FORGED_NAMESPACE;
pub(crate) use second_opinions::ACCOUNT_PARAMETER;
use std::time::Duration;
pub(crate) use verbs::{DRY, MANAGERS, VERBS_NAMESPACE};
pub use worker::COUNTER;
pub(crate) use worker::LEASE;
pub use worker::Workload;
pub(crate) use worker::{Counts, NAMESPACES, WorkloadClient};

/// All workloads. Add new ones at the end, so that existing seeds keep their scenarios.
pub const ALL: [&Workload; 54] = [
    &rollouts::WORKLOAD,
    &counters::WORKLOAD,
    &leases::WORKLOAD,
    &namespaces::WORKLOAD,
    &custom_resources::WORKLOAD,
    &drain::WORKLOAD,
    &lists::WORKLOAD,
    &history::WORKLOAD,
    &jobs::WORKLOAD,
    &stateful_sets::WORKLOAD,
    &autoscaling::WORKLOAD,
    &quotas::WORKLOAD,
    &disruption_budgets::WORKLOAD,
    &host_ports::WORKLOAD,
    &verbs::WORKLOAD,
    &log::WORKLOAD,
    &load_balancers::WORKLOAD,
    &metrics::WORKLOAD,
    &priorities::WORKLOAD,
    &ingress::WORKLOAD,
    &volumes::WORKLOAD,
    &attachments::WORKLOAD,
    &network_policies::WORKLOAD,
    &cloud::WORKLOAD,
    &webhooks::WORKLOAD,
    &secrets::WORKLOAD,
    &hogs::WORKLOAD,
    &forecasts::WORKLOAD,
    &transactions::WORKLOAD,
    &undo::WORKLOAD,
    &bindings::WORKLOAD,
    &hostile::WORKLOAD,
    &incidents::WORKLOAD,
    &recording::WORKLOAD,
    &hostile_templates::WORKLOAD,
    &second_opinions::WORKLOAD,
    &slow_deletions::WORKLOAD,
    &races::WORKLOAD,
    &labels::WORKLOAD,
    &short_pods::WORKLOAD,
    &large_objects::WORKLOAD,
    &daemon_sets::WORKLOAD,
    &cron_jobs::WORKLOAD,
    &placements::WORKLOAD,
    &containers::WORKLOAD,
    &stuck_rollouts::WORKLOAD,
    &contests::WORKLOAD,
    &resizes::WORKLOAD,
    &audited_writes::WORKLOAD,
    &late_pods::WORKLOAD,
    &node_deletions::WORKLOAD,
    &fencing::WORKLOAD,
    &manifests::WORKLOAD,
    &repairs::WORKLOAD,
];

/// The workload that every drawn scenario with nodes has.
pub const ALWAYS: &str = "rollouts";

/// The workloads that no ordinary seed adds to a cluster with nodes.
pub(crate) const NEVER_DRAWN: [&str; 25] = [
    log::WORKLOAD.name,
    forecasts::WORKLOAD.name,
    bindings::WORKLOAD.name,
    hostile::WORKLOAD.name,
    incidents::WORKLOAD.name,
    recording::WORKLOAD.name,
    hostile_templates::WORKLOAD.name,
    slow_deletions::WORKLOAD.name,
    races::WORKLOAD.name,
    labels::WORKLOAD.name,
    short_pods::WORKLOAD.name,
    large_objects::WORKLOAD.name,
    daemon_sets::WORKLOAD.name,
    cron_jobs::WORKLOAD.name,
    placements::WORKLOAD.name,
    containers::WORKLOAD.name,
    stuck_rollouts::WORKLOAD.name,
    contests::WORKLOAD.name,
    resizes::WORKLOAD.name,
    audited_writes::WORKLOAD.name,
    late_pods::WORKLOAD.name,
    node_deletions::WORKLOAD.name,
    fencing::WORKLOAD.name,
    manifests::WORKLOAD.name,
    repairs::WORKLOAD.name,
];

/// The workloads that a search does not mix with others. `log` has its own kind of cluster,
/// `hostile` is too costly, and the others need a cluster that nothing else disturbs.
pub(crate) const NEVER_SEARCHED: [&str; 8] = [
    log::WORKLOAD.name,
    hostile::WORKLOAD.name,
    forecasts::WORKLOAD.name,
    incidents::WORKLOAD.name,
    late_pods::WORKLOAD.name,
    node_deletions::WORKLOAD.name,
    fencing::WORKLOAD.name,
    repairs::WORKLOAD.name,
];

/// Looks up a workload by its name.
///
/// # Errors
/// Fails if the name is unknown. The error lists the valid names.
pub fn find(name: &str) -> Result<&'static Workload, String> {
    let names = || ALL.map(|workload| workload.name).join(", ");
    ALL.into_iter()
        .find(|workload| workload.name == name)
        .ok_or_else(|| format!("there is no workload `{name}`: use one of {}", names()))
}

/// How long the preparation of the convergence check is repeated before a probe.
const PREPARATION_MAX: Duration = Duration::from_secs(120);

impl WorkloadClient {
    /// Prepares the convergence check: uncordons all nodes, ensures that a Deployment exists, and
    /// removes the workloads' obstacles. Returns whether all writes succeeded.
    pub(crate) async fn prepare_convergence(&mut self) -> bool {
        if !placements::remove_taints(self).await {
            return false;
        }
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
            && webhooks::clean_up(self).await
            && hostile::clean_up(self).await
            && hostile_templates::clean_up(self).await
            && cloud::clean_up(self).await
            && races::clean_up(self).await
            && short_pods::clean_up(self).await
            && daemon_sets::clean_up(self).await
            && stuck_rollouts::clean_up(self).await
            && placements::clean_up(self).await
            && cron_jobs::clean_up(self).await
    }

    /// Repeats `prepare_convergence` until it succeeds, because a member may need a moment to serve
    /// again after the last fault. If no attempt succeeds, the invariants report the consequences.
    pub(crate) async fn prepare_convergence_with_retries(&mut self) {
        let began = rt::now();
        while !self.prepare_convergence().await && rt::now().since(began) < PREPARATION_MAX {
            rt::sleep(POLL_INTERVAL).await;
            self.harness.restart_failed();
        }
    }
}
