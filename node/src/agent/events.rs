//! Builds the Kubernetes Events of a node and its pods. Counts repeated Events and limits their
//! rate for each object (client-go: `EventCorrelator`). Pure.
use crate::limits::{EVENT_EVERY, EVENTS_BURST};
use crate::pod::spec::{Container, Pod};
use crate::pod::status::container_statuses;
use crate::pod::timestamps::WallOffset;
use api::event_recorder::EventName;
use api::kinds::core::pod::conditions::POD_RESIZE_IN_PROGRESS;
use api::typed::core_v1::{ObjectReference, PodStatus, Service};
use model::object::reader::EVENT_DIGEST_BYTES;
use model::revision::Millis;
use serde_json::{Value, json};
use std::borrow::Cow;
use std::collections::BTreeMap;

/// The number of distinct Events whose counts are kept.
const REMEMBERED_MAX: usize = 1_024;

/// An Event about a pod or the node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Event {
    /// `Normal` or `Warning`.
    pub(crate) kind: &'static str,
    pub(crate) reason: Cow<'static, str>,
    pub(crate) message: String,
    /// The container's name; empty if the Event is about the whole pod.
    pub(crate) container: String,
}

impl Event {
    #[must_use]
    pub(crate) fn normal(reason: &'static str, container: &str, message: String) -> Self {
        Self { kind: "Normal", reason: reason.into(), message, container: container.into() }
    }

    #[must_use]
    pub(crate) fn warning(
        reason: impl Into<Cow<'static, str>>,
        container: &str,
        message: String,
    ) -> Self {
        Self { kind: "Warning", reason: reason.into(), message, container: container.into() }
    }
}

/// Returns the Events for the change of a pod's status from `before`, which is `None` for the first
/// status of this agent: back-offs, missing images, the deadline, and the end of a resize.
#[must_use]
pub(crate) fn of_status(
    pod: &Pod,
    before: Option<PodStatus<'_>>,
    status: PodStatus<'_>,
) -> Vec<Event> {
    let mut events = Vec::new();
    for container in container_statuses(status) {
        let name = container.name();
        let waiting = container.state().waiting();
        let is_known = before
            .into_iter()
            .flat_map(container_statuses)
            .any(|old| old.name() == name && old.state().waiting().json() == waiting.json());
        let failed = || Event::warning("Failed", name, format!("Error: {}", waiting.reason()));
        match waiting.reason() {
            _ if is_known => {}
            "CrashLoopBackOff" => {
                let meta = &pod.metadata;
                let message = format!(
                    "Back-off restarting failed container {name} in pod {}_{}({})",
                    meta.name, meta.namespace, meta.uid
                );
                events.push(Event::warning("BackOff", name, message));
            }
            "ImagePullBackOff" => {
                let message = format!("Back-off pulling image \"{}\"", container.image());
                events.extend([Event::normal("BackOff", name, message), failed()]);
            }
            "ErrImagePull" | "ErrImageNeverPull" | "InvalidImageName" => events.push(failed()),
            _ => {}
        }
    }

    let before = before.unwrap_or(pod.status());
    if status.reason() == "DeadlineExceeded" && before.reason() != status.reason() {
        events.push(Event::normal("DeadlineExceeded", "", status.message().into()));
    }
    if is_resizing(before) && !is_resizing(status) && !status.phase().is_terminal() {
        events.push(resize_completed(pod));
    }
    events
}

fn is_resizing(status: PodStatus<'_>) -> bool {
    status.conditions().iter().any(|condition| condition.r#type() == POD_RESIZE_IN_PROGRESS)
}

/// Returns the Event that lists the resources of all containers after a resize.
fn resize_completed(pod: &Pod) -> Event {
    let mut summary = BTreeMap::<_, Vec<Value>>::new();
    for (field, list) in
        [("initContainers", &pod.spec.init_containers), ("containers", &pod.spec.containers)]
    {
        for Container { name, resources, .. } in list {
            summary.entry(field).or_default().push(json!({"name": name, "resources": resources}));
        }
    }
    Event::normal("ResizeCompleted", "", format!("Pod resize completed: {}", json!(summary)))
}

/// The occurrences of one Event.
#[derive(Clone, Debug)]
struct Occurrences {
    name: String,
    first: Millis,
    count: u64,
}

/// Counts and rate-limits Events.
#[derive(Debug, Default)]
pub(crate) struct EventRecorder {
    /// Converts the monotonic `now` of the calls into timestamps.
    pub(crate) offset: WallOffset,
    /// The Events so far, by the digests of their content.
    counts: BTreeMap<String, Occurrences>,
    /// The time of the newest name, and how many names have that time.
    newest: (Millis, u64),
    /// By object uid: the time at which its token bucket is full again.
    full_at: BTreeMap<String, Millis>,
}

impl EventRecorder {
    /// Takes a token from the object's bucket, which holds `EVENTS_BURST` and gains one each
    /// `EVENT_EVERY`.
    fn take_token(&mut self, uid: &str, now: Millis) -> bool {
        self.full_at.retain(|_, until| *until > now);
        let until = self.full_at.get(uid).copied().unwrap_or(now) + EVENT_EVERY;
        let allowed = until <= now + EVENT_EVERY * EVENTS_BURST;
        if allowed {
            self.full_at.insert(uid.to_owned(), until);
        }
        allowed
    }

    /// Returns the Event object for a pod, or `None` if it is rate-limited. A repeated Event keeps
    /// its name and gets a higher count and a later time. Dropped Events are counted too.
    pub(crate) fn pod_event(
        &mut self,
        node: &str,
        pod: &Pod,
        event: &Event,
        now: Millis,
    ) -> Option<Value> {
        let meta = &pod.metadata;
        let among =
            |list: &[Container]| list.iter().any(|container| container.name == event.container);
        let list = match () {
            () if among(&pod.spec.init_containers) => "initContainers",
            () if among(&pod.spec.ephemeral_containers) => "ephemeralContainers",
            () => "containers",
        };
        let mut involved = json!({
            "apiVersion": "v1", "kind": "Pod", "namespace": meta.namespace, "name": meta.name,
            "uid": meta.uid,
        });
        if !event.container.is_empty() {
            let path = format!("spec.{list}{{{}}}", event.container);
            ObjectReference::FIELD.field_path().set(&mut involved, path);
        }
        self.build(node, &involved, event, now)
    }

    /// Returns the Event object for the node. As in the kubelet, the uid is the node's name and the
    /// namespace is `default`.
    pub(crate) fn node_event(&mut self, node: &str, event: &Event, now: Millis) -> Option<Value> {
        self.build(
            node,
            &json!({"apiVersion": "v1", "kind": "Node", "name": node, "uid": node}),
            event,
            now,
        )
    }

    /// Returns the Event object for a Service.
    pub(crate) fn service_event(
        &mut self,
        node: &str,
        service: Service<'_>,
        event: &Event,
        now: Millis,
    ) -> Option<Value> {
        let meta = service.metadata();
        let involved = json!({"apiVersion": "v1", "kind": "Service",
            "namespace": meta.namespace(), "name": meta.name(), "uid": meta.uid()});
        self.build(node, &involved, event, now)
    }

    /// Counts the Event and builds its object, unless the rate limit drops it. A repetition
    /// keeps the name of the first occurrence, and so updates the same object.
    fn build(&mut self, node: &str, involved: &Value, event: &Event, now: Millis) -> Option<Value> {
        let object = ObjectReference::new(involved);
        let Event { kind, reason, message, container } = event;
        let digest = crate::image::digest_of(
            format!("{} {reason} {container} {message}", object.uid()).as_bytes(),
        );
        let digest = &digest["sha256:".len()..][..EVENT_DIGEST_BYTES];
        if self.counts.len() >= REMEMBERED_MAX && !self.counts.contains_key(digest) {
            self.counts.clear();
        }
        let wall = self.offset.wall(now);
        let occurrences = self.counts.entry(digest.to_owned()).or_insert_with(|| {
            // The Events of one millisecond are numbered, so that they are listed in their order.
            let earlier = if self.newest.0 == wall { self.newest.1 } else { 0 };
            self.newest = (wall, earlier + 1);
            let mut name = EventName::at(object.name(), wall, digest);
            name.nanos = name.nanos.saturating_add(earlier);
            Occurrences { name: name.to_string(), first: wall, count: 0 }
        });
        occurrences.count += 1;
        let Occurrences { name, first, count } = occurrences.clone();
        if !self.take_token(object.uid(), now) {
            return None;
        }
        let namespace = if object.namespace().is_empty() { "default" } else { object.namespace() };
        Some(json!({
            "apiVersion": "v1", "kind": "Event",
            "metadata": {"namespace": namespace, "name": name},
            "involvedObject": involved, "type": kind, "reason": reason, "message": message,
            "count": count, "firstTimestamp": first.rfc3339(),
            "lastTimestamp": wall.rfc3339(), "eventTime": null,
            "source": {"component": "kubelet", "host": node},
            "reportingComponent": "kubelet", "reportingInstance": node,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod() -> Pod {
        let pod = json!({
            "metadata": {"name": "p", "namespace": "d", "uid": "u"},
            "spec": {"containers": [{"name": "c"}]},
        });
        Pod::read(&pod).expect("a pod")
    }

    #[test]
    fn a_repeated_event_keeps_its_name_and_increases_its_count() {
        let mut recorder = EventRecorder::default();
        let event = Event::warning("BackOff", "c", "again".into());
        let first =
            recorder.pod_event("n", &pod(), &event, Millis(1_000)).expect("the first event");
        let second =
            recorder.pod_event("n", &pod(), &event, Millis(9_000)).expect("the second event");
        assert_eq!(
            (&first["metadata"]["name"], &first["count"]),
            (&second["metadata"]["name"], &json!(1))
        );
        assert_eq!(
            (&second["count"], &second["firstTimestamp"]),
            (&json!(2), &first["firstTimestamp"])
        );
        assert_eq!(second["involvedObject"]["fieldPath"], "spec.containers{c}");
        assert_eq!(second["source"], json!({"component": "kubelet", "host": "n"}));
    }

    #[test]
    fn names_sort_in_the_order_of_time_also_within_a_millisecond() {
        let mut recorder = EventRecorder::default();
        let names = (0..20).map(|number| {
            let event = Event::normal("Step", "c", number.to_string());
            let event = recorder.pod_event("n", &pod(), &event, Millis(1_000 + number / 5));
            event.expect("it is within the burst")["metadata"]["name"].to_string()
        });
        assert!(names.is_sorted());
    }

    #[test]
    fn frequent_events_are_rate_limited() {
        let mut recorder = EventRecorder::default();
        let event = Event::warning("Unhealthy", "c", "no answer".into());
        let hour = (0..3_600).filter_map(|second| {
            recorder.pod_event("n", &pod(), &event, Millis(1_000_000 + second * 1_000))
        });
        let counts: Vec<u64> = hour.filter_map(|event| event["count"].as_u64()).collect();
        assert_eq!(counts.len(), 25 + 11, "{counts:?}");
        assert!(counts[24] == 25 && counts[25] > 250, "dropped Events are counted: {counts:?}");
        let mut other = pod();
        other.metadata.uid = "v".into();
        assert!(
            recorder.pod_event("n", &other, &event, Millis(4_600_000)).is_some(),
            "each pod has its own limit"
        );
    }

    fn back_offs_of(before: Option<&Value>, status: &Value) -> Vec<Event> {
        of_status(&pod(), before.map(PodStatus::new), PodStatus::new(status))
    }

    #[test]
    fn a_back_off_is_recorded_when_it_begins() {
        let status = |reason: &str, message: &str| {
            json!({"initContainerStatuses": [], "containerStatuses": [
                {"name": "a", "state": {"running": {}}},
                {"name": "c", "state": {"waiting": {"reason": reason, "message": message}}}]})
        };
        let first = status("CrashLoopBackOff", "back-off 10s");
        let second = status("CrashLoopBackOff", "back-off 20s");
        let message = "Back-off restarting failed container c in pod p_d(u)";
        let expected = vec![Event::warning("BackOff", "c", message.into())];
        assert_eq!(back_offs_of(None, &first), expected);
        assert_eq!(back_offs_of(Some(&status("ContainerCreating", "")), &first), expected);
        assert!(back_offs_of(Some(&first), &first).is_empty());
        assert_eq!(back_offs_of(Some(&first), &second).len(), 1);
        assert_eq!(back_offs_of(None, &status("ImagePullBackOff", "x"))[0].kind, "Normal");
        assert_eq!(back_offs_of(None, &status("ErrImagePull", "x"))[0].reason, "Failed");
    }
}
