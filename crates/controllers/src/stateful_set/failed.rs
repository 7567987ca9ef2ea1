//! How many pods of an ordinal failed one after another. A pod's name is free only when the failed pod is gone, so the count stands in an
//! annotation of the set until the next pod bears it.
use api::unstructured::{annotation, set, unset};
use serde_json::Value;
use std::collections::BTreeMap;

/// Counts by ordinal, as JSON.
const ANNOTATION: &str = "rutter.dev/failed-pods";

fn counts(set: &Value) -> BTreeMap<u64, u32> {
    serde_json::from_str(annotation(set, ANNOTATION)).unwrap_or_default()
}

/// How many pods failed in the place of the one that is to be made.
pub(super) fn count(set: &Value, ordinal: u64) -> u32 {
    counts(set).get(&ordinal).copied().unwrap_or(0)
}

/// Notes the count in the set; 0 forgets it.
pub(super) fn note(value: &mut Value, ordinal: u64, failures: u32) {
    let mut counts = counts(value);
    let before = counts.insert(ordinal, failures).unwrap_or(0);
    if before == failures {
        return;
    }
    counts.retain(|_, count| *count > 0);
    if counts.is_empty() {
        unset(value, &["metadata", "annotations", ANNOTATION]);
    } else {
        set(value, &["metadata", "annotations", ANNOTATION], serde_json::to_string(&counts).unwrap_or_default());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn counts_stand_in_the_set_until_they_are_forgotten() {
        let plain = json!({"metadata": {"annotations": {"a": "b"}}});
        let mut value = plain.clone();
        note(&mut value, 3, 0);
        assert_eq!(value, plain);
        note(&mut value, 3, 2);
        note(&mut value, 0, 1);
        assert_eq!((count(&value, 3), count(&value, 0), count(&value, 1)), (2, 1, 0));
        note(&mut value, 3, 0);
        note(&mut value, 0, 0);
        assert_eq!(value, plain);
    }
}
