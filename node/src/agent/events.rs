//! Builds the Kubernetes Events of a node and its pods. Counts repeated Events and limits their
//! rate for each object (client-go: `EventCorrelator`). Pure.
use crate::limits::{EVENT_EVERY, EVENTS_BURST};
use crate::pod::spec::{Container, Pod};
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

/// `BackOff` Events for the containers that are in back-off in `status` and were not in `before`.
#[must_use]
pub(crate) fn back_offs(before: Option<&Value>, status: &Value) -> Vec<Event> {
    let mut events = Vec::new();
    for list in ["initContainerStatuses", "containerStatuses"] {
        let containers = |status: &Value| status[list].as_array().cloned().unwrap_or_default();
        let known = before.map(containers).unwrap_or_default();
        for container in containers(status) {
            let waiting = &container["state"]["waiting"];
            let same = |old: &Value| {
                old["name"] == container["name"] && old["state"]["waiting"] == *waiting
            };
            let name = container["name"].as_str().unwrap_or_default();
            let message = waiting["message"].as_str().unwrap_or_default().to_owned();
            match waiting["reason"].as_str() {
                _ if known.iter().any(same) => {}
                Some("CrashLoopBackOff") => events.push(Event::warning("BackOff", name, message)),
                Some("ImagePullBackOff") => events.push(Event::normal("BackOff", name, message)),
                _ => {}
            }
        }
    }
    events
}

/// Counts and rate-limits Events.
#[derive(Debug, Default)]
pub(crate) struct EventRecorder {
    counts: BTreeMap<String, (u64, u64)>,
    /// By object uid: the time at which its token bucket is full again.
    full_at: BTreeMap<String, u64>,
}

impl EventRecorder {
    /// Takes a token from the object's bucket, which holds `EVENTS_BURST` and gains one each
    /// `EVENT_EVERY`.
    fn take_token(&mut self, uid: &str, now: u64) -> bool {
        self.full_at.retain(|_, until| *until > now);
        let until = self.full_at.get(uid).copied().unwrap_or(now) + EVENT_EVERY;
        let allowed = until <= now + EVENTS_BURST * EVENT_EVERY;
        if allowed {
            self.full_at.insert(uid.to_owned(), until);
        }
        allowed
    }

    /// The Event object for a pod; `None` if it is rate-limited. A repeated Event keeps its name
    /// and gets a higher count and a later time. Dropped Events are counted too.
    pub(crate) fn pod_event(
        &mut self,
        node: &str,
        pod: &Pod,
        event: &Event,
        now: u64,
    ) -> Option<Value> {
        let meta = &pod.metadata;
        let among = |list: &[Container]| list.iter().any(|one| one.name == event.container);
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
            involved["fieldPath"] = format!("spec.{list}{{{}}}", event.container).into();
        }
        self.build(node, &involved, event, now)
    }

    /// The Event object for the node. As in the kubelet, the uid is the node's name and the
    /// namespace is `default`.
    pub(crate) fn node_event(&mut self, node: &str, event: &Event, now: u64) -> Option<Value> {
        self.build(
            node,
            &json!({"apiVersion": "v1", "kind": "Node", "name": node, "uid": node}),
            event,
            now,
        )
    }

    /// The Event object for a Service.
    pub(crate) fn service_event(
        &mut self,
        node: &str,
        service: &Value,
        event: &Event,
        now: u64,
    ) -> Option<Value> {
        let meta = &service["metadata"];
        let involved = json!({"apiVersion": "v1", "kind": "Service",
            "namespace": meta["namespace"], "name": meta["name"], "uid": meta["uid"]});
        self.build(node, &involved, event, now)
    }

    fn build(&mut self, node: &str, involved: &Value, event: &Event, now: u64) -> Option<Value> {
        let text = |field: &str| involved[field].as_str().unwrap_or_default();
        let Event { kind, reason, message, container } = event;
        let digest = crate::image::digest_of(
            format!("{} {reason} {container} {message}", text("uid")).as_bytes(),
        );
        let name = format!("{}.{}", text("name"), &digest["sha256:".len()..][..16]);
        if self.counts.len() >= REMEMBERED_MAX && !self.counts.contains_key(&name) {
            self.counts.clear();
        }
        let (first, count) = self.counts.entry(name.clone()).or_insert((now, 0));
        *count += 1;
        let (first, count) = (*first, *count);
        if !self.take_token(text("uid"), now) {
            return None;
        }
        let namespace = involved["namespace"].as_str().unwrap_or("default");
        Some(json!({
            "apiVersion": "v1", "kind": "Event",
            "metadata": {"namespace": namespace, "name": name},
            "involvedObject": involved, "type": kind, "reason": reason, "message": message,
            "count": count, "firstTimestamp": Millis(first).rfc3339(),
            "lastTimestamp": Millis(now).rfc3339(), "eventTime": null,
            "source": {"component": "rutter-node", "host": node},
            "reportingComponent": "rutter-node", "reportingInstance": node,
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
    fn the_same_event_counts() {
        let mut recorder = EventRecorder::default();
        let event = Event::warning("BackOff", "c", "again".into());
        let first = recorder.pod_event("n", &pod(), &event, 1_000).expect("the first event");
        let second = recorder.pod_event("n", &pod(), &event, 9_000).expect("the second event");
        assert_eq!(
            (&first["metadata"]["name"], &first["count"]),
            (&second["metadata"]["name"], &json!(1))
        );
        assert_eq!(
            (&second["count"], &second["firstTimestamp"]),
            (&json!(2), &first["firstTimestamp"])
        );
        assert_eq!(second["involvedObject"]["fieldPath"], "spec.containers{c}");
    }

    #[test]
    fn frequent_events_are_rate_limited() {
        let mut recorder = EventRecorder::default();
        let event = Event::warning("Unhealthy", "c", "no answer".into());
        let hour = (0..3_600).filter_map(|second| {
            recorder.pod_event("n", &pod(), &event, 1_000_000 + second * 1_000)
        });
        let counts: Vec<u64> = hour.filter_map(|event| event["count"].as_u64()).collect();
        assert_eq!(counts.len(), 25 + 11, "{counts:?}");
        assert!(
            counts[24] == 25 && counts[25] > 250,
            "those that were held back are counted: {counts:?}"
        );
        let mut other = pod();
        other.metadata.uid = "v".into();
        assert!(
            recorder.pod_event("n", &other, &event, 4_600_000).is_some(),
            "another pod is not held back"
        );
    }

    #[test]
    fn a_back_off_is_recorded_when_it_begins() {
        let status = |reason: &str, message: &str| {
            json!({"initContainerStatuses": [], "containerStatuses": [
                {"name": "a", "state": {"running": {}}},
                {"name": "c", "state": {"waiting": {"reason": reason, "message": message}}}]})
        };
        let (first, second) = (
            status("CrashLoopBackOff", "back-off 10s"),
            status("CrashLoopBackOff", "back-off 20s"),
        );
        let expected = vec![Event::warning("BackOff", "c", "back-off 10s".into())];
        assert_eq!(back_offs(None, &first), expected);
        assert_eq!(back_offs(Some(&status("ContainerCreating", "")), &first), expected);
        assert!(back_offs(Some(&first), &first).is_empty());
        assert_eq!(back_offs(Some(&first), &second).len(), 1);
        assert_eq!(back_offs(None, &status("ImagePullBackOff", "x"))[0].kind, "Normal");
        assert!(back_offs(None, &status("ErrImagePull", "x")).is_empty());
    }
}
