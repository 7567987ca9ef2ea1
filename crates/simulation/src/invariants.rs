//! What must hold of every run of a whole cluster, a property a file, each with its source and with a test that breaks it on purpose. An
//! invariant reads evidence and names what it found; it repairs nothing and excuses nothing.
pub mod api_linearizable;
mod api_watch;
mod authorization;
pub mod availability;
pub mod command_applied_once;
mod container_runs_once;
mod convergence;
mod decisions_reproducible;
mod disruption_budget;
mod dry_run;
pub mod durability;
mod field_ownership;
mod garbage_collection;
mod job_counts;
#[cfg(test)]
pub(crate) mod log_example;
pub mod log_linearizable;
pub mod log_matching;
pub mod log_watch;
mod no_lost_update;
pub mod no_panic_no_livelock;
mod node_capacity;
mod pod_bound_once;
mod resource_quota;
pub mod revision_monotonic;
mod rollout_surge;
pub mod state_machine_safety;
mod stateful_set_identity;
mod stateful_set_order;
mod unique_identity;

#[cfg(test)]
mod api_example;

use super::evidence::Evidence;
use crate::evidence::log::Violation;
use crate::members_only::invariants::members;

/// A property: what it found if it did not hold.
pub type Invariant = fn(&Evidence) -> Result<(), String>;

/// All of them beside those of the members alone.
pub const ALL: [(&str, Invariant); 19] = [
    ("bound once", pod_bound_once::check),
    ("fits", node_capacity::check),
    ("surge", rollout_surge::check),
    ("unique", unique_identity::check),
    ("owned", garbage_collection::check),
    ("watched", api_watch::check),
    ("runs once", container_runs_once::check),
    ("counted", no_lost_update::check),
    ("answered", api_linearizable::check),
    ("decided", decisions_reproducible::check),
    ("rest", convergence::check),
    ("worked", job_counts::check),
    ("one of a name", stateful_set_identity::check),
    ("in order", stateful_set_order::check),
    ("quota", resource_quota::check),
    ("budget", disruption_budget::check),
    ("applied", field_ownership::check),
    ("allowed", authorization::check),
    ("dry", dry_run::check),
];

/// Every violation.
#[must_use]
pub fn check(evidence: &Evidence) -> Vec<Violation> {
    let mut found = members(&evidence.members);
    found.extend(ALL.iter().filter_map(|(name, check)| Some(Violation::new(name, check(evidence).err()?))));
    found
}

/// What a property promises, in a line: for the story of a run that broke it.
#[must_use]
pub fn promised(invariant: &str) -> &'static str {
    match invariant {
        "bound once" => "a pod is bound to one node, once",
        "fits" => "what is bound to a node fits on it, and the node took pods when it was bound",
        "surge" => "a rollout never has more pods than its surge allows, nor fewer than it must keep",
        "unique" => "no uid, address, port or name is given twice",
        "owned" => "nothing is collected whose owner lives; at rest nothing is left whose owner or namespace is gone",
        "watched" => "a watch is given every matching change once, in order, from where it said",
        "runs once" => "a pod's container runs at most once at a time",
        "counted" => "no update is lost and none made twice: counts go up by one, leases change hands one at a time",
        "answered" => "every answer of the API fits one order of all that happened, which is the log's",
        "decided" => "every decision in the log is made again, write for write, from the view that it read",
        "rest" => {
            "after the last fault everything comes to rest as it is wanted, and then nothing is written but the end of Events that are an hour old"
        }
        "worked" => {
            "a Job counts each pod that succeeded once and forgets none, has never more at work than it may, and stays ended"
        }
        "one of a name" => {
            "of the pods that StatefulSets give one name, one after the other, containers of no two run at once, on whatever node"
        }
        "in order" => {
            "a StatefulSet that keeps an order makes a pod when all before it are ready, and takes one away when no other is going"
        }
        "quota" => "what a quota counts never exceeds it, unless it was lowered",
        "budget" => "an eviction that was granted leaves as many healthy pods as its budget wants, and ends its pod",
        "applied" => {
            "who owns a member of an object wrote it, what is applied is there, and what another owns is taken by force alone"
        }
        "allowed" => "nobody wrote or was answered where no rule allowed it",
        "dry" => "a dry run leaves nothing",
        "one log" => "no two members hold different entries at one index",
        "one state" => "members that show one index show one state, and it is the fold of the log",
        "durable" => "what was acknowledged is in the log for ever",
        "once" => "a command takes effect once, however often it is tried",
        "forward" => "a member's revision never goes back, not over a restart either",
        "linearizable" => "every read shows all that was acknowledged before it began",
        "calm" => "when the faults are over a leader is found, writes are taken, and all members are equal",
        "sound" => {
            "nothing panics, no task goes round in a circle, and each comes back from every poll within two minutes of real time"
        }
        "watch" => "a watch is given every matching change once, in order",
        "expected" => "what the scenario file expects of a run comes about",
        "deterministic" => "one seed gives one trace",
        _ => "it holds of every run",
    }
}
