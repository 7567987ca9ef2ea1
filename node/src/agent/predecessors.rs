//! Decides whether a pod must wait until another pod of this node has stopped. Pure.
//!
//! Usually the control plane keeps that order: a pod's object stays until its containers have
//! stopped. A forced deletion or a recovery takes the object away earlier. Two copies of a database
//! could then write to one volume, so the node keeps the order itself. A kubelet does the same only
//! for static pods of one name.
//!
//! A waiting pod gets no sandbox. The state file restores only pods that have one, so the order
//! also holds if the agent restarts while no member answers. But an outdated state file can start
//! the earlier pod again when the later one has its sandbox, so containers wait too.
use super::claims;
use super::object_cache::ObjectCache;
use super::orphans::Orphans;
use super::pod_state::PodState;
use model::injected_bugs::{Bug, injected};

/// The reason why a pod gets no sandbox and starts no container yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Wait {
    /// The agent does not know yet which of the machine's pods have lost their objects.
    Uncertain,
    /// The pod with this name has lost its object, and may still run.
    Predecessor(String),
}

/// Returns `None` if the pod may start. `all` are the pods that the agent knows.
pub(super) fn reason_to_wait<'a>(
    state: &PodState,
    all: impl Iterator<Item = &'a PodState>,
    orphans: &Orphans,
    cache: &ObjectCache,
) -> Option<Wait> {
    if injected(Bug::PredecessorNotAwaited) {
        return None;
    }
    let claims: Vec<_> =
        state.pod.iter().flat_map(|pod| claims::of_pod(pod)).map(|(_, key)| key).collect();

    let mut is_uncertain = !orphans.has_searched();
    for other in all.filter(|other| other.uid != state.uid && other.namespace == state.namespace) {
        let conflicts = other.name == state.name || claims.iter().any(|key| other.uses_claim(key));
        if !conflicts || !may_run(other) {
            continue;
        }
        if other.deleted {
            return Some(Wait::Predecessor(other.name.clone()));
        }
        // A member sends the existing pods first. Only its bookmark shows which ones are gone.
        is_uncertain |= cache.is_unconfirmed(&other.key());
    }

    // An orphan's spec is unknown, so it may use any claim of its namespace.
    for orphan in orphans.running().filter(|orphan| orphan.namespace == state.namespace) {
        if orphan.name == state.name || !claims.is_empty() {
            return Some(Wait::Predecessor(orphan.name.clone()));
        }
    }

    // A pod that has had a sandbox must get another after a reboot, even if no member answers.
    (is_uncertain && state.observed.sandbox.is_none()).then_some(Wait::Uncertain)
}

/// Returns whether a container of the pod may run. That is unknown before the first listing.
fn may_run(state: &PodState) -> bool {
    state.observed.active() || !state.listing.has_succeeded()
}
