//! Parses selectors for controllers. An empty selector is rejected, because it would match every
//! pod.
use api::selector::LabelSelector;
use api::typed::{Map, meta_v1};

/// A `LabelSelector`; `None` if it is malformed, null or empty.
pub(crate) fn read(selector: meta_v1::LabelSelector<'_>) -> Option<LabelSelector> {
    LabelSelector::of(selector.json()).ok().filter(|labels| !labels.requirements.is_empty())
}

/// A plain map of labels, as a Service has it; `None` if it is empty.
pub(crate) fn of_labels(labels: Map<'_, &str>) -> Option<LabelSelector> {
    Some(LabelSelector::of_map(labels.json())).filter(|labels| !labels.requirements.is_empty())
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
