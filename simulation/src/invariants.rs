//! The properties that every run must have. Each is a file with a check, its source, and a test
//! that violates it.
pub mod api_linearizable;
mod api_watch;
mod authorization;
mod autoscaler;
mod availability;
mod command_applied_once;
mod container_runs_once;
mod convergence;
mod decisions_reproducible;
mod disruption_budget;
mod dry_run;
mod durability;
mod field_ownership;
mod garbage_collection;
mod ingress_exposure;
mod job_counts;
#[cfg(test)]
mod log_example;
mod log_linearizable;
mod log_matching;
mod log_watch;
mod no_lost_update;
mod no_panic_no_livelock;
mod node_capacity;
mod pod_bound_once;
mod pod_group;
mod pod_stays_ended;
mod preemption;
mod resource_quota;
mod revision_monotonic;
mod rollout_surge;
mod state_machine_safety;
mod stateful_set_identity;
mod stateful_set_order;
mod unique_identity;
mod volume_binding;
mod volume_data;

#[cfg(test)]
pub(crate) mod api_example;

use super::evidence::Evidence;
use crate::evidence::log::Violation;

/// A property of every run.
pub struct Invariant {
    pub name: &'static str,
    /// One line for reports and for the documentation.
    pub description: &'static str,
    /// Returns a counterexample as the error.
    check: fn(&Evidence) -> Result<(), String>,
}

/// All invariants. Those of the log come first, because their violations often explain the others.
pub const ALL: &[Invariant] = &[
    Invariant {
        name: "sound",
        description: "no task panics, livelocks, or blocks for two minutes of real time; no member \
            reports divergence",
        check: |evidence| no_panic_no_livelock::check(&evidence.members),
    },
    Invariant {
        name: "one log",
        description: "no two members have different entries at the same index",
        check: |evidence| log_matching::check(&evidence.members),
    },
    Invariant {
        name: "one state",
        description: "every state that a member publishes equals the fold of the log up to its \
            index",
        check: |evidence| state_machine_safety::check(&evidence.members),
    },
    Invariant {
        name: "durable",
        description: "every acknowledged command is in the log, with the outcome that the client \
            received",
        check: |evidence| durability::check(&evidence.members),
    },
    Invariant {
        name: "once",
        description: "a command takes effect once, however often it is retried",
        check: |evidence| command_applied_once::check(&evidence.members),
    },
    Invariant {
        name: "forward",
        description: "revisions have no gaps, and never decrease on a running member or in a watch",
        check: |evidence| revision_monotonic::check(&evidence.members),
    },
    Invariant {
        name: "linearizable",
        description: "every read of the log sees all writes that were acknowledged before it began",
        check: |evidence| log_linearizable::check(&evidence.members),
    },
    Invariant {
        name: "watch",
        description: "a watch of the log receives every matching event once, in order",
        check: |evidence| log_watch::check(&evidence.members),
    },
    Invariant {
        name: "calm",
        description: "after the last fault there is a leader, writes succeed, and all members are \
            equal",
        check: |evidence| availability::check(&evidence.members),
    },
    Invariant {
        name: "bound once",
        description: "a pod is bound to one node, once",
        check: pod_bound_once::check,
    },
    Invariant {
        name: "fits",
        description: "the pods of a node fit on it, and the node was schedulable when they were \
            bound",
        check: node_capacity::check,
    },
    Invariant {
        name: "surge",
        description: "a rollout respects maxSurge and maxUnavailable",
        check: rollout_surge::check,
    },
    Invariant {
        name: "unique",
        description: "no uid, address, port or name is assigned twice",
        check: unique_identity::check,
    },
    Invariant {
        name: "owned",
        description: "no object with a live owner is collected; none remains whose owners or \
            namespace were deleted",
        check: garbage_collection::check,
    },
    Invariant {
        name: "watched",
        description: "an API watch receives every matching event after its start revision once, in \
            order",
        check: api_watch::check,
    },
    Invariant {
        name: "runs once",
        description: "at most one instance of a pod's container runs at a time",
        check: container_runs_once::check,
    },
    Invariant {
        name: "stays ended",
        description: "no container of a pod starts after its node has reported the pod's final \
            phase or its removal",
        check: pod_stays_ended::check,
    },
    Invariant {
        name: "counted",
        description: "no update is lost or repeated: counters rise by one, and a Lease has one \
            successor at a time",
        check: no_lost_update::check,
    },
    Invariant {
        name: "answered",
        description: "all API responses are consistent with the order of the log",
        check: api_linearizable::check,
    },
    Invariant {
        name: "decided",
        description: "each controller decision yields the same writes when it is computed again \
            from its view",
        check: decisions_reproducible::check,
    },
    Invariant {
        name: "rest",
        description: "after the last fault the cluster converges, and then only deletes expired \
            Events",
        check: convergence::check,
    },
    Invariant {
        name: "worked",
        description: "a Job counts each succeeded pod once, respects its parallelism, and stays \
            finished",
        check: job_counts::check,
    },
    Invariant {
        name: "one of a name",
        description: "two StatefulSet pods with the same name never run containers at the same \
            time",
        check: stateful_set_identity::check,
    },
    Invariant {
        name: "in order",
        description: "an ordered StatefulSet creates a pod after its predecessors are ready, and \
            deletes one at a time",
        check: stateful_set_order::check,
    },
    Invariant {
        name: "claimed",
        description: "a volume and its claim are bound in one command, and no pod is scheduled \
            before its claims are bound",
        check: volume_binding::check,
    },
    Invariant {
        name: "kept",
        description: "a pod finds all data of its claim and none of another, and a local volume is \
            used on one machine",
        check: volume_data::check,
    },
    Invariant {
        name: "quota",
        description: "usage never exceeds a ResourceQuota, unless the quota was lowered",
        check: resource_quota::check,
    },
    Invariant {
        name: "budget",
        description: "a granted eviction deletes its pod and leaves as many healthy pods as the \
            budget requires",
        check: disruption_budget::check,
    },
    Invariant {
        name: "within bounds",
        description: "an autoscaler scales only to a number between its minReplicas and \
            maxReplicas",
        check: autoscaler::check_bounds,
    },
    Invariant {
        name: "no oscillation",
        description: "an unchanged autoscaler does not undo a scale-up within its stabilization \
            window",
        check: autoscaler::check_stability,
    },
    Invariant {
        name: "applied",
        description: "a field's manager wrote its value, applied fields exist, and a conflicting \
            apply needs force",
        check: field_ownership::check,
    },
    Invariant {
        name: "exposed",
        description: "the ingress table and the proxy's roles name only Services and Secrets that \
            an Ingress of their namespace names",
        check: ingress_exposure::check,
    },
    Invariant {
        name: "allowed",
        description: "no request succeeds without a rule that authorizes it",
        check: authorization::check,
    },
    Invariant { name: "dry", description: "a dry run stores nothing", check: dry_run::check },
    Invariant {
        name: "preemption",
        description: "only a nominated pod of higher priority preempts, and it prefers victims \
            without a budget",
        check: preemption::check,
    },
    Invariant {
        name: "pod groups",
        description: "a gang is bound together or not at all, and a gated pod is not bound",
        check: pod_group::check,
    },
];

/// Returns all violations.
#[must_use]
pub fn check(evidence: &Evidence) -> Vec<Violation> {
    ALL.iter()
        .filter_map(|invariant| {
            Some(Violation::new(invariant.name, (invariant.check)(evidence).err()?))
        })
        .collect()
}

/// Describes the property that a violation names.
pub(crate) fn describe(name: &str) -> &'static str {
    match name {
        "expected" => "the run meets the `expect` lines of its scenario file",
        "deterministic" => "a seed always produces the same trace",
        _ => ALL
            .iter()
            .find(|invariant| invariant.name == name)
            .map_or("", |invariant| invariant.description),
    }
}
