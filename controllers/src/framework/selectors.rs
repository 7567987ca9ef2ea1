//! Parses selectors for controllers. An empty selector is rejected, because it would match every
//! pod.
use api::kinds::selectable_fields::SELECTOR;
use api::selector::{LabelSelector, Operator};
use api::typed::FromJson;
use api::typed::apps_v1::ReplicaSet;
use api::typed::core_v1::ReplicationController;
use api::typed::{Map, meta_v1};
use model::object::{Object, raw};
use std::sync::Arc;
use store::view::View;

/// Parses a label selector. Returns `None` if it is malformed, null or empty.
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

/// Parses a plain map of labels, as a Service has it. Returns `None` if the map is empty.
pub(crate) fn of_labels(labels: Map<'_, &str>) -> Option<LabelSelector> {
    Some(LabelSelector::of_map(labels.json())).filter(LabelSelector::has_requirements)
}

/// Returns the objects of `resource` in the namespace that match, ordered by name. It uses the
/// view's index for the requirements that name one value.
#[must_use]
pub fn selected<'a>(
    view: &'a View,
    resource: &str,
    namespace: &str,
    selector: &LabelSelector,
) -> Vec<&'a Arc<Object>> {
    let exact = selector.requirements().filter_map(|requirement| {
        match (requirement.operator, &requirement.values[..]) {
            (Operator::In, [value]) => Some((&*requirement.key, &**value)),
            _ => None,
        }
    });
    let mut objects = view.list_by_labels(resource, namespace, &exact.collect::<Vec<_>>());
    objects.retain(|object| selector.matches(&object.facet));
    objects
}

/// Whether a stored Service has a selector with at least one label.
pub(crate) fn has_selector(service: &Object) -> bool {
    SELECTOR.of(service).starts_with("{\"")
}

/// Whether the object has all labels of `json`, which is a map in canonical JSON. Valid labels need
/// no escapes.
pub(crate) fn has_labels(object: &Object, json: &[u8]) -> bool {
    raw::fields(json).all(|(key, quoted)| {
        let label = str::from_utf8(key).ok().and_then(|key| object.facet.label(key));
        label.is_some_and(|label| quoted.get(1..quoted.len() - 1) == Some(label.as_bytes()))
    })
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
