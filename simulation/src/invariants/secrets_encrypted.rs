//! Secrets are encrypted at rest, and stay readable through rotations.
//!
//! - No sealed Secret shows a password, and a cluster that began in format 2 seals each one.
//! - Each password that a client receives is the one that was written with the Secret's label.
//! - No Secret is ever current under a key that is forgotten.
use crate::evidence::Evidence;
use crate::evidence::counterexample::{Counterexample, Onset, WithOnset as _, earliest};
use crate::workloads::secrets::{NAMESPACE, PASSWORD};
use api::format::base64::encode;
use apiserver::encryption::sealed_with;
use apiserver::encryption::state::{self, EncryptionState};
use model::watch_event::EventType;
use serde_json::Value;
use std::collections::BTreeMap;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    earliest(&evidence.members, [check_log(evidence), check_responses(evidence)])
}

/// Checks the passwords that clients have received.
fn check_responses(evidence: &Evidence) -> Result<(), Counterexample> {
    let path = format!("/api/v1/namespaces/{NAMESPACE}/secrets");
    for call in evidence.api_calls.iter().filter(|call| call.path.starts_with(&path)) {
        // A member that lacks a new key still deletes, and says that it cannot show the values.
        let withheld =
            &call.answer["metadata"]["annotations"]["history.rutter.dev/values-withheld"];
        if call.method == "DELETE" && withheld == "true" {
            continue;
        }
        let items = call.answer["items"].as_array().into_iter().flatten();
        if let Some(wrong) = items.chain([&call.answer]).find(|one| has_wrong_password(one)) {
            return Err(format!(
                "{} {} returned a wrong password: {wrong}",
                call.method, call.path
            ))
            .at_time(call.end);
        }
    }
    Ok(())
}

fn has_wrong_password(secret: &Value) -> bool {
    secret["metadata"]["labels"]["serial"].as_str().is_some_and(|serial| {
        let password = format!("{PASSWORD}{serial}");
        secret["data"]["password"] != encode(password.as_bytes())
            || secret["metadata"]["annotations"]["copy"] != password
    })
}

fn check_log(evidence: &Evidence) -> Result<(), Counterexample> {
    let mut state = EncryptionState::default();
    let mut keys = BTreeMap::new();
    let encoded = encode(PASSWORD.as_bytes());
    // A real cluster's log may have begun in format 1, with plain text.
    let mut is_required = false;
    for event in &evidence.members.reference.events {
        let object = &event.object;
        let key = &event.object.key;
        if *key == model::cluster::key(state::NAME) {
            state = serde_json::from_slice(&object.bytes).map_err(|error| Counterexample {
                onset: Onset::Revision(event.revision),
                text: error.to_string(),
            })?;
            is_required = state.plain_text.is_none();
        } else if &*key.resource != "secrets" {
            continue;
        } else if event.event_type == EventType::Deleted {
            keys.remove(key);
            continue;
        } else if let Some(id) = sealed_with(&object.bytes) {
            keys.insert(key, id.to_owned());
        }

        let text = String::from_utf8_lossy(&object.bytes);
        let must_hide = is_required || sealed_with(&object.bytes).is_some();
        if must_hide && (text.contains(PASSWORD) || text.contains(&encoded)) {
            return Err(format!("{key} has a password at revision {}", event.revision))
                .at_revision(event.revision);
        }
        if let Some((key, id)) = keys.iter().find(|(_, id)| state.forgotten.contains(id)) {
            return Err(format!("{key} has the forgotten key {id} at revision {}", event.revision))
                .at_revision(event.revision);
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
        let found = |password: &str, forgotten: &str| {
            let state = |forgotten: &str| {
                json!({
                    "apiVersion": "rutter.dev/v1", "kind": "Cluster",
                    "metadata": {"name": state::NAME}, "forgotten": [forgotten],
                })
            };
            let secret = json!({
                "apiVersion": "v1", "kind": "Secret", "sealedWith": "a",
                "metadata": {"namespace": NAMESPACE, "name": "s"},
                "data": {"password": encode(password.as_bytes())},
            });
            let log = LogBuilder::default().put("a", model::cluster::RESOURCE, state("older"));
            let log = log.put("a", "secrets", secret);
            check(&log.put("a", model::cluster::RESOURCE, state(forgotten)).build()).err()
        };
        assert_eq!(found("ciphertext", "b"), None);
        assert!(
            found(PASSWORD, "b")
                .is_some_and(|found| found.text_at_revision(2).contains("has a password"))
        );
        assert!(
            found("ciphertext", "a")
                .is_some_and(|found| found.text_at_revision(3).contains("forgotten key"))
        );
        assert!(has_wrong_password(&json!({"metadata": {"labels": {"serial": "1"}}})));
    }
}
