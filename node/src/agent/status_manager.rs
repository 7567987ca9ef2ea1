//! Generates the statuses of pods, and reports them until the member acknowledges them (kubelet:
//! `pkg/kubelet/status`).
//!
//! There is no queue of statuses. Each sync of a pod generates its whole status anew, and sends it
//! if it differs from the last acknowledged one. So the next sync repairs a lost report.
//!
//! A report that was refused, or whose session has ended, may still be written later, even after a
//! newer one. From then on the pod's status is *in doubt*, and the agent repeats it whenever the
//! stored status changes.
use super::clock;
use super::context::NodeContext;
use super::events;
use super::pod_manager::PodManager;
use super::pod_state::PodState;
use super::save_schedule::SaveSchedule;
use crate::limits::{MAKE_WAIT_FIRST, MAKE_WAIT_MAX, PREPARATION_REPORT_DELAY, REPORT_AGAIN_AFTER};
use crate::pod::status::{self, HostInfo};
use api::typed::PodPhase;
use api::typed::core_v1::{ContainerStatus, Pod, PodStatus};
use messages::FromNode;
use model::backoff::doubling;
use model::injected_bugs::{Bug, injected};
use model::revision::Millis;
use rt::IgnoreError as _;
use serde_json::Value;
use std::collections::BTreeMap;

pub(super) struct StatusManager {
    host: HostInfo,
    /// The reports of each pod, by uid.
    reports: BTreeMap<String, Reports>,
    /// The present session has sent all pods. Before that, a status could follow from a deletion
    /// that a recovery has taken back.
    pub(super) has_current_pods: bool,
}

impl StatusManager {
    pub(super) fn new(context: &NodeContext) -> Self {
        let host = HostInfo {
            ips: context.machine.ips(),
            runtime: context.runtime.scheme.clone(),
            recursive_read_only: context.runtime.recursive_read_only,
        };
        Self { host, reports: BTreeMap::new(), has_current_pods: false }
    }

    pub(super) fn set_host_ips(&mut self, ips: Vec<String>) {
        self.host.ips = ips;
    }

    /// Generates the pod's status, and sends it if the member does not have it yet. For a pod that
    /// has been removed from the node, it reports the removal instead.
    pub(super) fn report(
        &mut self,
        state: &mut PodState,
        saves: &mut SaveSchedule,
        context: &mut NodeContext,
    ) {
        // The session must first have sent all pods. Otherwise a status could follow from a
        // deletion that a recovery has taken back.
        let can_report = context.outbox.connected && self.has_current_pods;
        // Before the first listing, a restarted agent would report running containers as waiting.
        if !can_report || state.deleted || !state.listing.has_succeeded() {
            return;
        }

        let now = clock::now();
        // The status is `None` if the pod has been removed from the node.
        let mut status = self.generate(state, now);
        if let Some(status) = &mut status {
            let facts = state.facts();
            if PodStatus::new(status).phase().is_terminal() {
                facts.end_all(rt::wall());
            }
            facts.add_to(status);
        }
        if let Some(status) = &status {
            let previous = state.status.as_ref().map(PodStatus::new);
            let events_of = |pod| events::of_status(pod, previous, PodStatus::new(status));
            for event in state.pod.as_deref().into_iter().flat_map(events_of) {
                context
                    .pod_events
                    .send((state.uid.clone(), event))
                    .ignore_error("the loop owns the receiver, so it is open");
            }
            state.status = Some(status.clone());
        }

        let stored = state.pod.as_ref().map_or(&Value::Null, |pod| pod.status().json());
        // If the pod ran before this agent started, a report of the earlier agent may still be on
        // its way, and overwrite a newer one. So the stored status is watched from the start.
        let was_reported = PodStatus::new(stored).phase() == PodPhase::Running;
        let new = || Reports { watched: was_reported.then_some(Value::Null), ..Reports::default() };
        let reports = self.reports.entry(state.uid.clone()).or_insert_with(new);
        if status.as_ref().is_some_and(|status| PodStatus::new(status).phase() == PodPhase::Pending)
        {
            reports.pending_since.get_or_insert(now);
        } else if let Some(since) = reports.pending_since.take()
            && !state.observed.containers.is_empty()
        {
            context.interfaces.metrics.count_pod_start(now.since(since));
        }

        // This makes a status that is in doubt due again if the stored one has changed.
        reports.follow(stored);
        if !reports.is_due(status.as_ref(), now) {
            return;
        }

        // The cluster may replace a pod that has ended. So the end is reported only when the state
        // file can no longer start that pod after a reboot.
        if state.has_new_end() && saves.defer_report(&state.uid) {
            return;
        }

        // A step before the first container waits briefly for the next ones, which saves writes.
        if let (Some(status), Ok(pod)) = (&status, &state.pod)
            && pod.metadata.deletion_timestamp.is_none()
            && let Some(until) = reports.delay(PodStatus::new(status), pod.status(), now)
        {
            state.sync_at = state.sync_at.min(until);
            return;
        }

        let id = context.outbox.next_request_id();
        let Ok(message) = report_message(id, state, status.as_ref()) else { return };
        // If the outbox is full, the next sync sends the status.
        if context.outbox.send(message) {
            reports.sent = Some(SentReport { id, status, at: now });
            reports.delayed_until = None;
        }
    }

    /// Returns the pod's present status, or `None` if the pod has been removed from the node.
    fn generate(&self, state: &PodState, now: Millis) -> Option<Value> {
        if state.removed {
            return None;
        }
        let previous = state.status.as_ref().map(PodStatus::new);
        let wall = state.observed.timestamps.offset.wall(now);
        Some(match (&state.pod, &state.admission) {
            (Ok(pod), Some(Err(rejection))) => status::rejected(pod, rejection, previous, wall),
            (Ok(pod), _) if status::is_frozen(pod, &state.observed) => {
                status::frozen(pod, previous)
            }
            (Ok(pod), _) => status::generate(pod, &state.observed, previous, &self.host, now),
            (Err(error), _) => {
                state.status.clone().unwrap_or_else(|| status::unreadable(error, &self.host, wall))
            }
        })
    }

    /// Handles the member's response to the report `id`. A refusal schedules the pod's next sync.
    pub(super) fn handle_response(
        &mut self,
        id: u64,
        result: Result<(), String>,
        pods: &mut PodManager,
    ) {
        let mut all = self.reports.iter_mut();
        let Some((uid, reports)) = all.find(|(_, reports)| reports.awaits(id)) else { return };
        let Err(error) = result else { return reports.acknowledge() };

        model::mark!("pod-status-report-refused");
        let now = clock::now();
        let retry_at = reports.refuse(now);
        if let Some(state) = pods.get_mut(uid) {
            tracing::info!(
                pod = state.full_name(),
                error,
                wait_ms = retry_at.since(now).as_millis(),
                "the member refused the pod's status report; will retry"
            );
            state.sync_at = retry_at;
        }
    }

    /// Forgets unacknowledged and refused reports, so that the new session sends them again.
    pub(super) fn begin_session(&mut self, full: bool) {
        self.has_current_pods = false;
        if full {
            self.forget_acknowledgements();
        }
        if injected(Bug::StatusNotResent) {
            return;
        }
        for reports in self.reports.values_mut() {
            if reports.sent.take().is_some() {
                model::mark!("session-ended-with-unanswered-report");
                reports.doubt();
            }
            reports.refused = None;
        }
    }

    /// Makes all statuses due, because a recovery may have lost acknowledged reports.
    fn forget_acknowledgements(&mut self) {
        for reports in self.reports.values_mut() {
            reports.acknowledged = None;
        }
    }

    pub(super) fn remove(&mut self, uid: &str) {
        self.reports.remove(uid);
    }
}

fn report_message(
    id: u64,
    state: &PodState,
    status: Option<&Value>,
) -> Result<FromNode, serde_json::Error> {
    let namespace = state.namespace.clone();
    let name = state.name.clone();
    let uid = state.uid.clone();
    let Some(status) = status else { return Ok(FromNode::Removed { id, namespace, name, uid }) };
    let status = serde_json::value::to_raw_value(status)?;
    Ok(FromNode::Status { id, resource: Pod::RESOURCE.into(), namespace, name, uid, status })
}

/// Returns whether no container has started, and nothing has failed.
fn is_preparing(status: PodStatus<'_>) -> bool {
    status.phase() == PodPhase::Pending
        && status::container_statuses(status).all(awaits_first_start)
}

/// Returns whether the container waits for one of the usual steps before its start.
fn awaits_first_start(container: ContainerStatus<'_>) -> bool {
    matches!(container.state().waiting().reason(), "ContainerCreating" | "PodInitializing")
}

/// The reports of one pod. A report without a status tells of the pod's removal.
#[derive(Default)]
struct Reports {
    /// Since when the pod is Pending on this node. Only a metric reads it.
    pending_since: Option<Millis>,
    /// The last status that the member acknowledged.
    acknowledged: Option<Value>,
    sent: Option<SentReport>,
    refused: Option<RefusedReport>,
    delayed_until: Option<Millis>,
    /// The stored status, if a report with an unknown outcome may still replace it.
    watched: Option<Value>,
}

/// A report that has no response yet.
struct SentReport {
    id: u64,
    status: Option<Value>,
    at: Millis,
}

/// A report that the member has refused. The same report is retried with back-off, and a different
/// one is sent immediately.
struct RefusedReport {
    status: Option<Value>,
    /// Consecutive refusals.
    count: u32,
    until: Millis,
}

impl Reports {
    /// Records that the outcome of a report is unknown. It may have been written, or may be written
    /// after a later one that changes nothing.
    fn doubt(&mut self) {
        self.acknowledged = None;
        self.watched.get_or_insert_default();
    }

    /// Makes the present status due again if it is in doubt and the stored status has changed.
    fn follow(&mut self, stored: &Value) {
        if self.sent.is_none()
            && self.watched.as_ref().is_some_and(|last| last != stored)
            && !injected(Bug::LateReportNotCorrected)
        {
            model::mark!("doubted-pod-status-compared-again");
            self.acknowledged = None;
            self.watched = Some(stored.clone());
        }
    }

    /// Returns whether to send `status` now: it has changed, or its acknowledgement is overdue.
    fn is_due(&self, status: Option<&Value>, now: Millis) -> bool {
        match (&self.sent, &self.refused) {
            (Some(sent), _) if sent.status.as_ref() == status => {
                now >= sent.at + REPORT_AGAIN_AFTER && !injected(Bug::StatusNotResent)
            }
            (_, Some(refused)) if refused.status.as_ref() == status && now < refused.until => false,
            _ => status.is_none() || self.acknowledged.as_ref() != status,
        }
    }

    /// Returns until when `status` waits, if it tells only of progress before the first container.
    /// A new address does not wait, because NetworkPolicies on other nodes need it.
    fn delay(
        &mut self,
        status: PodStatus<'_>,
        stored: PodStatus<'_>,
        now: Millis,
    ) -> Option<Millis> {
        let sent = self.sent.as_ref().and_then(|sent| sent.status.as_ref());
        let last = sent.or(self.acknowledged.as_ref()).map_or(stored, PodStatus::new);
        if !is_preparing(last) || !is_preparing(status) || last.pod_ip() != status.pod_ip() {
            return None;
        }
        let until = *self.delayed_until.get_or_insert(now + PREPARATION_REPORT_DELAY);
        (now < until).then_some(until)
    }

    fn awaits(&self, id: u64) -> bool {
        self.sent.as_ref().is_some_and(|sent| sent.id == id)
    }

    fn acknowledge(&mut self) {
        self.refused = None;
        if let Some(status) = self.sent.take().and_then(|sent| sent.status) {
            self.acknowledged = Some(status);
        }
    }

    /// Records that the member has refused the last report, and returns the time of the retry.
    fn refuse(&mut self, now: Millis) -> Millis {
        let status = self.sent.take().and_then(|sent| sent.status);
        self.doubt();
        let count = self.refused.as_ref().map_or(0, |refused| refused.count);
        let until = now + doubling(MAKE_WAIT_FIRST, count, MAKE_WAIT_MAX);
        self.refused = Some(RefusedReport { status, count: count + 1, until });
        until
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_report_is_sent_again_only_without_a_response_or_after_a_refusal() {
        let running = json!({"phase": "Running"});
        let failed = json!({"phase": "Failed"});
        let mut reports = Reports::default();
        assert!(reports.is_due(Some(&running), Millis(0)));

        reports.sent = Some(SentReport { id: 1, status: Some(running.clone()), at: Millis(0) });
        assert!(!reports.is_due(Some(&running), Millis(5)));
        assert!(reports.is_due(Some(&running), Millis(0) + REPORT_AGAIN_AFTER));
        assert!(reports.is_due(Some(&failed), Millis(5)));
        assert!(reports.awaits(1) && !reports.awaits(2), "2 is the id of another report");

        reports.acknowledge();
        assert!(!reports.is_due(Some(&running), Millis(9)));

        for (now, again) in [(5, 1_005), (1_005, 3_005), (3_005, 7_005)] {
            assert!(reports.is_due(None, Millis(now)));
            reports.sent = Some(SentReport { id: now, status: None, at: Millis(now) });
            assert_eq!(reports.refuse(Millis(now)), Millis(again), "the pause doubles");
            assert!(!reports.is_due(None, Millis(again - 1)));
            assert!(reports.is_due(Some(&failed), Millis(again - 1)));
        }
    }

    #[test]
    fn only_progress_before_the_first_container_is_delayed() {
        let pending = |ip: &str, state: Value| {
            let containers = json!([{"state": state}]);
            json!({"phase": "Pending", "podIP": ip, "containerStatuses": containers})
        };
        let waiting = |ip, reason: &str| pending(ip, json!({"waiting": {"reason": reason}}));
        let new = json!({"phase": "Pending"});
        let creating = waiting("", "ContainerCreating");
        let delay = |reports: &mut Reports, status: &Value, stored: &Value, now| {
            reports.delay(PodStatus::new(status), PodStatus::new(stored), Millis(now))
        };

        let mut reports = Reports::default();
        let delays = [0, 999, 1_000].map(|now| delay(&mut reports, &creating, &new, now));
        assert_eq!(delays, [Some(Millis(1_000)), Some(Millis(1_000)), None]);
        for (status, stored) in [
            (waiting("10.0.0.2", "ContainerCreating"), &new),
            (waiting("", "ErrImagePull"), &new),
            (pending("", json!({"running": {}})), &new),
            (json!({"phase": "Failed"}), &new),
            (creating.clone(), &json!({"phase": "Running"})),
        ] {
            assert_eq!(delay(&mut Reports::default(), &status, stored, 0), None, "{status}");
        }
    }

    #[test]
    fn a_status_is_sent_again_when_a_late_report_has_replaced_it() {
        let [ready, late] = ["ready", "late"].map(Value::from);
        let mut reports = Reports::default();
        reports.doubt();
        reports.follow(&ready);
        reports.acknowledged = Some(ready.clone());
        reports.follow(&ready);
        assert!(!reports.is_due(Some(&ready), Millis(0)));
        reports.follow(&late);
        assert!(reports.is_due(Some(&ready), Millis(0)));
    }
}
