//! One pod as the agent keeps it: what is wanted, what is seen, what has been said. Pure: actions' outcomes in, state out.
use super::actions::{ActionResult, mark};
use super::tokens::Tokens;
use crate::limits::{MAKE_WAIT_FIRST, MAKE_WAIT_MAX, REPORT_AGAIN_AFTER};
use crate::pod::admission::{Rejection, Usage};
use crate::pod::backoff::doubling;
use crate::pod::observed::{Failure, Image, Observed};
use crate::pod::plan::{Action, Course, course};
use crate::pod::probe;
use crate::pod::spec::Pod;
use crate::runtime::RuntimeError;
use api::injected_bugs::{Bug, injected};
use serde_json::Value;
use std::sync::Arc;

pub(crate) struct PodState {
    /// As wanted; an unreadable pod has only its reason.
    pub(crate) pod: Result<Arc<Pod>, String>,
    pub(crate) namespace: String,
    pub(crate) name: String,
    pub(crate) seen: Observed,
    /// What it takes of the node.
    pub(crate) usage: Usage,
    /// The pod with resources that it asks for and does not have yet: they wait until they are known to fit.
    asked: Option<(Usage, Arc<Pod>)>,
    /// Whether this node takes the pod; `None` until that is decided.
    pub(crate) admission: Option<Result<(), Rejection>>,
    /// The status made last, for its stamps.
    pub(crate) said: Option<Value>,
    /// The status that the log holds.
    pub(crate) kept: Option<Value>,
    /// A report under way: its number, the status (`None`: the removal), and when it was sent.
    pub(crate) sent: Option<(u64, Option<Value>, u64)>,
    /// The report that was refused last.
    refused: Option<Refused>,
    /// The tokens of its volumes.
    pub(crate) tokens: Tokens,
    /// Look again then.
    pub(crate) wake: u64,
    /// It is no longer wanted here at all.
    pub(crate) gone: bool,
    /// Everything of it has been taken away.
    pub(crate) removed: bool,
}

/// A report that was refused: it is sent again after a growing pause, another one at once.
struct Refused {
    status: Option<Value>,
    /// Refusals in a row.
    count: u32,
    until: u64,
}

impl PodState {
    #[must_use]
    pub(crate) fn new(object: &Value) -> Self {
        let text = |member: &str| object["metadata"][member].as_str().unwrap_or_default().to_owned();
        Self {
            pod: Pod::read(object).map(Arc::new),
            namespace: text("namespace"),
            name: text("name"),
            seen: Observed::default(),
            usage: Usage::of(object),
            asked: None,
            admission: None,
            said: None,
            kept: None,
            sent: None,
            refused: None,
            tokens: Tokens::default(),
            wake: 0,
            gone: false,
            removed: false,
        }
    }

    /// Takes the pod as it is now. Gives whether anything changed that its volumes may show (downward API).
    pub(crate) fn want(&mut self, object: &Value) -> bool {
        self.gone = false;
        self.asked = None;
        let (mut pod, usage) = (Pod::read(object).map(Arc::new), Usage::of(object));
        if let (Ok(new), Ok(held)) = (&mut pod, &self.pod)
            && usage != self.usage
            && self.takes_room()
        {
            self.asked = Some((usage, new.clone()));
            let new = Arc::make_mut(new);
            new.spec.keep_resources(&held.spec);
            // Clients take a new observedGeneration without a resize condition for a finished resize.
            new.metadata.generation = held.metadata.generation;
        } else {
            self.usage = usage;
        }
        let old = std::mem::replace(&mut self.pod, pod);
        let (Ok(old), Ok(new)) = (&old, &self.pod) else { return false };
        let (was, is) = (&old.metadata, &new.metadata);
        (&was.labels, &was.annotations, &old.spec) != (&is.labels, &is.annotations, &new.spec)
    }

    /// What the pod asks to take of the node from now on.
    #[must_use]
    pub(crate) fn asked(&self) -> Option<&Usage> {
        self.asked.as_ref().map(|(usage, _)| usage)
    }

    /// The resources that the pod asks for are there, or why not; gives whether that is news.
    pub(crate) fn resize(&mut self, fits: Result<(), (&'static str, String)>) -> bool {
        let pending = fits.err();
        let mut news = pending.is_none() || pending != self.seen.resize_pending;
        self.seen.resize_pending = pending;
        if self.seen.resize_pending.is_none()
            && let Some((usage, pod)) = self.asked.take()
        {
            (self.usage, self.pod) = (usage, Ok(pod));
        }
        if let (Some((_, asked)), Ok(pod)) = (&self.asked, &mut self.pod)
            && pod.metadata.generation != asked.metadata.generation
        {
            Arc::make_mut(pod).metadata.generation = asked.metadata.generation;
            news = true;
        }
        news
    }

    /// The pod is no longer wanted: it is ended at once.
    pub(crate) fn forsake(&mut self, now: &str) {
        self.gone = true;
        if let Ok(pod) = &mut self.pod {
            let pod = Arc::make_mut(pod);
            pod.metadata.deletion_timestamp.get_or_insert_with(|| now.to_owned());
            pod.metadata.deletion_grace_period_seconds = Some(0);
        }
    }

    /// Whether the pod was admitted before: it runs here, or this node has reported on it. One that is to end is not asked.
    #[must_use]
    pub(crate) fn known(&self) -> bool {
        let Ok(pod) = &self.pod else { return true };
        let reported = pod.status.get("startTime").is_some_and(Value::is_string);
        reported || self.gone || pod.metadata.deletion_timestamp.is_some() || self.seen.sandbox.is_some()
    }

    /// Whether others have to leave room for the pod.
    #[must_use]
    pub(crate) fn takes_room(&self) -> bool {
        let ended = |status: &Value| matches!(status["phase"].as_str(), Some("Succeeded" | "Failed"));
        let logged = self.pod.as_ref().is_ok_and(|pod| ended(&pod.status));
        let left = self.gone || self.removed || logged || self.said.as_ref().is_some_and(ended);
        matches!(self.admission, Some(Ok(()))) && !left
    }

    /// Another member is told now: what was sent or refused before is sent again.
    pub(crate) fn send_again(&mut self) {
        (self.sent, self.refused) = (None, None);
    }

    /// Notes since when the pod is to end.
    pub(crate) fn note_course(&mut self, now: u64) {
        let Ok(pod) = &self.pod else { return };
        let ending = course(pod, &self.seen, now) != Course::Run;
        self.seen.ending = ending.then(|| self.seen.ending.unwrap_or(now));
    }

    /// Notes that an action begins.
    pub(crate) fn begin(&mut self, action: &Action, now: u64) {
        self.seen.busy.extend(mark(action));
        match action {
            Action::PreStop { id, grace, .. } => _ = self.seen.pre_stops.insert(id.clone(), now.saturating_add(*grace)),
            Action::Stop { id, grace, .. } => _ = self.seen.stopping.insert(id.clone(), now.saturating_add(*grace)),
            _ => {}
        }
    }

    /// Notes what came of an action; `done` is what it was called while it was under way.
    pub(crate) fn finish(&mut self, finished: ActionResult, now: u64) {
        match finished {
            ActionResult::Volumes(result) => {
                self.seen.busy.remove("volumes");
                self.seen.volumes_ready = result.is_ok();
                self.outcome("volumes", result.map_err(|why| ("FailedMount", why)), now);
            }
            ActionResult::Sandbox(result) => {
                self.seen.busy.remove("sandbox");
                self.outcome("sandbox", result.map_err(|why| ("FailedCreatePodSandBox", why.to_string())), now);
            }
            ActionResult::Image(container, result) => {
                self.seen.busy.remove(&format!("image/{container}"));
                self.image(container, result.map(|image| image.id), now);
            }
            ActionResult::Started(container, result) => {
                self.seen.busy.remove(&format!("start/{container}"));
                // Whether the image must be had again is asked anew at the next start.
                self.seen.images.remove(&container);
                let reason = |why: &RuntimeError| match why {
                    RuntimeError::Config(_) => "CreateContainerConfigError",
                    _ => "RunContainerError",
                };
                self.outcome(
                    &format!("container/{container}"),
                    result.map_err(|why| (reason(&why), why.to_string())),
                    now,
                );
            }
            ActionResult::Discarded(id, result) => {
                let what = format!("discard/{id}");
                self.seen.busy.remove(&what);
                self.outcome(&what, result.map_err(|why| ("FailedKillPod", why.to_string())), now);
            }
            ActionResult::Probed { container, id, kind, answer } => {
                self.seen.busy.remove(&format!("probe/{container}/{}", kind.name()));
                let pod = self.pod.clone();
                let asked = pod.as_ref().ok().and_then(|pod| kind.of(pod.container(&container)?));
                if let Some(asked) = asked {
                    let track = kind.track_mut(self.seen.probes_mut(&container, &id));
                    let message = answer.as_ref().err().cloned().unwrap_or_default();
                    probe::record(asked, track, answer.is_ok(), &message, now);
                }
            }
            ActionResult::Resized(id, result) => {
                let what = format!("resize/{id}");
                self.seen.busy.remove(&what);
                self.outcome(&what, result.map_err(|why| ("ResizeError", why.to_string())), now);
            }
            ActionResult::PreStopped(id) => _ = self.seen.busy.remove(&format!("hook/{id}")),
            ActionResult::Stopped(id, result) => {
                if result.is_err() {
                    self.seen.stopping.remove(&id);
                }
                let result = result.map_err(|why| ("FailedKillPod", why.to_string()));
                self.outcome(&format!("stop/{id}"), result, now);
            }
            ActionResult::SandboxStopped(result) => {
                self.seen.busy.remove("sandbox");
                self.outcome("end", result.map_err(|why| ("FailedKillPod", why.to_string())), now);
            }
            ActionResult::Removed(result) => {
                self.seen.busy.remove("remove");
                self.removed = result.is_ok();
                self.outcome("remove", result.map_err(|why| ("FailedKillPod", why)), now);
            }
        }
    }

    /// A question for a token was answered; gives whether it was this pod's. A pod that waits for it says why.
    pub(crate) fn token(&mut self, id: u64, answer: Result<(String, u64), &str>, now: u64) -> bool {
        let why = answer.as_ref().err().map(|why| (*why).to_owned());
        let own = self.tokens.answered(id, answer, now);
        if let Some(why) = why.filter(|_| own && !self.seen.volumes_ready) {
            self.outcome("volumes", Err(("FailedMount", why)), now);
        }
        own
    }

    fn outcome(&mut self, what: &str, result: Result<(), (&str, String)>, now: u64) {
        match result {
            Ok(()) => _ = self.seen.failures.remove(what),
            Err((reason, why)) => {
                tracing::warn!(
                    pod = format!("{}/{}", self.namespace, self.name),
                    what,
                    why,
                    "not done; it is tried again"
                );
                self.seen.fail(what, reason, why, now);
                self.wake = now + MAKE_WAIT_FIRST;
            }
        }
    }

    fn image(&mut self, container: String, result: Result<String, RuntimeError>, now: u64) {
        let image = match result {
            Ok(id) => Image::Here { id },
            Err(why) => {
                let reason = match &why {
                    RuntimeError::InvalidImage(_) => "InvalidImageName",
                    RuntimeError::Config(_) => "ErrImageNeverPull",
                    _ => "ErrImagePull",
                };
                let count = match self.seen.images.get(&container) {
                    Some(Image::Failed(failure)) => failure.count,
                    _ => 0,
                };
                Image::Failed(Failure { reason: reason.into(), message: why.to_string(), at: now, count: count + 1 })
            }
        };
        self.seen.images.insert(container, image);
    }

    /// Whether `status` (`None`: the removal) is to be said now: it is news, or it was said too long ago without an answer.
    #[must_use]
    pub(crate) fn to_say(&self, status: Option<&Value>, now: u64) -> bool {
        match &self.sent {
            Some((_, sent, at)) if sent.as_ref() == status => {
                now >= at + REPORT_AGAIN_AFTER && !injected(Bug::SaysOnce)
            }
            _ if self
                .refused
                .as_ref()
                .is_some_and(|refused| refused.status.as_ref() == status && now < refused.until) =>
            {
                false
            }
            _ => status.is_none() || self.kept.as_ref() != status,
        }
    }

    /// A report was answered; `error` is empty if it was written.
    pub(crate) fn answered(&mut self, id: u64, error: &str, now: u64) {
        let Some((_, status, _)) = self.sent.take_if(|(sent, _, _)| *sent == id) else { return };
        if error.is_empty() {
            self.refused = None;
            if status.is_some() {
                self.kept = status;
            }
        } else {
            let count = self.refused.as_ref().map_or(0, |refused| refused.count);
            let until = now + doubling(MAKE_WAIT_FIRST, MAKE_WAIT_MAX, count);
            let pod = format!("{}/{}", self.namespace, self.name);
            tracing::info!(pod, error, wait_ms = until - now, "the pod's report was refused; it is sent again");
            self.refused = Some(Refused { status, count: count + 1, until });
            self.wake = until;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pod::resources::limits;
    use serde_json::json;

    fn entry() -> PodState {
        PodState::new(
            &json!({"metadata": {"name": "p", "namespace": "d", "uid": "u"}, "spec": {"containers": [{"name": "c",
            "livenessProbe": {"tcpSocket": {"port": 1}, "failureThreshold": 1}}]}}),
        )
    }

    #[test]
    fn what_begins_is_busy_until_it_has_ended() {
        let mut entry = entry();
        let start = Action::Start { container: "c".into(), attempt: 0, level: 0 };
        entry.begin(&start, 5);
        assert!(entry.seen.busy.contains("start/c"));
        entry.finish(ActionResult::Started("c".into(), Err(RuntimeError::Config("no".into()))), 6);
        assert!(entry.seen.busy.is_empty());
        assert_eq!(
            entry.seen.failure("container/c").map(|failure| failure.reason.as_str()),
            Some("CreateContainerConfigError")
        );
        entry.finish(ActionResult::Started("c".into(), Ok(())), 7);
        assert!(entry.seen.failures.is_empty());
        entry.begin(&Action::Stop { container: "c".into(), id: "x".into(), grace: 10, why: String::new() }, 5);
        assert_eq!(entry.seen.stopping["x"], 15);
        entry.finish(
            ActionResult::Probed {
                container: "c".into(),
                id: "x".into(),
                kind: probe::Kind::Liveness,
                answer: Err("no".into()),
            },
            8,
        );
        assert_eq!(entry.seen.probes["c"].liveness.verdict, Some(false));
        for count in 1..3 {
            entry.finish(ActionResult::Image("c".into(), Err(RuntimeError::Pull("no".into()))), 9);
            assert!(matches!(&entry.seen.images["c"], Image::Failed(failure) if failure.count == count));
        }
    }

    #[test]
    fn resources_wait_until_they_fit() {
        let object = |cpu: &str| {
            json!({"metadata": {"name": "p", "namespace": "d", "uid": "u", "generation": cpu.parse::<u8>().ok()},
                "spec": {"containers": [{"name": "c", "resources": {"requests": {"cpu": cpu}}}]}})
        };
        let mut entry = PodState::new(&object("1"));
        entry.admission = Some(Ok(()));
        let shares =
            |entry: &PodState| limits(&entry.pod.as_ref().expect("a pod").spec.containers[0].resources).cpu_shares;
        entry.want(&object("2"));
        assert_eq!((shares(&entry), entry.asked()), (1_024, Some(&Usage::of(&object("2")))));
        let generation = |entry: &PodState| json!(entry.pod.as_ref().expect("a pod").metadata.generation);
        assert_eq!(generation(&entry), 1, "the node has not decided on the resize yet");
        let full = || Err(("Deferred", "full".to_owned()));
        assert!(entry.resize(full()) && !entry.resize(full()), "it is news once");
        assert_eq!(generation(&entry), 2, "the condition tells that it is deferred");
        entry.want(&object("2"));
        assert!(shares(&entry) == 1_024 && entry.resize(Ok(())));
        assert_eq!((shares(&entry), entry.asked(), &entry.seen.resize_pending), (2_048, None, &None));
    }

    #[test]
    fn a_report_is_said_once_and_again_only_without_an_answer() {
        let mut entry = entry();
        let status = json!({"phase": "Running"});
        assert!(entry.to_say(Some(&status), 0));
        entry.sent = Some((1, Some(status.clone()), 0));
        assert!(!entry.to_say(Some(&status), 5) && entry.to_say(Some(&status), REPORT_AGAIN_AFTER));
        assert!(entry.to_say(Some(&json!({"phase": "Failed"})), 5));
        entry.answered(2, "", 5);
        assert!(entry.sent.is_some(), "the answer to another report");
        entry.answered(1, "", 5);
        assert!(!entry.to_say(Some(&status), 9));
        for (id, (now, again)) in [(5, 1_005), (1_005, 3_005), (3_005, 7_005)].into_iter().enumerate() {
            assert!(entry.to_say(None, now));
            entry.sent = Some((id as u64, None, now));
            entry.answered(id as u64, "it has finalizers", now);
            assert_eq!(entry.wake, again, "the pause doubles");
            assert!(!entry.to_say(None, again - 1) && entry.to_say(Some(&json!({"phase": "Failed"})), again - 1));
        }
    }
}
