//! Managed fields are correct (server-side apply, KEP-555).
//!
//! Each value of the workload `verbs` names its writer, which must be its only manager. Every
//! managed field exists, and an apply changes another manager's field only with `force`. This check
//! parses `managedFields` independently of the production code.
use crate::evidence::Evidence;
use crate::evidence::api_calls::{ApiCall, PathTarget, parse_path};
use crate::evidence::counterexample::{Counterexample, WithOnset as _, earliest};
use crate::workloads::{MANAGERS, VERBS_NAMESPACE};
use model::object::Object;
use model::watch_event::{EventType, WatchEvent};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const MAPS: &str = "configmaps";

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let ours = |event: &&Arc<WatchEvent>| {
        let key = &event.object.key;
        event.event_type != EventType::Deleted
            && *key.resource == *MAPS
            && *key.namespace == *VERBS_NAMESPACE
    };
    let mut events = evidence.members.reference.events.iter().filter(ours);
    let brought = events.clone().map(|event| (event.revision.0, event)).collect();
    let managers =
        events.try_for_each(|event| check_managers(&event.object).at_revision(event.revision));
    let applies = evidence.api_calls.iter().map(|call| check_unforced_apply(call, &brought));
    earliest(&evidence.members, applies.chain([managers]))
}

/// The writer that a value names.
fn writer(value: &Value) -> Option<&'static str> {
    let named = value.as_str()?.split_once(':')?.0;
    MANAGERS.into_iter().find(|name| *name == named)
}

/// Returns the managers of a key of `data`.
fn owners<'a>(value: &'a Value, field: &str) -> BTreeSet<&'a str> {
    let entries = value["metadata"]["managedFields"].as_array().into_iter().flatten();
    let owns = |entry: &&Value| !entry["fieldsV1"]["f:data"][format!("f:{field}")].is_null();
    entries.filter(owns).filter_map(|entry| entry["manager"].as_str()).collect()
}

fn check_managers(object: &Object) -> Result<(), String> {
    let value = object.value();
    let wrong =
        |reason: String| Err(format!("{} at revision {}: {reason}", object.key, object.revision));
    for (field, content) in value["data"].as_object().into_iter().flatten() {
        let Some(writer) = writer(content) else { continue };
        let owners = owners(&value, field);
        if owners != BTreeSet::from([writer]) {
            return wrong(format!("{field} is {content}, and its owners are {owners:?}"));
        }
    }
    for entry in value["metadata"]["managedFields"].as_array().into_iter().flatten() {
        for field in
            entry["fieldsV1"]["f:data"].as_object().into_iter().flat_map(|members| members.keys())
        {
            let Some(field) = field.strip_prefix("f:") else { continue };
            if value["data"][field].is_null() {
                return wrong(format!("{} owns {field}, which does not exist", entry["manager"]));
            }
        }
    }
    Ok(())
}

/// Checks that an apply without `force` changed no field of another manager.
fn check_unforced_apply(
    one: &ApiCall,
    brought: &BTreeMap<u64, &Arc<WatchEvent>>,
) -> Result<(), Counterexample> {
    let applies = one.method == "PATCH" && one.code == 200 && one.path.contains("force=false");
    let (true, PathTarget::One(key)) = (applies, parse_path(&one.path)) else { return Ok(()) };
    let at = one.answer["metadata"]["resourceVersion"].as_str().and_then(|word| word.parse().ok());
    let event = at.and_then(|at: u64| brought.get(&at)).filter(|event| event.object.key == key);
    let Some((event, before)) = event.and_then(|event| Some((event, event.before.as_ref()?)))
    else {
        return Ok(());
    };
    let old = before.value();
    let new = event.object.value();
    for (field, content) in old["data"].as_object().into_iter().flatten() {
        let changed = &new["data"][field] != content;
        let others = owners(&old, field)
            .into_iter()
            .any(|owner| Some(owner) != one.parameter("fieldManager"));
        if changed && others {
            return Err(format!(
                "{key} at revision {}: {field} was {content}, and {} took it without force",
                event.revision, one.path
            ))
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

    /// Builds a ConfigMap with the key `k` and the given (manager, key) pairs.
    fn map(value: &str, owners: &[(&str, &str)]) -> Value {
        let owner = |(name, field): &(&str, &str)| {
            let field = format!("f:{field}");
            json!({
                "manager": name, "operation": "Apply", "apiVersion": "v1", "fieldsType": "FieldsV1",
                "fieldsV1": {"f:data": {field: {}}},
            })
        };
        let managed: Vec<Value> = owners.iter().map(owner).collect();
        json!({"apiVersion": "v1", "kind": "ConfigMap", "data": {"k": value},
            "metadata": {"namespace": VERBS_NAMESPACE, "name": "m", "managedFields": managed}})
    }

    #[test]
    fn violations_are_found() {
        let checked = |value: &str, owners: &[(&str, &str)]| {
            check(&LogBuilder::default().put("a", MAPS, map(value, owners)).build())
                .err()
                .map(|found| found.text_at_revision(1))
                .unwrap_or_default()
        };
        assert_eq!(checked("ann:1", &[("ann", "k")]), "");
        assert_eq!(checked("somebody's", &[]), "");
        for (value, owners, word) in [
            ("ann:1", &[][..], "its owners are {}"),
            ("ann:1", &[("ben", "k")], "its owners are {\"ben\"}"),
            ("ann:1", &[("ann", "k"), ("ben", "k")], "its owners are"),
            ("ann:1", &[("ann", "k"), ("ben", "gone")], "does not exist"),
        ] {
            let found = checked(value, owners);
            assert!(found.contains(word), "{word}: {found}");
        }
    }

    #[test]
    fn a_conflicting_apply_without_force_is_found() {
        let taken = |by: &str, force: bool| {
            let builder = LogBuilder::default().put("a", MAPS, map("ann:1", &[("ann", "k")]));
            let mut evidence = builder.put("a", MAPS, map("ben:1", &[("ben", "k")])).build();
            let method = "PATCH".to_owned();
            let by = format!("?fieldManager={by}&force={force}");
            let path = format!("/api/v1/namespaces/{VERBS_NAMESPACE}/configmaps/m{by}");
            let answer = json!({"metadata": {"resourceVersion": "2"}});
            evidence.api_calls =
                vec![ApiCall { end: 1, method, path, code: 200, answer, ..ApiCall::default() }];
            check(&evidence)
        };
        assert_eq!(taken("ben", true), Ok(()));
        assert_eq!(taken("ann", false), Ok(()));
        assert!(
            taken("ben", false)
                .is_err_and(|found| found.text_at_revision(2).contains("without force"))
        );
    }
}
