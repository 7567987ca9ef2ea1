//! The agent's state of one pod: desired spec, observed containers and reported status. Pure.
use super::actions::{ActionResult, busy_key};
use super::claims::VolumeHealth;
use super::listing::Listing;
use super::tokens::Tokens;
use crate::limits::{MAKE_WAIT_FIRST, MAKE_WAIT_MAX, REPORT_AGAIN_AFTER};
use crate::pod::admission::{Rejection, Requests};
use crate::pod::backoff::doubling;
use crate::pod::observed::{Failure, ImageState, Observed};
use crate::pod::plan::{Action, Stage, stage};
use crate::pod::probe;
use crate::pod::spec::Pod;
use crate::pod::storage;
use crate::runtime::RuntimeError;
use model::injected_bugs::{Bug, injected};
use serde_json::Value;
use std::net::Ipv4Addr;
use std::sync::Arc;

pub(crate) struct PodState {
    /// The desired pod, or the error if it could not be parsed.
    pub(crate) pod: Result<Arc<Pod>, String>,
    pub(crate) namespace: String,
    pub(crate) name: String,
    pub(crate) observed: Observed,
    /// The resources and host ports that are allocated to the pod.
    pub(crate) requests: Requests,
    /// A requested resize. It takes effect when the node has enough free resources.
    pending_resize: Option<(Requests, Arc<Pod>)>,
    /// The result of node admission; `None` until it is decided.
    pub(crate) admission: Option<Result<(), Rejection>>,
    /// The status that was generated last. The next status reuses its timestamps.
    pub(crate) status: Option<Value>,
    /// The last status that the leader acknowledged.
    pub(crate) acknowledged: Option<Value>,
    /// The unacknowledged report: its id, the status (`None`: the pod's removal), and the time it
    /// was sent.
    pub(crate) sent: Option<(u64, Option<Value>, u64)>,
    /// The report that the leader refused last.
    refused: Option<RefusedReport>,
    /// The service account tokens of the pod's volumes.
    pub(crate) tokens: Tokens,
    /// The last address that a sandbox of the pod had. The next sandbox asks for the same.
    pub(crate) address: Option<Ipv4Addr>,
    /// The time of the next sync.
    pub(crate) sync_at: u64,
    /// The Pod object was deleted, or is no longer bound to this node.
    pub(crate) deleted: bool,
    /// The pod's sandboxes, volumes and logs have been removed.
    pub(crate) removed: bool,
    pub(crate) listing: Listing,
    /// A source of the volumes' files has changed since they were last written.
    pub(crate) volumes_stale: bool,
    pub(crate) volume_health: VolumeHealth,
    /// A measurement of the pod's disk usage is running.
    pub(crate) measuring: bool,
}

/// A refused report. The same report is retried with back-off; a different one is sent immediately.
struct RefusedReport {
    status: Option<Value>,
    /// Consecutive refusals.
    count: u32,
    until: u64,
}

fn ended(status: &Value) -> bool {
    matches!(status["phase"].as_str(), Some("Succeeded" | "Failed"))
}

impl PodState {
    #[must_use]
    pub(crate) fn new(object: &Value) -> Self {
        let text = |field: &str| object["metadata"][field].as_str().unwrap_or_default().to_owned();
        Self {
            pod: Pod::read(object).map(Arc::new),
            namespace: text("namespace"),
            name: text("name"),
            observed: Observed::default(),
            requests: Requests::of(object),
            pending_resize: None,
            admission: None,
            status: None,
            acknowledged: None,
            sent: None,
            refused: None,
            tokens: Tokens::default(),
            address: None,
            sync_at: 0,
            deleted: false,
            removed: false,
            listing: Listing::default(),
            volumes_stale: false,
            volume_health: VolumeHealth::default(),
            measuring: false,
        }
    }

    /// Stores a new version of the Pod. Returns whether a field changed that downward API volumes
    /// can show.
    pub(crate) fn update(&mut self, object: &Value) -> bool {
        self.deleted = false;
        self.pending_resize = None;
        let (mut pod, requests) = (Pod::read(object).map(Arc::new), Requests::of(object));
        if let (Ok(new), Ok(current)) = (&mut pod, &self.pod)
            && requests != self.requests
            && self.holds_resources()
        {
            self.pending_resize = Some((requests, new.clone()));
            let new = Arc::make_mut(new);
            new.spec.keep_resources(&current.spec);
            // Clients take a new observedGeneration without a resize condition for a finished
            // resize.
            new.metadata.generation = current.metadata.generation;
        } else {
            self.requests = requests;
        }
        let old = std::mem::replace(&mut self.pod, pod);
        let (Ok(old), Ok(new)) = (&old, &self.pod) else { return false };
        let (was, is) = (&old.metadata, &new.metadata);
        (&was.labels, &was.annotations, &old.spec) != (&is.labels, &is.annotations, &new.spec)
    }

    /// The resources that a pending resize requests.
    #[must_use]
    pub(crate) fn pending_resize(&self) -> Option<&Requests> {
        self.pending_resize.as_ref().map(|(requests, _)| requests)
    }

    /// Applies the pending resize, or records why it does not fit. Returns whether the pod's status
    /// may have changed.
    pub(crate) fn resize(&mut self, fits: Result<(), (&'static str, String)>) -> bool {
        let pending = fits.err();
        let mut changed = pending.is_none() || pending != self.observed.resize_pending;
        self.observed.resize_pending = pending;
        if self.observed.resize_pending.is_none()
            && let Some((requests, pod)) = self.pending_resize.take()
        {
            (self.requests, self.pod) = (requests, Ok(pod));
        }
        if let (Some((_, resized)), Ok(pod)) = (&self.pending_resize, &mut self.pod)
            && pod.metadata.generation != resized.metadata.generation
        {
            Arc::make_mut(pod).metadata.generation = resized.metadata.generation;
            changed = true;
        }
        changed
    }

    /// Records that the Pod object was deleted. The pod is terminated without a grace period.
    pub(crate) fn mark_deleted(&mut self, now: &str) {
        self.deleted = true;
        if let Ok(pod) = &mut self.pod {
            let pod = Arc::make_mut(pod);
            pod.metadata.deletion_timestamp.get_or_insert_with(|| now.to_owned());
            pod.metadata.deletion_grace_period_seconds = Some(0);
        }
    }

    /// Whether the pod needs no admission: it runs here, this node has reported its status before,
    /// or it is terminating.
    #[must_use]
    pub(crate) fn skips_admission(&self) -> bool {
        let Ok(pod) = &self.pod else { return true };
        let reported = pod.status.get("startTime").is_some_and(Value::is_string);
        reported
            || self.deleted
            || pod.metadata.deletion_timestamp.is_some()
            || self.observed.sandbox.is_some()
    }

    /// Whether the pod's resources count as used when other pods are admitted.
    #[must_use]
    pub(crate) fn holds_resources(&self) -> bool {
        let stored = self.pod.as_ref().is_ok_and(|pod| ended(&pod.status));
        let released =
            self.deleted || self.removed || stored || self.status.as_ref().is_some_and(ended);
        matches!(self.admission, Some(Ok(()))) && !released
    }

    /// Whether the pod was admitted, and has neither ended nor begun to terminate.
    #[must_use]
    pub(crate) fn should_run(&self, now: u64) -> bool {
        self.holds_resources()
            && self.pod.as_ref().is_ok_and(|pod| stage(pod, &self.observed, now) == Stage::Run)
    }

    /// Whether the next report lets the cluster reuse the pod's resources or its name.
    #[must_use]
    pub(crate) fn has_new_end(&self) -> bool {
        let stored = self.pod.as_ref().is_ok_and(|pod| ended(&pod.status));
        self.removed || (!stored && self.status.as_ref().is_some_and(ended))
    }

    /// Remembers the address of the observed sandbox.
    pub(crate) fn record_address(&mut self) {
        let observed =
            self.observed.sandbox.as_ref().and_then(|sandbox| sandbox.ips.first()?.parse().ok());
        self.address = observed.or(self.address);
    }

    /// Forgets unacknowledged and refused reports, so that a new session sends them again.
    pub(crate) fn send_again(&mut self) {
        (self.sent, self.refused) = (None, None);
    }

    /// Records the time at which the pod began to terminate.
    pub(crate) fn record_termination(&mut self, now: u64) {
        let Ok(pod) = &self.pod else { return };
        let ending = stage(pod, &self.observed, now) != Stage::Run;
        self.observed.terminating_since =
            ending.then(|| self.observed.terminating_since.unwrap_or(now));
    }

    /// `namespace/name`, for logs.
    pub(crate) fn full_name(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }

    /// The pod, unless it is unreadable, deleted or removed.
    pub(crate) fn live_pod(&self) -> Option<Arc<Pod>> {
        self.pod.as_ref().ok().filter(|_| !self.deleted && !self.removed).cloned()
    }

    /// Returns the pod if its volumes must be refreshed now. A refresh never overlaps the setup or
    /// the removal of the volumes.
    pub(crate) fn begin_volume_refresh(&mut self) -> Option<Arc<Pod>> {
        let busy = ["volumes", "remove"].iter().any(|key| self.observed.busy.contains(*key));
        let due = self.volumes_stale && self.observed.volumes_ready && !busy;
        let pod = self
            .live_pod()
            .filter(|pod| due && !pod.spec.volumes.is_empty() && self.tokens.complete(pod))?;
        (self.volumes_stale, self.volume_health.unfinished) = (false, 0);
        self.observed.busy.insert("volumes".into());
        Some(pod)
    }

    pub(crate) fn finish_volume_refresh(&mut self) {
        self.observed.busy.remove("volumes");
    }

    /// Returns the pod if it has a storage limit and no measurement is running.
    pub(crate) fn begin_measurement(&mut self) -> Option<Arc<Pod>> {
        let due = !self.measuring && self.observed.evicted.is_none();
        let pod = self.live_pod().filter(|pod| due && storage::has_limit(pod))?;
        self.measuring = true;
        Some(pod)
    }

    /// Marks an action as running.
    pub(crate) fn begin(&mut self, action: &Action, now: u64) {
        self.observed.busy.extend(busy_key(action));
        match action {
            Action::Volumes => (self.volumes_stale, self.volume_health.unfinished) = (false, 0),
            Action::PreStop { id, grace, .. } => {
                _ = self.observed.pre_stops.insert(id.clone(), now.saturating_add(*grace))
            }
            Action::Stop { id, grace, .. } => {
                _ = self.observed.stopping.insert(id.clone(), now.saturating_add(*grace))
            }
            _ => {}
        }
    }

    /// Records the result of an action and clears its mark.
    pub(crate) fn finish(&mut self, finished: ActionResult, now: u64) {
        match finished {
            ActionResult::Volumes(result) => {
                self.observed.busy.remove("volumes");
                self.observed.volumes_ready = result.is_ok();
                self.record_result("volumes", result.map_err(|error| ("FailedMount", error)), now);
            }
            ActionResult::Sandbox(result) => {
                self.observed.busy.remove("sandbox");
                self.record_result(
                    "sandbox",
                    result.map_err(|error| ("FailedCreatePodSandBox", error.to_string())),
                    now,
                );
            }
            ActionResult::Image(container, result) => {
                self.observed.busy.remove(&format!("image/{container}"));
                self.record_image(container, result.map(|image| image.id), now);
            }
            ActionResult::Started(container, result) => {
                self.observed.busy.remove(&format!("start/{container}"));
                // The next start checks the image pull policy again.
                self.observed.images.remove(&container);
                let reason = |error: &RuntimeError| match error {
                    RuntimeError::Config(_) => "CreateContainerConfigError",
                    _ => "RunContainerError",
                };
                self.record_result(
                    &format!("container/{container}"),
                    result.map_err(|error| (reason(&error), error.to_string())),
                    now,
                );
            }
            ActionResult::Discarded(id, result) => {
                let action = format!("discard/{id}");
                self.observed.busy.remove(&action);
                self.record_result(
                    &action,
                    result.map_err(|error| ("FailedKillPod", error.to_string())),
                    now,
                );
            }
            ActionResult::Probed { container, id, kind, answer } => {
                self.observed.busy.remove(&format!("probe/{container}/{}", kind.name()));
                let pod = self.pod.clone();
                let spec = pod.as_ref().ok().and_then(|pod| kind.of(pod.container(&container)?));
                if let Some(spec) = spec {
                    let state = kind.state_mut(self.observed.probes_mut(&container, &id));
                    let message = answer.as_ref().err().cloned().unwrap_or_default();
                    probe::record(spec, state, answer.is_ok(), &message, now);
                }
            }
            ActionResult::Resized(id, result) => {
                let action = format!("resize/{id}");
                self.observed.busy.remove(&action);
                self.record_result(
                    &action,
                    result.map_err(|error| ("ResizeError", error.to_string())),
                    now,
                );
            }
            ActionResult::PreStopped(id) => _ = self.observed.busy.remove(&format!("hook/{id}")),
            ActionResult::Stopped(id, result) => {
                if result.is_err() {
                    self.observed.stopping.remove(&id);
                }
                let result = result.map_err(|error| ("FailedKillPod", error.to_string()));
                self.record_result(&format!("stop/{id}"), result, now);
            }
            ActionResult::SandboxStopped(result) => {
                self.observed.busy.remove("sandbox");
                self.record_result(
                    "end",
                    result.map_err(|error| ("FailedKillPod", error.to_string())),
                    now,
                );
            }
            ActionResult::Removed(result) => {
                self.observed.busy.remove("remove");
                self.removed = result.is_ok();
                self.record_result("remove", result.map_err(|error| ("FailedKillPod", error)), now);
            }
        }
    }

    /// Handles the response to a token request. Returns whether this pod made the request. An error
    /// appears in the status of a waiting pod.
    pub(crate) fn handle_token(
        &mut self,
        id: u64,
        answer: Result<(String, u64), &str>,
        now: u64,
    ) -> bool {
        let error = answer.as_ref().err().map(|error| (*error).to_owned());
        let own = self.tokens.handle_response(id, answer, now);
        if let Some(error) = error.filter(|_| own && !self.observed.volumes_ready) {
            self.record_result("volumes", Err(("FailedMount", error)), now);
        }
        own
    }

    fn record_result(&mut self, action: &str, result: Result<(), (&str, String)>, now: u64) {
        match result {
            Ok(()) => _ = self.observed.failures.remove(action),
            Err((reason, error)) => {
                let (pod, part) = (self.full_name(), action);
                tracing::warn!(
                    pod,
                    part,
                    reason,
                    error,
                    "syncing a part of the pod failed; will retry with back-off"
                );
                self.observed.fail(action, reason, error, now);
                self.sync_at = now + MAKE_WAIT_FIRST;
            }
        }
    }

    fn record_image(&mut self, container: String, result: Result<String, RuntimeError>, now: u64) {
        let image = match result {
            Ok(id) => ImageState::Present { id },
            Err(error) => {
                let reason = match &error {
                    RuntimeError::InvalidImage(_) => "InvalidImageName",
                    RuntimeError::Config(_) => "ErrImageNeverPull",
                    _ => "ErrImagePull",
                };
                let pod = self.full_name();
                tracing::warn!(
                    pod, container, reason, %error, "getting an image failed; the container waits"
                );
                let count = match self.observed.images.get(&container) {
                    Some(ImageState::Failed(failure)) => failure.count,
                    _ => 0,
                };
                ImageState::Failed(Failure {
                    reason: reason.into(),
                    message: error.to_string(),
                    at: now,
                    count: count + 1,
                })
            }
        };
        self.observed.images.insert(container, image);
    }

    /// Whether to send `status` (`None`: the removal) now: it has changed, or its acknowledgement
    /// is overdue.
    #[must_use]
    pub(crate) fn should_report(&self, status: Option<&Value>, now: u64) -> bool {
        match &self.sent {
            Some((_, sent, at)) if sent.as_ref() == status => {
                now >= at + REPORT_AGAIN_AFTER && !injected(Bug::StatusNotResent)
            }
            _ if self.refused.as_ref().is_some_and(|refused| {
                refused.status.as_ref() == status && now < refused.until
            }) =>
            {
                false
            }
            _ => status.is_none() || self.acknowledged.as_ref() != status,
        }
    }

    /// Handles the response to a report. `error` is empty if the report was written.
    pub(crate) fn handle_response(&mut self, id: u64, error: &str, now: u64) {
        let Some((_, status, _)) = self.sent.take_if(|(sent, _, _)| *sent == id) else { return };
        if error.is_empty() {
            self.refused = None;
            if status.is_some() {
                self.acknowledged = status;
            }
        } else {
            let count = self.refused.as_ref().map_or(0, |refused| refused.count);
            let until = now + doubling(MAKE_WAIT_FIRST, MAKE_WAIT_MAX, count);
            let pod = self.full_name();
            tracing::info!(
                pod,
                error,
                wait_ms = until - now,
                "the leader refused the pod's status report; will retry"
            );
            self.refused = Some(RefusedReport { status, count: count + 1, until });
            self.sync_at = until;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pod::resources::limits;
    use serde_json::json;

    fn state() -> PodState {
        PodState::new(&json!({
            "metadata": {"name": "p", "namespace": "d", "uid": "u"},
            "spec": {
                "containers": [{
                    "name": "c",
                    "livenessProbe": {"tcpSocket": {"port": 1}, "failureThreshold": 1},
                }]
            },
        }))
    }

    #[test]
    fn an_action_is_busy_until_it_finishes() {
        let mut state = state();
        let start = Action::Start { container: "c".into(), attempt: 0, level: 0 };
        state.begin(&start, 5);
        assert!(state.observed.busy.contains("start/c"));
        state.finish(ActionResult::Started("c".into(), Err(RuntimeError::Config("no".into()))), 6);
        assert!(state.observed.busy.is_empty());
        assert_eq!(
            state.observed.failure("container/c").map(|failure| failure.reason.as_str()),
            Some("CreateContainerConfigError")
        );
        state.finish(ActionResult::Started("c".into(), Ok(())), 7);
        assert!(state.observed.failures.is_empty());
        state.begin(
            &Action::Stop {
                container: "c".into(),
                id: "x".into(),
                grace: 10,
                reason: String::new(),
            },
            5,
        );
        assert_eq!(state.observed.stopping["x"], 15);
        state.finish(
            ActionResult::Probed {
                container: "c".into(),
                id: "x".into(),
                kind: probe::ProbeKind::Liveness,
                answer: Err("no".into()),
            },
            8,
        );
        assert_eq!(state.observed.probes["c"].liveness.verdict, Some(false));
        for count in 1..3 {
            state.finish(ActionResult::Image("c".into(), Err(RuntimeError::Pull("no".into()))), 9);
            assert!(matches!(
                &state.observed.images["c"],
                ImageState::Failed(failure) if failure.count == count
            ));
        }
    }

    #[test]
    fn resources_wait_until_they_fit() {
        let object = |cpu: &str| {
            json!({
                "metadata": {
                    "name": "p", "namespace": "d", "uid": "u", "generation": cpu.parse::<u8>().ok(),
                },
                "spec": {"containers": [{"name": "c", "resources": {"requests": {"cpu": cpu}}}]},
            })
        };
        let mut state = PodState::new(&object("1"));
        state.admission = Some(Ok(()));
        let shares = |state: &PodState| {
            limits(&state.pod.as_ref().expect("a pod").spec.containers[0].resources).cpu_shares
        };
        state.update(&object("2"));
        assert_eq!(
            (shares(&state), state.pending_resize()),
            (1_024, Some(&Requests::of(&object("2"))))
        );
        let generation =
            |state: &PodState| json!(state.pod.as_ref().expect("a pod").metadata.generation);
        assert_eq!(generation(&state), 1, "the node has not decided on the resize yet");
        let full = || Err(("Deferred", "full".to_owned()));
        assert!(
            state.resize(full()) && !state.resize(full()),
            "only the first call changes the status"
        );
        assert_eq!(generation(&state), 2, "the condition tells that it is deferred");
        state.update(&object("2"));
        assert!(shares(&state) == 1_024 && state.resize(Ok(())));
        assert_eq!(
            (shares(&state), state.pending_resize(), &state.observed.resize_pending),
            (2_048, None, &None)
        );
    }

    #[test]
    fn a_report_is_sent_again_only_without_a_response() {
        let mut state = state();
        let status = json!({"phase": "Running"});
        assert!(state.should_report(Some(&status), 0));
        state.sent = Some((1, Some(status.clone()), 0));
        assert!(
            !state.should_report(Some(&status), 5)
                && state.should_report(Some(&status), REPORT_AGAIN_AFTER)
        );
        assert!(state.should_report(Some(&json!({"phase": "Failed"})), 5));
        state.handle_response(2, "", 5);
        assert!(state.sent.is_some(), "the answer to another report");
        state.handle_response(1, "", 5);
        assert!(!state.should_report(Some(&status), 9));
        for (id, (now, again)) in
            [(5, 1_005), (1_005, 3_005), (3_005, 7_005)].into_iter().enumerate()
        {
            assert!(state.should_report(None, now));
            state.sent = Some((id as u64, None, now));
            state.handle_response(id as u64, "it has finalizers", now);
            assert_eq!(state.sync_at, again, "the pause doubles");
            assert!(
                !state.should_report(None, again - 1)
                    && state.should_report(Some(&json!({"phase": "Failed"})), again - 1)
            );
        }
    }
}
