//! Builds the Events that controllers record and `kubectl describe` shows. A repeated event
//! increases the count of the existing Event. Names are derived from the content, so a replay
//! produces the same writes.
use model::command::Write;
use model::object::Object;
use model::object::key::Key;
use model::revision::Millis;
use serde_json::{Value, json};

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
    /// Returns the Event's key, in the namespace of `about`, or in `default` for a cluster-scoped
    /// object.
    #[must_use]
    pub fn key(&self, about: &Value) -> Key {
        let meta = |field: &str| about["metadata"][field].as_str().unwrap_or("");
        let namespace =
            Some(meta("namespace")).filter(|name| !name.is_empty()).unwrap_or("default");
        let mut hasher = blake3::Hasher::new();
        for part in [meta("uid"), self.component, self.reason, self.message] {
            hasher.update(part.as_bytes());
            hasher.update(&[0]);
        }
        let hash = hasher.finalize().to_hex();
        // A name has at most 253 bytes, including the dot and the hash.
        let stem: String = meta("name").chars().take(236).collect();
        Key::new("events", namespace, &format!("{stem}.{}", &hash[..16]))
    }

    /// Returns the write that creates the Event, or that increases the count of the existing Event
    /// `old`. Returns `None` if it may not be stored, because only another Event could report that.
    #[must_use]
    pub fn write(&self, about: &Value, old: Option<&Object>, now: Millis) -> Option<Write> {
        let event = self.value(about, old, now);
        let body = crate::kinds::body("events", &event).ok()?;
        crate::writes::put_built("events", old, &event, body).ok()
    }

    /// Builds the Event, or increases the count of the existing Event `old`.
    #[must_use]
    pub fn value(&self, about: &Value, old: Option<&Object>, now: Millis) -> Value {
        if let Some(old) = old {
            let mut value = old.value();
            value["count"] = value["count"].as_i64().unwrap_or(1).saturating_add(1).into();
            value["lastTimestamp"] = now.rfc3339().into();
            return value;
        }
        let key = self.key(about);
        let meta = &about["metadata"];
        json!({
            "apiVersion": "v1", "kind": "Event",
            "metadata": {"name": &*key.name, "namespace": &*key.namespace},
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

#[cfg(test)]
mod tests {
    use super::KubernetesEvent;
    use model::object::facet::Facet;
    use model::object::{Body, Uid};
    use model::revision::{Millis, Revision};
    use serde_json::json;

    #[test]
    fn a_repeated_event_increases_the_count() {
        let about = json!({
            "apiVersion": "v1", "kind": "Node",
            "metadata": {"name": "n".repeat(253), "uid": "u"},
        });
        let report = KubernetesEvent {
            component: "c",
            warning: true,
            reason: "Gone",
            message: "it is gone",
        };
        let key = report.key(&about);
        assert_eq!((&*key.namespace, key.name.len()), ("default", 253));
        let first = report.value(&about, None, Millis(1_000));
        let body = Body::new(&first, Facet::default()).expect("an event");
        let old = body.join(key, Uid(1), Millis(1_000), Revision(1));
        let again = report.value(&about, Some(&old), Millis(9_000));
        assert_eq!(
            (&again["count"], &again["firstTimestamp"]),
            (&json!(2), &json!("1970-01-01T00:00:01Z"))
        );
        assert_eq!(again["lastTimestamp"], "1970-01-01T00:00:09Z");
        assert_ne!(
            KubernetesEvent { message: "another", ..report }.key(&about),
            report.key(&about)
        );
    }
}
