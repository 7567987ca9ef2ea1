//! Fuzzes label and field selectors: parsing, and matching against an object.
use api::selector::{FieldSelector, LabelSelector};
use model::object::key::Key;
use serde_json::{Value, json};

pub fn run(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    let pod = json!({
        "metadata": {"name": "x", "labels": {"a": "b", "e": "", "n": "7"}},
        "spec": {"nodeName": "n1"},
    });
    let facet = api::kinds::facet("pods", &pod);
    if let Ok(labels) = LabelSelector::parse(text) {
        assert_eq!(labels.matches(&facet), labels.matches_map(&pod["metadata"]["labels"]));
        let each = labels
            .requirements()
            .all(|requirement| requirement.holds(facet.label(&requirement.key)));
        assert_eq!(labels.matches(&facet), each);
    }
    if let Ok(fields) = FieldSelector::parse(text, &api::kinds::selectable_paths("pods")) {
        let _ = fields.matches(&Key::new("pods", "n", "x"), &facet);
        assert_eq!(fields.is_empty(), fields.terms.is_empty());
    }
    if let Ok(selector) = serde_json::from_str::<Value>(text) {
        let _ = LabelSelector::of(&selector).map(|labels| labels.matches(&facet));
        let _ = LabelSelector::of_map(&selector).matches(&facet);
    }
}
