//! Parses selectors for controllers. An empty selector is rejected, because it would match every
//! pod.
use api::selector::LabelSelector;
use api::typed::FromJson;
use api::typed::apps_v1::ReplicaSet;
use api::typed::core_v1::ReplicationController;
use api::typed::{Map, meta_v1};
use model::object::Object;

/// A `LabelSelector`; `None` if it is malformed, null or empty.
pub(crate) fn read(selector: meta_v1::LabelSelector<'_>) -> Option<LabelSelector> {
    LabelSelector::of(selector.json()).ok().filter(LabelSelector::has_requirements)
}

/// Like `read`, for a stored workload of which it decodes nothing else. All workloads have their
/// selector in the same field.
pub(crate) fn of_workload(workload: &Object) -> Option<LabelSelector> {
    read(meta_v1::LabelSelector::new(&ReplicaSet::FIELD.spec().selector().decode(workload)))
}

/// Returns the selector of a stored ReplicationController, which is a map of labels.
pub(crate) fn of_label_map(owner: &Object) -> Option<LabelSelector> {
    of_labels(Map::from_json(&ReplicationController::FIELD.spec().selector().decode(owner)))
}

/// Whether the selector of a stored workload matches `dependent`.
pub(crate) fn selects(workload: &Object, dependent: &Object) -> bool {
    of_workload(workload).is_some_and(|selector| selector.matches(&dependent.facet))
}

/// A plain map of labels, as a Service has it; `None` if it is empty.
pub(crate) fn of_labels(labels: Map<'_, &str>) -> Option<LabelSelector> {
    Some(LabelSelector::of_map(labels.json())).filter(LabelSelector::has_requirements)
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::typed::FromJson;
    use serde_json::json;

    #[test]
    fn empty_and_malformed_selectors_are_rejected() {
        for selector in [
            json!({}),
            json!({"matchLabels": {}}),
            json!(null),
            json!({"matchExpressions": [{"operator": "Near"}]}),
        ] {
            assert_eq!(read(meta_v1::LabelSelector::new(&selector)), None, "{selector}");
        }
        assert!(read(meta_v1::LabelSelector::new(&json!({"matchLabels": {"a": "b"}}))).is_some());
        assert!(of_labels(Map::from_json(&json!({}))).is_none());
        assert!(of_labels(Map::from_json(&json!({"a": "b"}))).is_some());
    }
}
