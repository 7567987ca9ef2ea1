//! Builds the Kubernetes Events of a node and its pods. Counts repeated Events and limits their
//! rate for each object (client-go: `EventCorrelator`). Pure.
use crate::limits::{EVENT_EVERY, EVENTS_BURST};
use crate::pod::spec::{Container, Pod};
use crate::pod::status::container_statuses;
use crate::pod::timestamps::WallOffset;
use api::typed::core_v1::{ObjectReference, PodStatus, Service};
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

/// Returns `BackOff` Events for the containers that are in back-off in `status` and were not in
/// `before`.
#[must_use]
pub(crate) fn back_offs(before: Option<PodStatus<'_>>, status: PodStatus<'_>) -> Vec<Event> {
    let mut events = Vec::new();
    for container in container_statuses(status) {
        let name = container.name();
        let waiting = container.state().waiting();
        let is_known = before
            .into_iter()
            .flat_map(container_statuses)
            .any(|old| old.name() == name && old.state().waiting().json() == waiting.json());
        let message = || waiting.message().to_owned();
        match waiting.reason() {
            _ if is_known => {}
            "CrashLoopBackOff" => events.push(Event::warning("BackOff", name, message())),
            "ImagePullBackOff" => events.push(Event::normal("BackOff", name, message())),
            _ => {}
        }
    }
    events
}

/// Counts and rate-limits Events.
#[derive(Debug, Default)]
pub(crate) struct EventRecorder {
    /// Converts the monotonic `now` of the calls into timestamps.
    pub(crate) offset: WallOffset,
    /// By Event name: the first time and the count.
    counts: BTreeMap<String, (Millis, u64)>,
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

    /// Counts the Event and builds its object, unless the rate limit drops it. The name is a hash
    /// of the content, so a repetition updates the same object.
    fn build(&mut self, node: &str, involved: &Value, event: &Event, now: Millis) -> Option<Value> {
        let object = ObjectReference::new(involved);
        let Event { kind, reason, message, container } = event;
        let digest = crate::image::digest_of(
            format!("{} {reason} {container} {message}", object.uid()).as_bytes(),
        );
        let name = format!("{}.{}", object.name(), &digest["sha256:".len()..][..16]);
        if self.counts.len() >= REMEMBERED_MAX && !self.counts.contains_key(&name) {
            self.counts.clear();
        }
        let wall = self.offset.wall(now);
        let (first, count) = self.counts.entry(name.clone()).or_insert((wall, 0));
        *count += 1;
        let first = *first;
        let count = *count;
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
        back_offs(before.map(PodStatus::new), PodStatus::new(status))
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
        let expected = vec![Event::warning("BackOff", "c", "back-off 10s".into())];
        assert_eq!(back_offs_of(None, &first), expected);
        assert_eq!(back_offs_of(Some(&status("ContainerCreating", "")), &first), expected);
        assert!(back_offs_of(Some(&first), &first).is_empty());
        assert_eq!(back_offs_of(Some(&first), &second).len(), 1);
        assert_eq!(back_offs_of(None, &status("ImagePullBackOff", "x"))[0].kind, "Normal");
        assert!(back_offs_of(None, &status("ErrImagePull", "x")).is_empty());
    }
}
