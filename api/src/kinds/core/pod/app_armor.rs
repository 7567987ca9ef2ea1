//! Validates the annotations that name AppArmor profiles. Nodes still apply them.
use super::containers::LISTS;
use crate::unstructured::{items, text};
use crate::validation::checks::entries;
use crate::validation::errors::FieldErrors;
use serde_json::Value;
use std::cell::LazyCell;
use std::collections::BTreeSet;

const PREFIX: &str = "container.apparmor.security.beta.kubernetes.io/";

/// Validates a pod or a template. `path` is the parent of its annotations in an error.
pub(super) fn validate(pod: &Value, path: &str, errors: &mut FieldErrors) {
    let containers = LISTS.iter().flat_map(|list| items(&pod["spec"], list));
    let names = LazyCell::new(|| containers.map(|one| text(one, "name")).collect::<BTreeSet<_>>());
    for (key, profile) in annotations(pod) {
        let field = format!("{path}.annotations[{key}]");
        let name = &key[PREFIX.len()..];
        if !names.contains(name) {
            errors.invalid_text(&field, name, "container not found");
        }
        let profile = profile.as_str().unwrap_or_default();
        if !matches!(profile, "" | "runtime/default" | "unconfined")
            && !profile.starts_with("localhost/")
        {
            let detail = format!("invalid AppArmor profile name: {profile:?}");
            errors.invalid_text(field, profile, &detail);
        }
    }
}

/// The annotations are immutable, because a container would get the new profile when it restarts.
pub(super) fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    let field = |key| format!("metadata.annotations[{key}]");
    for (key, profile) in annotations(old) {
        if new["metadata"]["annotations"][key] != *profile {
            errors.forbidden(field(key), "may not remove or update AppArmor annotations");
        }
    }
    for (key, _) in annotations(new) {
        if old["metadata"]["annotations"][key].is_null() {
            errors.forbidden(field(key), "may not add AppArmor annotations");
        }
    }
}

fn annotations(pod: &Value) -> impl Iterator<Item = (&str, &Value)> {
    entries(&pod["metadata"], "annotations").filter(|(key, _)| key.starts_with(PREFIX))
}
