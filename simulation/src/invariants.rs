//! The properties that every run must have. Each is a file with a check, its source, and a test
//! that violates it.
//!
//! A check is a function of the [`Evidence`], and runs after the run has ended. So it sees the
//! whole history, cannot disturb the run, and can be tested with evidence that a test writes out.
//! It must accept all that a correct cluster may do under faults: for example, a request without a
//! response may or may not have taken effect.
//!
//! A check also says where its counterexample first held (`evidence/counterexample.rs`). If it does
//! not examine the evidence in the order of time, it passes its results through `earliest`.
mod api_endpoints;
mod api_fresh;
mod api_linearizable;
mod api_watch;
mod authorization;
mod autoscaler_bounds;
#[cfg(test)]
mod autoscaler_example;
mod autoscaler_stability;
mod availability;
mod backup_repaired;
mod clocks_heal;
mod cloud_live_machine;
mod cloud_node_scaling;
mod cloud_own_load_balancers;
mod cloud_zone_first;
mod command_applied_once;
mod confirmed_cause;
mod container_lifecycle;
mod container_runs_once;
mod container_stops;
mod controller_writes;
mod convergence;
mod cron_schedule;
mod daemon_pods;
mod decisions_in_turn;
mod decisions_reproducible;
mod disruption_budget;
mod dry_run;
mod durability;
mod field_ownership;
mod finalizers_respected;
mod full_disk;
mod garbage_collection;
pub(crate) mod history_kept;
mod indexes_complete;
mod ingress_exposure;
mod ingress_hosts;
mod isolated_at_start;
mod job_counts;
mod job_policies;
#[cfg(test)]
mod log_example;
mod log_linearizable;
mod log_matching;
mod log_watch;
mod lost_pods_unready;
mod manifest_edits;
mod membership_settles;
mod no_late_write;
mod no_lost_update;
mod no_missed_work;
mod no_panic_no_livelock;
mod node_capacity;
mod node_heard;
pub(crate) mod node_termination;
mod node_view_monotonic;
mod objects_valid;
mod original_survives;
mod outage_evicts_nothing;
mod pod_bound_once;
mod pod_group;
mod pod_looked_after;
mod pod_placement;
mod pod_stays_ended;
mod pod_summaries;
mod predecessor_stopped;
mod preemption;
mod record_version;
mod recovery;
mod resource_quota;
mod revision_monotonic;
mod rollout_surge;
mod rollout_waits;
mod secrets_encrypted;
mod service;
mod stall_reported;
mod state_machine_safety;
mod stateful_set_identity;
mod stateful_set_order;
mod taint_eviction;
mod transaction_atomic;
pub(crate) mod undo_exact;
mod unique_identity;
mod volume_binding;
mod volume_data;
mod volume_one_writer;
mod webhook_admission;
mod write_effects;

#[cfg(test)]
pub(crate) mod api_example;

use super::evidence::Evidence;
use crate::evidence::counterexample::Counterexample;
use crate::evidence::violation::Violation;
use crate::scenario::expectations::EXPECTED;

/// The invariant under which a run is reported that the watchdog gave up on.
pub(crate) const NO_PANIC_NO_LIVELOCK: &str = "no_panic_no_livelock";
/// The name under which a seed is reported that produced two different traces.
pub(crate) const DETERMINISM: &str = "determinism";

/// A property of every run.
pub struct Invariant {
    /// The name of its source file.
    pub name: &'static str,
    /// One line for reports and for the documentation.
    pub description: &'static str,
    /// Returns the earliest counterexample as the error.
    check: fn(&Evidence) -> Result<(), Counterexample>,
}

/// The invariant whose `check` in the module `$file` reads all evidence.
macro_rules! invariant {
    ($file:ident, $description:literal) => {
        Invariant { name: stringify!($file), description: $description, check: $file::check }
    };
}

/// The invariant whose `check` in the module `$file` reads only the evidence of the members.
macro_rules! log_invariant {
    ($file:ident, $description:literal) => {
        Invariant {
            name: stringify!($file),
            description: $description,
            check: |evidence| $file::check(&evidence.members),
        }
    };
}

/// All invariants. Those of the log come first, because their violations often explain the others.
pub const ALL: &[Invariant] = &[
    log_invariant!(
        no_panic_no_livelock,
        "no task panics, livelocks, or blocks for two minutes of real time; no member reports \
         divergence"
    ),
    log_invariant!(log_matching, "no two members have different entries at the same index"),
    log_invariant!(
        state_machine_safety,
        "every state that a member publishes equals the fold of the log up to its index"
    ),
    log_invariant!(
        durability,
        "every acknowledged command is in the log, with the outcome that the client received"
    ),
    log_invariant!(
        command_applied_once,
        "a command takes effect once, however often it is retried"
    ),
    log_invariant!(
        revision_monotonic,
        "revisions have no gaps, and never decrease on a running member or in a watch"
    ),
    log_invariant!(
        log_linearizable,
        "every read of the log sees all writes that were acknowledged before it began"
    ),
    log_invariant!(log_watch, "a watch of the log receives every matching event once, in order"),
    log_invariant!(
        availability,
        "after the last fault there is a leader, writes succeed, and all members are equal"
    ),
    invariant!(
        service,
        "during permanent faults, healthy members and nodes serve, and Services avoid dead ones"
    ),
    invariant!(record_version, "the format is not raised while a member cannot read the new one"),
    invariant!(
        clocks_heal,
        "a minute after the clocks agree, the log has the right time, a CronJob fires, a probe \
         runs and tokens work"
    ),
    invariant!(
        history_kept,
        "members fetch the history that they lack, or that is damaged, if another member has it; \
         a crash or a power loss damages no old file"
    ),
    invariant!(full_disk, "a full disk never fails a member's log"),
    invariant!(
        recovery,
        "after a recovery no revision goes back, watchers list again, no node follows an old \
         majority, and the former members stop"
    ),
    invariant!(
        objects_valid,
        "every object that is written passes the API's validation, from any author"
    ),
    invariant!(pod_bound_once, "a pod is bound to one node, once"),
    invariant!(
        node_capacity,
        "the pods of a node fit on it, and the node was schedulable when they were bound"
    ),
    invariant!(rollout_surge, "a rollout respects maxSurge and maxUnavailable"),
    invariant!(unique_identity, "no uid, address, port or name is assigned twice"),
    invariant!(
        garbage_collection,
        "no object with a live owner is collected; none remains whose owners or namespace were \
         deleted"
    ),
    invariant!(
        api_watch,
        "an API watch receives every matching event after its start revision once, in order"
    ),
    invariant!(
        api_fresh,
        "a member whose view is ten seconds old has no open watch, and serves no present state"
    ),
    invariant!(container_runs_once, "at most one instance of a pod's container runs at a time"),
    invariant!(
        pod_stays_ended,
        "no container of a pod starts after its node has reported the pod's final phase or its \
         removal, nor one of a StatefulSet's pod on a machine that has booted after its deletion"
    ),
    invariant!(
        no_lost_update,
        "no update is lost or repeated: counters rise by one, and a Lease has one successor at a \
         time"
    ),
    invariant!(
        api_linearizable,
        "each API response, also a refusal, is right for one moment between request and response"
    ),
    invariant!(
        webhook_admission,
        "a pod has the sidecar of its webhook exactly once, and its quota is charged for it"
    ),
    invariant!(
        decisions_reproducible,
        "each controller decision yields the same writes when it is computed again from its view"
    ),
    invariant!(
        decisions_in_turn,
        "a controller decides a key only on a view that has its earlier commands about that key"
    ),
    invariant!(cloud_live_machine, "Rutter deletes no Node whose machine exists in the cloud"),
    invariant!(cloud_zone_first, "with a cloud, no pod is bound to a new node without a zone"),
    invariant!(
        cloud_own_load_balancers,
        "no foreign load balancer is touched, and none is deleted that its Service needs"
    ),
    invariant!(
        cloud_node_scaling,
        "a group stays within its limit, and only an added, drained machine without local volumes \
         is deleted"
    ),
    invariant!(
        convergence,
        "after the last fault the cluster converges, and then only deletes what expires"
    ),
    invariant!(
        job_counts,
        "a Job counts each succeeded pod once, respects its parallelism, and stays finished"
    ),
    invariant!(
        stateful_set_identity,
        "two StatefulSet pods with the same name never run containers at the same time"
    ),
    invariant!(
        stateful_set_order,
        "an ordered StatefulSet creates a pod after its predecessors are ready, and deletes one at \
         a time"
    ),
    invariant!(
        volume_binding,
        "a volume and its claim are bound in one command, and no pod is scheduled before its \
         claims are bound"
    ),
    invariant!(
        volume_data,
        "a pod finds all data of its claim and none of another, and a local volume is used on one \
         machine"
    ),
    invariant!(
        volume_one_writer,
        "a volume for one writer is never mounted on two machines, unless a running Node is deleted"
    ),
    invariant!(resource_quota, "usage never exceeds a ResourceQuota, unless the quota was lowered"),
    invariant!(
        disruption_budget,
        "a granted eviction deletes its pod and leaves as many healthy pods as the budget requires"
    ),
    invariant!(
        autoscaler_bounds,
        "an autoscaler scales only to a number between its minReplicas and maxReplicas"
    ),
    invariant!(
        autoscaler_stability,
        "an unchanged autoscaler does not undo a scale-up within its stabilization window"
    ),
    invariant!(
        field_ownership,
        "a field's manager wrote its value, applied fields exist, and a conflicting apply needs \
         force"
    ),
    invariant!(
        ingress_exposure,
        "the ingress table and the proxy's roles name only Services and Secrets that an Ingress of \
         their namespace names"
    ),
    invariant!(ingress_hosts, "one namespace serves each host, and keeps it while it names it"),
    invariant!(authorization, "no request succeeds without a rule that authorizes it"),
    invariant!(
        secrets_encrypted,
        "no password is logged, each one reads back, and no Secret has a forgotten key"
    ),
    invariant!(transaction_atomic, "a transaction writes all of its objects, or none"),
    invariant!(
        undo_exact,
        "an undo or a restore brings back the earlier data and volumes, and changes only what its \
         preview lists"
    ),
    invariant!(confirmed_cause, "`rutter why` confirms no innocent change in a generated incident"),
    invariant!(dry_run, "a dry run stores nothing"),
    invariant!(
        preemption,
        "only a nominated pod of higher priority preempts, and it prefers victims without a budget"
    ),
    invariant!(isolated_at_start, "no container starts before its NetworkPolicies isolate its pod"),
    invariant!(node_heard, "a node that a member of the majority hears is not marked as Unknown"),
    invariant!(
        outage_evicts_nothing,
        "after all nodes were lost for long, each pod has its whole toleration again"
    ),
    invariant!(
        predecessor_stopped,
        "a machine stops a pod before it starts another with its name, or a lost pod's claim"
    ),
    invariant!(
        backup_repaired,
        "a damaged backup repairs itself, or says that the members cannot help"
    ),
    invariant!(node_view_monotonic, "no node receives an older view than it had"),
    invariant!(pod_looked_after, "tokens, volumes and probes work until a pod's containers end"),
    invariant!(pod_group, "a gang is bound together or not at all, and a gated pod is not bound"),
    invariant!(
        node_termination,
        "a node evicts only hogs, and a pod that it ends is a DisruptionTarget that is not ready"
    ),
    invariant!(
        no_missed_work,
        "no controller and no scheduler has a command that stays undone for a minute without \
         faults"
    ),
    invariant!(
        indexes_complete,
        "the view finds the same objects by label, field and owner as a scan does"
    ),
    invariant!(
        no_late_write,
        "a single member puts no write into the log after its request has ended"
    ),
    invariant!(
        stall_reported,
        "a member that has applied none of its entries for 15 seconds does not call itself \
         healthy"
    ),
    invariant!(
        membership_settles,
        "a leader that can commit completes an interrupted replacement within 8 seconds"
    ),
    invariant!(
        api_endpoints,
        "the Endpoints `kubernetes` have one ready address for each member that they name as \
         serving"
    ),
    invariant!(lost_pods_unready, "the decision about a lost node leaves none of its pods ready"),
    invariant!(
        finalizers_respected,
        "no client's delete skips a finalizer, and a stopped pod that one keeps has a final phase"
    ),
    invariant!(
        pod_placement,
        "a bind respects node selectors, affinities, anti-affinities and spread constraints"
    ),
    invariant!(
        taint_eviction,
        "a taint evicts a pod only when the pod does not tolerate it, or no longer"
    ),
    invariant!(
        daemon_pods,
        "a DaemonSet adds a pod only to a selected node that lacks one, and updates within its \
         strategy"
    ),
    invariant!(
        cron_schedule,
        "a CronJob starts each run once and not early, and obeys its concurrency policy and \
         history limits"
    ),
    invariant!(
        job_policies,
        "a Job ends and expires only as its spec says, and obeys its backoff limit, indexes and \
         replacement policy"
    ),
    invariant!(
        rollout_waits,
        "a rollout waits while it is paused, for minReadySeconds, and with Recreate for the old \
         pods"
    ),
    invariant!(
        container_lifecycle,
        "containers start in order and restart by their policy, and a pod's phase and readiness \
         follow from them"
    ),
    invariant!(
        write_effects,
        "a write does what its answer says, and no more than its client or its node may do"
    ),
    invariant!(
        container_stops,
        "an agent stops a container only for a reason, and with its grace period"
    ),
    invariant!(
        controller_writes,
        "a controller overwrites no unread change, and deletes nothing that is still needed"
    ),
    invariant!(pod_summaries, "endpoints, budgets and ReplicaSets count only ready pods as ready"),
    invariant!(original_survives, "a recovered copy stops no member of the cluster beside it"),
    invariant!(
        manifest_edits,
        "no edit of a manifest replaces a later one, and no restart brings a deleted object back"
    ),
];

/// Runs every check, and returns one violation for each invariant that does not hold.
#[must_use]
pub fn check(evidence: &Evidence) -> Vec<Violation> {
    ALL.iter()
        .filter_map(|invariant| {
            Some(Violation::new(invariant.name, (invariant.check)(evidence).err()?, evidence))
        })
        .collect()
}

/// Describes the property that a violation names.
pub(crate) fn describe(name: &str) -> &'static str {
    match name {
        EXPECTED => "the run meets the `expect` lines of its scenario file",
        DETERMINISM => "a seed always produces the same trace",
        _ => ALL
            .iter()
            .find(|invariant| invariant.name == name)
            .map_or("", |invariant| invariant.description),
    }
}
