//! Stops the pods when the machine shuts down: first the ordinary ones, then the critical ones
//! (kubelet: `pkg/kubelet/nodeshutdown`).
//!
//! A shutdown is noticed at SIGTERM, and not through an inhibitor of logind. systemd stops a
//! service before the network and before the services that it is ordered after, however the
//! shutdown was requested. That needs no D-Bus, and no change of logind's limit of 5 s.
//!
//! If the agent has no leader meanwhile, pods with the `restartPolicy` `Always` run again after the
//! boot. The state file names the other pods, and a starting agent always reads that list. They
//! become `Failed` with the reason `Terminated` when a leader answers. Without the file, they
//! follow their `restartPolicy`, and an exit code of 0 counts as `Succeeded`.
use super::context::NodeContext;
use super::pod_manager::PodManager;
use super::pod_state::PodState;
use super::pod_worker;
use super::save_schedule::SaveSchedule;
use crate::limits::{SHUTDOWN_GROUP_SLACK, SHUTDOWN_PROXIES_WAIT, SHUTDOWN_UNREADY_WAIT};
use crate::pod::eviction::{Eviction, EvictionCause};
use crate::pod::plan::terminal_phase;
use api::kinds::core::pod::conditions::POD_READY;
use model::revision::Millis;

/// The message of the Node's `Ready` condition.
pub(super) const NOT_READY: &str = "node is shutting down";
const TERMINATED: &str = "Pod was terminated in response to imminent node shutdown.";

/// During a shutdown, stops the pods whose turn has come. Returns true once all have stopped and
/// the state file has that fact, or their time is over.
pub(super) fn advance(
    knows_pods: bool,
    saves: &SaveSchedule,
    pods: &mut PodManager,
    context: &NodeContext,
    now: Millis,
) -> bool {
    let Some(began) = context.shutting_down_since else { return false };
    let settings = &context.machine.resources;
    if settings.shutdown_grace.is_zero() || !knows_pods {
        return now >= began + settings.shutdown_grace;
    }

    let ordinary = settings.shutdown_grace.saturating_sub(settings.shutdown_grace_critical);
    let mut give_up_at = began;
    for (is_critical, grace) in [(false, ordinary), (true, settings.shutdown_grace_critical)] {
        let kill_at = now.min(give_up_at) + grace;
        give_up_at = give_up_at + grace + SHUTDOWN_GROUP_SLACK;

        let mut has_ended = true;
        for state in pods.iter_mut().filter(|state| state.is_admitted() && !state.removed) {
            if state.pod.as_ref().is_ok_and(|pod| pod.is_critical() == is_critical) {
                stop(state, kill_at, context, now);
                has_ended &= is_finished(state, context);
            }
        }
        if !has_ended && now < give_up_at {
            return false;
        }
    }
    !saves.is_busy() || now >= give_up_at
}

/// Ends a pod that the shutdown before this boot has stopped, whatever its exit codes are.
pub(super) fn end_interrupted(state: &mut PodState, context: &NodeContext) {
    if state.pod.as_ref().is_ok_and(|pod| terminal_phase(pod).is_none()) {
        state.evict(Eviction::immediate(EvictionCause::Shutdown, TERMINATED.into(), Millis::EPOCH));
        pod_worker::request_sync(state, context);
    }
}

/// Ends a pod for the shutdown. A pod that serves is first reported as not ready. Its hooks and
/// stop signals wait until the member has stored that, and the Service proxies have had time to
/// follow.
fn stop(state: &mut PodState, kill_at: Millis, context: &NodeContext, now: Millis) {
    let Ok(pod) = &state.pod else { return };
    let mut conditions = pod.status().conditions().iter();
    let is_ready =
        conditions.any(|condition| condition.r#type() == POD_READY && condition.status().is_true());
    let stop_at = match &state.observed.evicted {
        None if !state.holds_resources() => return,
        None if is_ready && context.outbox.connected && state.should_run(now) => {
            now + SHUTDOWN_UNREADY_WAIT
        }
        None => Millis::EPOCH,
        Some(known) if is_ready => known.stop_at,
        Some(_) => now + SHUTDOWN_PROXIES_WAIT,
    };

    let eviction = Eviction::immediate(EvictionCause::Shutdown, TERMINATED.into(), now);
    if state.evict(Eviction { stop_at: stop_at.min(kill_at), kill_at, ..eviction }) {
        pod_worker::request_sync(state, context);
    }
}

/// Returns whether the shutdown need not wait for the pod any longer. With a member, the pod's end
/// must be stored and its volumes unmounted, so that another node can take over.
fn is_finished(state: &PodState, context: &NodeContext) -> bool {
    let is_stored = state.pod.as_ref().is_ok_and(|pod| terminal_phase(pod).is_some());
    let is_released = is_stored && !state.observed.uses_plugins;
    state.listing.has_succeeded()
        && !state.observed.active()
        && (is_released || !context.outbox.connected)
}
