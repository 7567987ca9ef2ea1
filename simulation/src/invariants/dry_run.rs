//! A request with `dryRun=All` writes nothing. The workload marks the audit ids and values of dry
//! runs, and neither may appear in the log.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, WithOnset as _};
use crate::workloads::{DRY, VERBS_NAMESPACE};
use serde_json::Value;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    for command in &evidence.commands {
        let note: Value = serde_json::from_str(&command.note).unwrap_or_default();
        let name = note["audit"].as_str().unwrap_or_default();
        let Some(first) = command.changes.first() else { continue };
        if name.split('-').next() == Some(DRY) {
            return Err(format!(
                "the dry run {name} wrote {} at revision {}",
                first.object.key, first.revision
            ))
            .at_revision(first.revision);
        }
        for event in
            command.changes.iter().filter(|event| *event.object.key.namespace == *VERBS_NAMESPACE)
        {
            let value = event.object.value();
            let mut values = value["data"].as_object().into_iter().flatten();
            let left = values.any(|(_, value)| {
                value.as_str().is_some_and(|text| text.split(':').next() == Some(DRY))
            });
            if left {
                return Err(format!(
                    "{} holds a value from a dry run at revision {}",
                    event.object.key, event.revision
                ))
                .at_revision(event.revision);
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::LogBuilder;
    use serde_json::json;

    #[test]
    fn violations_are_found() {
        let evidence = |value: &str, note: Value| {
            let map = json!({
                "apiVersion": "v1", "kind": "ConfigMap",
                "metadata": {"namespace": VERBS_NAMESPACE, "name": "m"},
                "data": {"k": value},
            });
            let mut evidence = LogBuilder::default().put("a", "configmaps", map).build();
            evidence.commands[0].note = note.to_string().into();
            check(&evidence)
        };
        assert_eq!(evidence("ann:1", json!({"audit": "1"})), Ok(()));
        assert!(
            evidence("dry:1", json!({"audit": "1"}))
                .is_err_and(|found| found.text_at_revision(1).contains("holds"))
        );
        assert!(
            evidence("ann:1", json!({"audit": "dry-1-2"}))
                .is_err_and(|found| found.text_at_revision(1).contains("the dry run dry-1-2"))
        );
    }
}
