//! Counts consecutive pod failures for each ordinal. A failed pod must be deleted before its
//! replacement is created, so an annotation of the set holds the count in between.
use api::unstructured::{annotation, set, unset};
use serde_json::Value;
use std::collections::BTreeMap;

/// Counts by ordinal, as JSON.
const ANNOTATION: &str = "rutter.dev/failed-pods";

fn counts(set: &Value) -> BTreeMap<u64, u32> {
    serde_json::from_str(annotation(set, ANNOTATION)).unwrap_or_default()
}

pub(super) fn count(set: &Value, ordinal: u64) -> u32 {
    counts(set).get(&ordinal).copied().unwrap_or(0)
}

/// Records the count in the set. Zero removes it.
pub(super) fn record(value: &mut Value, ordinal: u64, failures: u32) {
    let mut counts = counts(value);
    let before = counts.insert(ordinal, failures).unwrap_or(0);
    if before == failures {
        return;
    }
    counts.retain(|_, count| *count > 0);
    if counts.is_empty() {
        unset(value, &["metadata", "annotations", ANNOTATION]);
    } else {
        set(
            value,
            &["metadata", "annotations", ANNOTATION],
            serde_json::to_string(&counts).unwrap_or_default(),
        );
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
        record(&mut value, 3, 0);
        assert_eq!(value, plain);
        record(&mut value, 3, 2);
        record(&mut value, 0, 1);
        assert_eq!((count(&value, 3), count(&value, 0), count(&value, 1)), (2, 1, 0));
        record(&mut value, 3, 0);
        record(&mut value, 0, 0);
        assert_eq!(value, plain);
    }
}
