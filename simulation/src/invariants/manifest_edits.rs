//! An edit of a manifest never replaces a later one, and only a later edit brings back an object
//! that was deleted.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use crate::workloads::manifests::EDITED;
use model::watch_event::EventType;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let (name, key) = EDITED;
    let events = evidence.members.reference.events.iter();
    let mut last = None;
    for event in events.filter(|event| &*event.object.key.name == name) {
        let value = event.object.value();
        let edit: Option<u64> = value["data"][key].as_str().and_then(|text| text.parse().ok());
        let (Some(edit), Some(before)) = (edit, std::mem::replace(&mut last, edit)) else {
            continue;
        };
        // Edits on different machines have no order if a clock was moved between them.
        if edit < before && !evidence.clocks_were_wrong {
            return Err(format!("edit {edit} of a manifest replaces the later edit {before}"))
                .at_revision(event.revision);
        }
        if edit == before && event.event_type == EventType::Added {
            return Err(format!("edit {edit} of a manifest brings back its deleted object"))
                .at_revision(event.revision);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, named};
    use serde_json::json;

    #[test]
    fn an_earlier_edit_and_a_repeated_one_are_found() {
        let (name, key) = EDITED;
        let version = |edit: &str| named("default", name, json!({"data": {key: edit}}));
        let after_deletion = |edit| {
            let log = LogBuilder::default().put("m", "configmaps", version("2"));
            let log = log.delete("a", "configmaps", "default", name);
            check(&log.put("m", "configmaps", version(edit)).build())
        };
        assert_eq!(after_deletion("3"), Ok(()));
        for (edit, text) in [("1", "replaces the later edit 2"), ("2", "brings back")] {
            let found = after_deletion(edit).expect_err(edit);
            assert!(found.text_at_revision(3).contains(text), "{edit}");
        }
    }
}
