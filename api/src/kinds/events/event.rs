//! Event of `events.k8s.io`: its conversion to the core Event, which is the storage version.
//! The strategy of both is in `core/event.rs`.
use crate::kinds::strategy::Conversion;
use serde_json::Value;

pub(crate) const CONVERSION: Conversion = Conversion {
    group: "events.k8s.io",
    version: "v1",
    to_storage: |event| {
        rename_fields(event, "v1", RENAMED_FIELDS.map(|(core, events)| (events, core)))
    },
    from_storage: |event| rename_fields(event, "events.k8s.io/v1", RENAMED_FIELDS),
    field_labels: &[
        ("reason", "reason"),
        ("regarding.apiVersion", "involvedObject.apiVersion"),
        ("regarding.fieldPath", "involvedObject.fieldPath"),
        ("regarding.kind", "involvedObject.kind"),
        ("regarding.name", "involvedObject.name"),
        ("regarding.namespace", "involvedObject.namespace"),
        ("regarding.resourceVersion", "involvedObject.resourceVersion"),
        ("regarding.uid", "involvedObject.uid"),
        ("reportingController", "reportingComponent"),
        ("type", "type"),
    ],
};

/// The fields whose names differ: (core, `events.k8s.io`).
const RENAMED_FIELDS: [(&str, &str); 7] = [
    ("involvedObject", "regarding"),
    ("message", "note"),
    ("reportingComponent", "reportingController"),
    ("source", "deprecatedSource"),
    ("firstTimestamp", "deprecatedFirstTimestamp"),
    ("lastTimestamp", "deprecatedLastTimestamp"),
    ("count", "deprecatedCount"),
];

fn rename_fields(mut event: Value, api_version: &str, renames: [(&str, &str); 7]) -> Value {
    let Some(fields) = event.as_object_mut() else { return event };
    for (from, to) in renames {
        if let Some(value) = fields.remove(from) {
            fields.insert(to.into(), value);
        }
    }
    if let Some(version) = fields.get_mut("apiVersion") {
        *version = api_version.into();
    }
    event
}

#[cfg(test)]
mod tests {
    use crate::kinds::registry::KindRegistry;
    use crate::kinds::{from_storage, to_storage};
    use serde_json::json;

    #[test]
    fn conversion_round_trips() {
        let kinds = KindRegistry::new([]);
        let kind = kinds.get("events.k8s.io", "v1", "events").expect("built in");
        let new = json!({
            "apiVersion": "events.k8s.io/v1", "kind": "Event", "note": "n",
            "regarding": {"kind": "Pod"},
            "reportingController": "c", "type": "Normal",
        });
        let stored = to_storage(kind, &new).into_owned();
        assert_eq!(stored["involvedObject"]["kind"], "Pod");
        assert_eq!(
            (stored["message"].as_str(), stored["apiVersion"].as_str()),
            (Some("n"), Some("v1"))
        );
        assert_eq!(from_storage(kind, stored), new);
    }
}
