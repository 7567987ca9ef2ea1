//! The annotations with which a namespace restricts where its pods run. The admission plug-ins
//! PodNodeSelector and PodTolerationRestriction enforce them.
use crate::schema::{fields, structure};
use crate::validation::annotations::AnnotationRule;
use crate::validation::names;
use serde_json::Value;
use std::collections::BTreeMap;

/// The labels that a pod's node must have, such as `team=shop,disk=ssd`.
pub(crate) const NODE_SELECTOR: &str = "scheduler.alpha.kubernetes.io/node-selector";
/// A JSON list of the tolerations that a pod may have.
pub(crate) const ALLOWED_TOLERATIONS: &str = "scheduler.alpha.kubernetes.io/tolerationsWhitelist";

pub(super) const RULES: &[AnnotationRule] = &[
    AnnotationRule {
        name: NODE_SELECTOR,
        problem: |value| parse_node_selector(value).err(),
        is_own: true,
    },
    AnnotationRule {
        name: ALLOWED_TOLERATIONS,
        problem: |value| parse_tolerations(value).err(),
        is_own: true,
    },
];

/// Parses the value of [`NODE_SELECTOR`]. An empty text has no labels.
pub(crate) fn parse_node_selector(text: &str) -> Result<BTreeMap<String, String>, String> {
    let mut labels = BTreeMap::new();
    if text.trim().is_empty() {
        return Ok(labels);
    }
    for pair in text.split(',') {
        let label = pair.split_once('=').map(|(name, value)| (name.trim(), value.trim()));
        let Some((name, value)) = label.filter(|(name, value)| {
            names::qualified(name).is_empty() && names::label_value(value).is_empty()
        }) else {
            return Err("must be a list of labels, such as team=shop,disk=ssd".into());
        };
        labels.insert(name.to_owned(), value.to_owned());
    }
    Ok(labels)
}

/// Parses the value of [`ALLOWED_TOLERATIONS`]. An empty text has no tolerations.
pub(crate) fn parse_tolerations(text: &str) -> Result<Vec<Value>, String> {
    const PROBLEM: &str =
        r#"must be a JSON list of tolerations, such as [{"key": "gpu", "operator": "Exists"}]"#;
    if text.trim().is_empty() {
        return Ok(Vec::new());
    }
    let mut tolerations: Vec<Value> = serde_json::from_str(text).map_err(|_| PROBLEM)?;
    let message = structure::message("api.core.v1.Toleration").expect("the table has tolerations");
    for toleration in &mut tolerations {
        // A misspelled `key` would otherwise allow every key.
        if !fields::check(message, toleration).is_ok_and(|unknown| unknown.is_empty()) {
            return Err(PROBLEM.into());
        }
    }
    Ok(tolerations)
}
