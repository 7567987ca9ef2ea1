//! Decides whether a pod must wait until another pod of this node has stopped. Pure.
//!
//! Usually the control plane keeps that order: a pod's object stays until its containers have
//! stopped. A forced deletion or a recovery takes the object away earlier. Two copies of a database
//! could then write to one volume, so the node keeps the order itself. A kubelet does the same only
//! for static pods of one name.
//!
//! A waiting pod gets no sandbox. The state file restores only pods that have one, so the order
//! also holds if the agent restarts while no member answers. But an outdated state file can have
//! the earlier pod when the later one has its sandbox, so containers wait too. Whichever of the two
//! runs then keeps the other from starting.
//!
//! A pod that a recovered cluster lacks is stopped with its grace period. An agent that has
//! restarted meanwhile no longer knows that pod's spec. It gives the pod two seconds, and all new
//! pods with claims in its namespace wait for it.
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

    // A pod that has had a sandbox must get another after a reboot, even if no member answers. But
    // a pod that a restarted agent has just learned of may have a sandbox and a predecessor too.
    let is_exempt = state.is_established && state.observed.sandbox.is_some();

    let mut is_uncertain = !orphans.has_searched();
    for other in all.filter(|other| other.uid != state.uid && other.namespace == state.namespace) {
        let conflicts = other.name == state.name || claims.iter().any(|key| other.uses_claim(key));
        if !conflicts || !may_run(other) {
            continue;
        }
        if other.deleted {
            return Some(Wait::Predecessor(other.name.clone()));
        }
        // A member sends the existing pods first. Only its bookmark shows which ones are gone:
        // the other pod, or this one if the other has come since the agent knew all pods.
        is_uncertain |= cache.is_unconfirmed(&other.key()) && !is_exempt;
        is_uncertain |= cache.is_unconfirmed(&state.key()) && !other.is_established;
    }

    // An orphan's spec is unknown, so it may use any claim of its namespace.
    for orphan in orphans.running().filter(|orphan| orphan.namespace == state.namespace) {
        if orphan.name == state.name || !claims.is_empty() {
            return Some(Wait::Predecessor(orphan.name.clone()));
        }
    }

    is_uncertain.then_some(Wait::Uncertain)
}

/// Returns whether a container of the pod may run. That is unknown before the first listing.
fn may_run(state: &PodState) -> bool {
    state.observed.active() || !state.listing.has_succeeded()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pod::observed::ObservedSandbox;
    use api::typed::core_v1;
    use model::revision::Millis;
    use serde_json::{Value, json};

    /// A pod with the claim `data`.
    fn writer(name: &str) -> Value {
        let volume = json!({"name": "data", "persistentVolumeClaim": {"claimName": "data"}});
        json!({
            "metadata": {"name": name, "namespace": "d", "uid": name},
            "spec": {"containers": [{"name": "c"}], "volumes": [volume]},
        })
    }

    fn with_sandbox(pod: &Value) -> PodState {
        let mut state = PodState::new(core_v1::Pod::new(pod));
        state.observed.sandbox = Some(ObservedSandbox::default());
        state
    }

    #[test]
    fn a_pod_with_a_sandbox_waits_for_the_bookmark_unless_it_is_established() {
        // The state file has the earlier pod, and a member has sent only the later one so far.
        let mut cache = ObjectCache::default();
        cache.restore(vec![("pods".into(), writer("earlier").to_string().into())]);
        let earlier = with_sandbox(&writer("earlier"));
        let mut later = with_sandbox(&writer("later"));
        let mut orphans = Orphans::default();
        orphans.finish_search(Ok(Default::default()), |_| true, Millis::EPOCH);

        let wait = |later: &_| reason_to_wait(later, [&earlier].into_iter(), &orphans, &cache);
        assert_eq!(wait(&later), Some(Wait::Uncertain));
        later.is_established = true;
        assert_eq!(wait(&later), None);

        // The earlier pod may be gone, so it does not start beside a new one either.
        let wait = |later: &_| reason_to_wait(&earlier, [later].into_iter(), &orphans, &cache);
        assert_eq!(wait(&later), None);
        later.is_established = false;
        assert_eq!(wait(&later), Some(Wait::Uncertain));
    }

    #[test]
    fn even_an_established_pod_waits_for_the_search_for_orphans() {
        let mut orphans = Orphans::default();
        let cache = ObjectCache::default();
        let mut state = with_sandbox(&writer("db"));
        state.is_established = true;

        let wait = |orphans: &_| reason_to_wait(&state, std::iter::empty(), orphans, &cache);
        assert_eq!(wait(&orphans), Some(Wait::Uncertain));
        orphans.finish_search(Ok(Default::default()), |_| true, Millis::EPOCH);
        assert_eq!(wait(&orphans), None);
    }
}
