//! Counts consecutive pod failures for each ordinal. A failed pod must be deleted before its
//! replacement is created, so the set's memory holds the count in between.
use api::controller_memory::FAILED_PODS;
use api::typed::apps_v1::StatefulSet;
use api::unstructured::annotation;
use serde_json::Value;
use std::collections::BTreeMap;

fn counts(set: StatefulSet<'_>) -> BTreeMap<u64, u32> {
    serde_json::from_str(annotation(set.json(), FAILED_PODS)).unwrap_or_default()
}

pub(super) fn count(set: StatefulSet<'_>, ordinal: u64) -> u32 {
    counts(set).get(&ordinal).copied().unwrap_or(0)
}

/// Records the count in the set. Zero removes it.
pub(super) fn record(value: &mut Value, ordinal: u64, failures: u32) {
    let mut counts = counts(StatefulSet::new(value));
    let before = counts.insert(ordinal, failures).unwrap_or(0);
    if before == failures {
        return;
    }
    counts.retain(|_, count| *count > 0);
    if counts.is_empty() {
        StatefulSet::FIELD.metadata().annotations().remove_key(value, FAILED_PODS);
    } else {
        StatefulSet::FIELD.metadata().annotations().insert(
            value,
            FAILED_PODS,
            serde_json::to_string(&counts).unwrap_or_default(),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn failure_counts_stay_in_the_annotation_until_they_are_reset() {
        let plain = json!({"metadata": {"annotations": {"a": "b"}}});
        let mut value = plain.clone();
        record(&mut value, 3, 0);
        assert_eq!(value, plain);
        record(&mut value, 3, 2);
        record(&mut value, 0, 1);
        let set = StatefulSet::new(&value);
        assert_eq!((count(set, 3), count(set, 0), count(set, 1)), (2, 1, 0));
        record(&mut value, 3, 0);
        record(&mut value, 0, 0);
        assert_eq!(value, plain);
    }
}
