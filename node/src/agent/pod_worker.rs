//! The steps of one pod's sync that leave the loop: listings, actions and token requests (kubelet:
//! `podWorkers`).
use super::actions::{self, ActionRequest, ActionResult};
use super::clock;
use super::context::NodeContext;
use super::events::Event;
use super::loop_event::LoopEvent;
use super::pod_state::PodState;
use super::resolver::PodDefaults;
use super::volume_requests::VolumeRequests;
use super::{health, observe, restrictions};
use crate::limits::{RARE_DELAY, RELIST_EVERY, RELIST_WITHOUT_EVENTS};
use crate::pod::plan::{Action, Plan, plan};
use crate::pod::spec::Pod;
use crate::runtime::{RuntimeError, SandboxView};
use messages::{FromNode, IssuedToken};
use model::injected_bugs::{Bug, injected};
use model::revision::Millis;
use std::sync::Arc;
use tracing::Instrument as _;

/// Lists the pod's containers. The loop syncs the pod when the listing arrives.
pub(super) fn request_sync(state: &mut PodState, context: &NodeContext) {
    if state.admission.is_none() && state.skips_admission() {
        state.admission = Some(Ok(()));
    }
    state.sync_at = next_relist(context);

    if state.listing.request() {
        let interfaces = context.interfaces.clone();
        let uid = state.uid.clone();
        context.tasks.spawn("pod listing", async move {
            let began = rt::now();
            let listing = health::with_timeout(interfaces.runtime.list(Some(&uid))).await;
            interfaces.metrics.count_listing(rt::now().since(began));
            if model::rare_branch!("pod-listing-arrives-late") {
                rt::sleep(RARE_DELAY).await;
            }
            LoopEvent::PodListed(uid, listing)
        });
    }
}

/// Applies a listing and the results of the actions that it shows. Returns whether it succeeded.
pub(super) fn finish_listing(
    state: &mut PodState,
    listing: Result<Vec<SandboxView>, RuntimeError>,
    context: &NodeContext,
    now: Millis,
) -> bool {
    for result in state.listing.finish(listing.is_ok()) {
        state.finish(result, now);
    }
    state.sync_at = next_relist(context);

    let views = match listing {
        Ok(views) => views,
        Err(error) => {
            model::mark!("container-listing-failed");
            let pod = state.full_name();
            tracing::warn!(pod, %error, "listing the pod's containers failed; will retry");
            return false;
        }
    };
    let host_ips = (!context.runtime.pod_network).then(|| context.machine.ips());
    observe::apply_listing(&mut state.observed, &views, host_ips.as_deref());
    if let (false, Ok(pod)) = (state.removed, &state.pod) {
        observe::restore_lost_runs(&mut state.observed, pod.status(), rt::wall());
    }
    discard_foreign_sandbox(state, context);
    state.record_address(context.machine.families.primary());
    state.record_timestamps(clock::wall_offset(), now);
    if let (None, Ok(pod)) = (&state.status, &state.pod) {
        observe::restore_probes(&mut state.observed, pod.status());
    }
    true
}

/// Marks a sandbox as lost if its address is outside the node's podCIDR. A Node that was deleted
/// and registered again may have another podCIDR, and a pod of another node can then get the same
/// address.
fn discard_foreign_sandbox(state: &mut PodState, context: &NodeContext) {
    if state.pod.as_ref().is_ok_and(|pod| context.interfaces.needs_pod_cidr(pod))
        && let Some(sandbox) = &mut state.observed.sandbox
        // A hollow pod needs no route, so it keeps the address that another network has given it.
        && !context.runtime.hollow
        && let Some(range) = context.pod_range()
        && sandbox.ips.iter().any(|ip| ip.parse().is_ok_and(|ip| !range.holds(ip)))
        && !injected(Bug::ForeignSandboxKept)
    {
        model::mark!("sandbox-outside-pod-range");
        sandbox.ready = false;
    }
}

fn next_relist(context: &NodeContext) -> Millis {
    clock::now() + if context.runtime.events { RELIST_EVERY } else { RELIST_WITHOUT_EVENTS }
}

/// Runs an action in its own task. The caller has marked it as running.
pub(super) fn spawn_action(
    state: &PodState,
    pod: &Arc<Pod>,
    action: Action,
    volumes: VolumeRequests,
    context: &NodeContext,
) {
    let span = tracing::debug_span!(
        "pod action",
        pod = state.full_name(),
        action = action.name(),
        container = action.container(&state.observed),
    );
    let is_network_probe = is_network_probe(pod, &action);
    let sandbox = state.observed.sandbox.clone().unwrap_or_default();
    let ip = if pod.spec.host_network { Some(&context.machine.ip) } else { sandbox.ips.first() };
    let refusal = match action {
        Action::Volumes => restrictions::volume_refusal(state, pod, context),
        Action::Start { .. } => restrictions::unenforced_policy(state, context),
        _ => None,
    };
    let request = ActionRequest {
        refusal,
        process: restrictions::process_context(state, context),
        pod: pod.clone(),
        action,
        sources: if is_network_probe { Default::default() } else { context.sources(state) },
        volumes,
        defaults: PodDefaults { dns: context.dns_server(), ..context.defaults.clone() },
        pod_cidr: context.pod_cidr(),
        previous_address: state.address,
        offline: !context.outbox.connected,
        ip: ip.map_or("127.0.0.1", String::as_str).to_owned(),
        sandbox: sandbox.id,
        events: context.pod_events.clone(),
    };

    let interfaces = context.interfaces.clone();
    let uid = state.uid.clone();
    let call = Box::pin(async move {
        if model::rare_branch!("pod-action-delayed") {
            rt::sleep(RARE_DELAY).await;
        }
        let result = actions::perform(interfaces, request).instrument(span).await;
        LoopEvent::ActionFinished(uid, result)
    });
    if is_network_probe {
        context.tasks.spawn_nonblocking("pod action", call);
    } else {
        context.tasks.spawn("pod action", call);
    }
}

fn is_network_probe(pod: &Pod, action: &Action) -> bool {
    let Action::Probe { container, kind, .. } = action else { return false };
    let probe = pod.container(container).and_then(|container| kind.of(container));
    probe.is_some_and(|probe| probe.handler.exec.is_none())
}

/// Handles the result of an action. It counts only with a new listing, which this requests.
///
/// The exception is a probe that passes as it did before, which is most of an idle node's work. It
/// changes neither a container nor the status, so only the time of the next probe is planned.
pub(super) fn handle_result(state: &mut PodState, result: ActionResult, context: &NodeContext) {
    if !confirms_verdict(state, &result) {
        state.listing.defer(result);
        return request_sync(state, context);
    }
    let now = clock::now();
    state.finish(result, now);
    match state.pod.as_ref().map(|pod| plan(pod, &state.observed, now)) {
        Ok(Plan { actions, wake_at: Some(wake_at), .. }) if actions.is_empty() => {
            state.sync_at = state.sync_at.min(wake_at);
        }
        _ => request_sync(state, context),
    }
}

/// Whether the result is that of a probe that has passed, and whose verdict was a success already.
fn confirms_verdict(state: &PodState, result: &ActionResult) -> bool {
    let ActionResult::Probed { container, id, kind, answer: Ok(()) } = result else { return false };
    let probes = state.observed.probes.get(container).filter(|probes| probes.id == *id);
    probes.is_some_and(|probes| kind.state(probes).verdict == Some(true))
}

/// Requests the service account tokens that are missing or due for renewal.
pub(super) fn request_tokens(state: &mut PodState, context: &mut NodeContext) {
    let Some(pod) = state.live_pod() else { return };
    // A grace period can outlast a token, so a deleted pod gets tokens until its containers end.
    if pod.metadata.deletion_timestamp.is_some()
        && (!state.observed.active() || injected(Bug::TerminatingPodNeglected))
    {
        return;
    }
    let now = clock::now();
    if let Some(at) = state.tokens.next_due(&pod).filter(|at| *at > now) {
        state.sync_at = state.sync_at.min(at);
    }
    if !context.outbox.connected {
        return;
    }

    state.tokens.renew_if_clocks_differ(rt::wall(), now);
    for key in state.tokens.due(&pod, now) {
        model::mark!("terminating-pod-renews-token", if pod.metadata.deletion_timestamp.is_some());
        let id = context.outbox.next_request_id();
        let message = FromNode::Token {
            id,
            namespace: state.namespace.clone(),
            pod: state.name.clone(),
            uid: state.uid.clone(),
            audience: key.audience.clone(),
            seconds: key.seconds,
        };
        // If the outbox is full, the next sync sends the request.
        if context.outbox.send(message) {
            state.tokens.record_request(key, id, now);
        }
    }
}

/// Stores the response to the pod's token request `id`. An error appears in an Event and in the
/// status if the pod waits for its volumes.
pub(super) fn finish_token_request(
    state: &mut PodState,
    id: u64,
    response: Result<IssuedToken, String>,
    context: &mut NodeContext,
) {
    let now = clock::now();
    match response {
        Ok(issued) => state.tokens.record_token(id, issued, now),
        Err(error) => {
            model::mark!("pod-token-refused");
            state.tokens.record_refusal(id, now);
            if !state.observed.volumes_ready {
                state.fail_volumes(error.clone(), now);
                context.outbox.record_pod_event(state, &Event::warning("FailedMount", "", error));
            }
        }
    }
}
