//! Computes the status of a CustomResourceDefinition from its spec and from the names that other
//! definitions of its group use (Kubernetes: the naming and establishing controllers).
use crate::kinds::apiextensions::custom_resource_definition::{approval, outline};
use crate::kinds::conditions::{self, StatusCondition};
use model::object::reader::ObjectReader;
use model::revision::Millis;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Whether the definition's kind is served. An established definition stays established.
#[must_use]
pub fn established(definition: &Value) -> bool {
    conditions::is_true(definition, "Established")
}

/// Whether all names in the spec have been accepted.
#[must_use]
pub fn accepted(definition: &Value) -> bool {
    conditions::is_true(definition, "NamesAccepted")
        && definition["spec"]["names"] == definition["status"]["acceptedNames"]
}

/// The names that the definitions of one group already use.
#[derive(Debug, Default)]
pub struct AcceptedNames {
    resources: BTreeSet<String>,
    kinds: BTreeSet<String>,
}

impl AcceptedNames {
    /// Returns the names of the other definitions in the group of `definition`. A definition that
    /// has all its names needs none of them.
    #[must_use]
    pub fn of_others(cluster: &dyn ObjectReader, definition: &Value) -> Self {
        let mut taken = Self::default();
        if accepted(definition) {
            return taken;
        }
        for other in cluster.list(outline::DEFINITIONS, None) {
            if definition["spec"]["group"] == outline::group(&other)
                && definition["metadata"]["name"] != *other.key.name
            {
                taken.add(&outline::accepted_names(&other));
            }
        }
        taken
    }

    /// Adds the `status.acceptedNames` of another definition.
    fn add(&mut self, names: &Value) {
        let text = |field: &str| names[field].as_str().map(str::to_owned);
        let short = names["shortNames"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
            .map(str::to_owned);
        self.resources.extend(text("plural").into_iter().chain(text("singular")).chain(short));
        self.kinds.extend(text("kind").into_iter().chain(text("listKind")));
    }
}

/// Updates the accepted names, conditions and stored versions. Names in `taken` are not accepted.
pub fn update_status(definition: &mut Value, taken: &AcceptedNames, now: Millis) {
    let (names, conflict) = accept_names(definition, taken);
    let served = established(definition);
    definition["status"]["acceptedNames"] = names;
    match &conflict {
        None => set(definition, "NamesAccepted", true, "NoConflicts", "no conflicts found", now),
        Some((reason, message)) => set(definition, "NamesAccepted", false, reason, message, now),
    }
    if !served {
        match conflict {
            None => {
                let message = "the initial names have been accepted";
                set(definition, "Established", true, "InitialNamesAccepted", message, now);
            }
            Some(_) => set(
                definition,
                "Established",
                false,
                "NotAccepted",
                "not all names are accepted",
                now,
            ),
        }
    }
    if approval::is_protected(definition["spec"]["group"].as_str().unwrap_or_default()) {
        let (state, message) = approval::state(definition);
        let fine = state == approval::Approval::Approved;
        set(
            definition,
            "KubernetesAPIApprovalPolicyConformant",
            fine,
            state.reason(),
            &message,
            now,
        );
    }
    record_storage_version(definition);
}

/// Sets the condition `Terminating`. The definition is removed after its custom objects.
pub fn terminate(definition: &mut Value, now: Millis) {
    let message = "CustomResource deletion is in progress";
    set(definition, "Terminating", true, "InstanceDeletionInProgress", message, now);
}

/// Returns the accepted names, and the reason and message of the last conflict.
fn accept_names(
    definition: &Value,
    taken: &AcceptedNames,
) -> (Value, Option<(&'static str, String)>) {
    let wanted = &definition["spec"]["names"];
    let had = &definition["status"]["acceptedNames"];
    let mut names = had.as_object().cloned().unwrap_or_default();
    let mut conflict = None;
    let mut claim = |field: &str, reason: &'static str, used: &BTreeSet<String>| {
        let name = wanted[field].as_str().unwrap_or_default();
        if *name != *had[field].as_str().unwrap_or_default() && used.contains(name) {
            conflict = Some((reason, format!("{name:?} is already in use")));
        } else if !name.is_empty() {
            names.insert(field.to_owned(), name.into());
        }
    };
    claim("plural", "PluralConflict", &taken.resources);
    claim("singular", "SingularConflict", &taken.resources);
    let short = &wanted["shortNames"];
    let list = |names: &Value| -> Vec<String> {
        names
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
            .map(str::to_owned)
            .collect()
    };
    let old = list(&had["shortNames"]);
    let used: Vec<String> = list(short)
        .into_iter()
        .filter(|name| taken.resources.contains(name) && !old.contains(name))
        .map(|name| format!("{name:?} is already in use"))
        .collect();
    let of_short = match &used[..] {
        [] => None,
        [one] => Some(one.clone()),
        several => Some(format!("[{}]", several.join(", "))),
    };
    if let Some(message) = &of_short {
        conflict = Some(("ShortNamesConflict", message.clone()));
    }
    let mut claim = |field: &str, reason: &'static str| {
        let name = wanted[field].as_str().unwrap_or_default();
        if *name != *had[field].as_str().unwrap_or_default() && taken.kinds.contains(name) {
            conflict = Some((reason, format!("{name:?} is already in use")));
        } else if !name.is_empty() {
            names.insert(field.to_owned(), name.into());
        }
    };
    claim("kind", "KindConflict");
    claim("listKind", "ListKindConflict");
    for (field, is_free) in [("shortNames", of_short.is_none()), ("categories", true)] {
        match wanted.get(field).filter(|list| is_free && !list.is_null()) {
            Some(list) => {
                names.insert(field.to_owned(), list.clone());
            }
            None if is_free => {
                names.remove(field);
            }
            None => {}
        }
    }
    for field in ["plural", "kind"] {
        names.entry(field).or_insert_with(|| "".into());
    }
    (names.into(), conflict)
}

fn set(definition: &mut Value, kind: &str, holds: bool, reason: &str, message: &str, now: Millis) {
    let status = if holds { "True" } else { "False" };
    conditions::put(definition, StatusCondition { kind, status, reason, message }, now, false);
}

/// Adds the storage version to `status.storedVersions`.
fn record_storage_version(definition: &mut Value) {
    let versions = definition["spec"]["versions"].as_array().into_iter().flatten();
    let Some(name) = versions
        .clone()
        .find(|version| version["storage"] == true)
        .map(|version| version["name"].clone())
    else {
        return;
    };
    let status = &mut definition["status"];
    match status["storedVersions"].as_array_mut() {
        Some(list) if list.contains(&name) => {}
        Some(list) => list.push(name),
        None => status["storedVersions"] = json!([name]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn boats(plural: &str, kind: &str, short: &[&str]) -> Value {
        let names = json!({
            "plural": plural, "singular": kind.to_lowercase(), "kind": kind,
            "listKind": format!("{kind}List"), "shortNames": short,
        });
        json!({
            "metadata": {"name": format!("{plural}.rutter.dev")},
            "spec": {
                "group": "rutter.dev", "names": names,
                "versions": [{"name": "v1", "storage": true, "served": true}],
            },
        })
    }

    fn condition_summary(definition: &Value, kind: &str) -> String {
        let found = conditions::find(definition, kind).cloned().unwrap_or_default();
        let text = |field: &str| found[field].as_str().unwrap_or_default().to_owned();
        format!("{} {} {}", text("status"), text("reason"), text("message"))
    }

    #[test]
    fn conflicting_names_are_accepted_once_they_are_free() {
        let mut first = boats("boats", "Boat", &["bt"]);
        let mut none = AcceptedNames::default();
        update_status(&mut first, &none, Millis(1_000));
        assert!(established(&first) && accepted(&first));
        assert_eq!(first["status"]["acceptedNames"], first["spec"]["names"]);
        for (mut other, reason) in [
            (boats("ships", "Boat", &[]), "False ListKindConflict \"BoatList\" is already in use"),
            (boats("ships", "Ship", &["bt"]), "False ShortNamesConflict \"bt\" is already in use"),
            (boats("boat", "Ship", &[]), "False PluralConflict \"boat\" is already in use"),
            (boats("ships", "BoatList", &[]), "False KindConflict \"BoatList\" is already in use"),
        ] {
            let mut taken = AcceptedNames::default();
            taken.add(&first["status"]["acceptedNames"]);
            update_status(&mut other, &taken, Millis(2_000));
            // Only the last of several conflicts is reported.
            let messages = condition_summary(&other, "NamesAccepted");
            assert!(messages == reason, "{messages} {reason}");
            assert_eq!(
                condition_summary(&other, "Established"),
                "False NotAccepted not all names are accepted"
            );
            update_status(&mut other, &none, Millis(3_000));
            assert!(established(&other) && accepted(&other), "{other}");
        }
        // A later name conflict does not stop an established kind from being served.
        let mut second = boats("ships", "Ship", &[]);
        update_status(&mut second, &none, Millis(1_000));
        second["spec"]["names"]["shortNames"] = json!(["bt"]);
        none.add(&first["status"]["acceptedNames"]);
        update_status(&mut second, &none, Millis(2_000));
        assert!(established(&second) && !accepted(&second));
        assert_eq!(second["status"]["acceptedNames"]["shortNames"], json!([]));
    }

    #[test]
    fn stored_versions_are_added_and_times_are_kept() {
        let mut one = boats("boats", "Boat", &[]);
        update_status(&mut one, &AcceptedNames::default(), Millis(1_000));
        one["spec"]["versions"] =
            json!([{"name": "v1", "served": true}, {"name": "v2", "storage": true}]);
        update_status(&mut one, &AcceptedNames::default(), Millis(2_000));
        assert_eq!(one["status"]["storedVersions"], json!(["v1", "v2"]));
        let conditions = one["status"]["conditions"].as_array().expect("conditions");
        assert!(
            conditions.iter().all(|known| known["lastTransitionTime"] == "1970-01-01T00:00:01Z")
        );
        terminate(&mut one, Millis(3_000));
        assert_eq!(
            condition_summary(&one, "Terminating"),
            "True InstanceDeletionInProgress CustomResource deletion is in progress"
        );
    }
}
