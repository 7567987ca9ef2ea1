//! Builds the Events that controllers record and `kubectl describe` shows.
//!
//! A name has the object's name, the time, and a digest of the content. Lists are sorted by name,
//! so `kubectl get events` shows an object's Events in the order of time, as with Kubernetes. A
//! repeated event is found by its digest, and increases the count of the existing Event.
use crate::typed::core_v1::{Event, Namespace};
use model::command::Write;
use model::object::Object;
use model::object::key::Key;
use model::object::reader::{EVENT_DIGEST_BYTES, ObjectReader};
use model::revision::Millis;
use serde_json::{Value, json};

const NAME_BYTES_MAX: usize = 253;
/// The hexadecimal digits of the time in a name.
const TIME_DIGITS: usize = 16;
/// Events in one namespace about writes that a limit on the state has refused.
pub const LIMIT_EVENTS_MAX: usize = 8;

/// The keys of the Events that say that a limit on the state has refused a write.
pub fn limit_event_keys(namespace: &str) -> impl Iterator<Item = Key> {
    let name = |number| format!("insufficient-storage.{number}");
    (0..LIMIT_EVENTS_MAX).map(move |number| Key::new(Event::RESOURCE, namespace, &name(number)))
}

/// The parts of an Event's name. It is displayed as the name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EventName<'a> {
    /// The name of the object that the Event is about. A long one is cut.
    pub object: &'a str,
    /// The time of the first occurrence since the epoch. Rutter's clocks have milliseconds, so the
    /// lower digits are free to number the Events of one millisecond.
    pub nanos: u64,
    /// `EVENT_DIGEST_BYTES` hexadecimal digits.
    pub digest: &'a str,
}

impl<'a> EventName<'a> {
    /// Returns the name for the first Event of the millisecond `time`.
    #[must_use]
    pub fn at(object: &'a str, time: Millis, digest: &'a str) -> Self {
        Self { object, nanos: time.0.saturating_mul(1_000_000), digest }
    }

    /// Returns `None` for a name of another form.
    #[must_use]
    pub fn parse(name: &'a str) -> Option<Self> {
        let (object, end) = name.rsplit_once('.')?;
        let (time, digest) = end.split_at_checked(TIME_DIGITS)?;
        let nanos = u64::from_str_radix(time, 16).ok()?;
        (digest.len() == EVENT_DIGEST_BYTES).then_some(Self { object, nanos, digest })
    }
}

impl std::fmt::Display for EventName<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let stem = stem(self.object, TIME_DIGITS + EVENT_DIGEST_BYTES);
        write!(f, "{stem}.{:0TIME_DIGITS$x}{}", self.nanos, self.digest)
    }
}

/// Returns as much of an object's name as fits into a name before a dot and a suffix.
fn stem(object: &str, suffix_bytes: usize) -> &str {
    &object[..object.floor_char_boundary(NAME_BYTES_MAX - ".".len() - suffix_bytes)]
}

/// Returns the namespace of the Events about an object, which is `default` if it has none.
fn namespace_of(about: &Value) -> &str {
    about["metadata"]["namespace"].as_str().filter(|name| !name.is_empty()).unwrap_or("default")
}

/// Returns the fields of `object` that an Event refers to, without decoding the object.
#[must_use]
pub fn reference(api_version: &str, kind: &str, object: &Object) -> Value {
    json!({
        "apiVersion": api_version, "kind": kind,
        "metadata": {
            "name": &*object.key.name, "namespace": &*object.key.namespace,
            "uid": object.uid.to_string(), "resourceVersion": object.revision.to_string(),
        },
    })
}

/// The content of an event about an object.
#[derive(Clone, Copy, Debug)]
pub struct KubernetesEvent<'a> {
    /// The reporting component, such as `deployment-controller`.
    pub component: &'a str,
    pub warning: bool,
    /// One word in CamelCase.
    pub reason: &'a str,
    pub message: &'a str,
}

impl KubernetesEvent<'_> {
    /// Returns the write that creates the Event about the object `about`, or that increases the
    /// count of an equal one. Returns `None` if the namespace is missing or terminating, or if the
    /// Event may not be stored, because only another Event could report that.
    #[must_use]
    pub fn write(&self, cluster: &dyn ObjectReader, about: &Value, now: Millis) -> Option<Write> {
        let namespace = namespace_of(about);
        if cluster.get(Namespace::RESOURCE, "", namespace)?.facet.deleting.is_some() {
            return None;
        }

        let digest = self.digest(about);
        let old = cluster.event_by_digest(namespace, &digest);
        let event = match &old {
            Some(old) => {
                let mut value = old.value();
                let count = value["count"].as_i64().unwrap_or(1).saturating_add(1);
                value["count"] = count.min(i32::MAX.into()).into();
                value["lastTimestamp"] = now.rfc3339().into();
                value
            }
            None => {
                let object = about["metadata"]["name"].as_str().unwrap_or("");
                self.value(about, &EventName::at(object, now, &digest).to_string(), now)
            }
        };
        let body = crate::kinds::body(Event::RESOURCE, &event).ok()?;
        crate::writes::put_built(Event::RESOURCE, old.as_deref(), &event, body).ok()
    }

    /// Whether the cluster has this Event about the object.
    #[must_use]
    pub fn is_recorded(&self, cluster: &dyn ObjectReader, about: &Value) -> bool {
        cluster.event_by_digest(namespace_of(about), &self.digest(about)).is_some()
    }

    /// Builds the Event under a name without a time, so that authors who cannot read each other's
    /// Events create it only once.
    #[must_use]
    pub fn with_fixed_name(&self, about: &Value, now: Millis) -> Value {
        let stem = stem(about["metadata"]["name"].as_str().unwrap_or(""), EVENT_DIGEST_BYTES);
        self.value(about, &format!("{stem}.{}", self.digest(about)), now)
    }

    /// Identifies the content and the object. It must stay the same in all versions.
    pub(crate) fn digest(&self, about: &Value) -> String {
        // An object whose creation was refused has no uid.
        let uid = about["metadata"]["uid"].as_str().filter(|uid| !uid.is_empty());
        let object = uid.or(about["metadata"]["name"].as_str()).unwrap_or("");
        let mut hasher = blake3::Hasher::new();
        for part in [object, self.component, self.reason, self.message] {
            hasher.update(part.as_bytes());
            hasher.update(&[0]);
        }
        hasher.finalize().to_hex()[..EVENT_DIGEST_BYTES].to_owned()
    }

    /// Builds a new Event with this name.
    #[must_use]
    pub fn value(&self, about: &Value, name: &str, now: Millis) -> Value {
        let meta = &about["metadata"];
        json!({
            "apiVersion": "v1", "kind": "Event",
            "metadata": {"name": name, "namespace": namespace_of(about)},
            "involvedObject": {
                "apiVersion": about["apiVersion"], "kind": about["kind"], "name": meta["name"],
                "namespace": meta["namespace"].as_str().unwrap_or(""),
                "uid": meta["uid"].as_str().unwrap_or(""),
                "resourceVersion": meta["resourceVersion"].as_str().unwrap_or(""),
            },
            "reason": self.reason, "message": self.message, "count": 1,
            "type": if self.warning { "Warning" } else { "Normal" },
            "source": {"component": self.component},
            "reportingComponent": self.component, "reportingInstance": "",
            "firstTimestamp": now.rfc3339(), "lastTimestamp": now.rfc3339(), "eventTime": null,
        })
    }
}
