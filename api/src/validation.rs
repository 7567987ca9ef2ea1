//! Validates an object of any kind: first its metadata, then the rules of its strategy. Errors use
//! Kubernetes' messages. Objects arrive decoded, pruned and defaulted. Where Kubernetes' rule is
//! not known, the object is accepted.
pub mod annotations;
pub(crate) mod checks;
pub mod errors;
pub mod feature_gates;
pub mod invalid;
pub(crate) mod ip;
pub(crate) mod labels;
pub(crate) mod metadata;
pub mod names;
pub(crate) mod resources;
pub mod stored;

use crate::kind::Kind;
use crate::kinds;
use crate::kinds::strategy::Validate;
use crate::status::{Cause, Status};
use crate::unstructured::text;
use cel::Effort;
use errors::{FieldErrors, RuleSet};
use serde_json::Value;
use std::collections::BTreeSet;

/// A new object, or with `old` an update.
#[derive(Clone, Copy, Debug)]
pub struct Change<'c> {
    pub old: Option<&'c Value>,
    pub new: &'c Value,
    /// Empty for a write of the object itself.
    pub subresource: &'c str,
    pub rules: RuleSet,
}

/// Validates a new object.
///
/// # Errors
/// 422 with all field errors.
pub fn create(kind: &Kind, object: &Value) -> Result<(), Status> {
    let change = Change { old: None, new: object, subresource: "", rules: RuleSet::Rutter };
    check(kind, change, &Effort::unlimited()).map(|_| ())
}

/// Validates the change from `old` to `new`. `subresource` is empty for an update of the object
/// itself.
///
/// # Errors
/// 422 with all field errors.
pub fn update(kind: &Kind, old: &Value, new: &Value, subresource: &str) -> Result<(), Status> {
    let change = Change { old: Some(old), new, subresource, rules: RuleSet::Rutter };
    check(kind, change, &Effort::unlimited()).map(|_| ())
}

/// Validates a change, and returns warnings. The result is void if it exhausts `effort`.
///
/// # Errors
/// 422 with all field errors.
pub fn check(kind: &Kind, change: Change<'_>, effort: &Effort) -> Result<Vec<String>, Status> {
    if !kind.stored() {
        return Ok(Vec::new());
    }
    // Patterns can take seconds, so they must not run on a thread that serves other requests.
    if kinds::custom::may_use_patterns(kind) && !effort.allows(cel::limits::EXPRESSION_COST_MAX) {
        return Ok(Vec::new());
    }
    let Change { old, new, subresource, rules } = change;
    let strategy = kinds::strategy(kind);
    let mut errors = FieldErrors { rules, ..FieldErrors::default() };
    if let Some(old) = old {
        metadata::validate_update(strategy, old, new, &mut errors);
        if matches!(subresource, "" | "scale") {
            if content_differs(old, new) {
                errors.causes.extend(new_causes(strategy.validate, kind, old, change));
            }
            (strategy.validate_update)(kind, old, new, &mut errors);
        } else {
            (strategy.subresource(subresource).validate_update)(kind, old, new, &mut errors);
        }
    } else {
        metadata::validate_create(kind, strategy, new, &mut errors);
        (strategy.validate)(kind, new, &mut errors);
        (strategy.validate_create)(kind, new, &mut errors);
    }

    // No subresource can write a value that a gate refuses.
    if subresource.is_empty() {
        feature_gates::validate(kind, old, new, &mut errors);
    }

    let mut warnings = (strategy.validate_expressions)(kind, old, new, effort, &mut errors);
    if !errors.has_own_rules() {
        warnings.extend(errors.excuse_costs());
    }
    errors.into_result(kind, text(&new["metadata"], "name")).map(|()| warnings)
}

/// The errors of the new object that `old` does not have. An object that an earlier version
/// accepted can thus still be updated.
fn new_causes(validate: Validate, kind: &Kind, old: &Value, change: Change<'_>) -> Vec<Cause> {
    let causes = |object| {
        let mut errors = FieldErrors { rules: change.rules, ..FieldErrors::default() };
        validate(kind, object, &mut errors);
        errors.causes
    };
    let mut found = causes(change.new);
    if !kind.custom() {
        remove_known_causes(&mut found, || causes(old));
    }
    found
}

/// Removes from `found` the errors that `known` returns. It calls `known` only if there are errors.
fn remove_known_causes(found: &mut Vec<Cause>, known: impl FnOnce() -> Vec<Cause>) {
    // A full list may lack a new error, so it stays as it is.
    if found.is_empty() || found.len() >= model::limits::FIELD_ERRORS_MAX {
        return;
    }
    let known = known();
    let known: BTreeSet<_> = known.iter().map(|cause| (&cause.field, &cause.message)).collect();
    found.retain(|cause| !known.contains(&(&cause.field, &cause.message)));
}

/// Whether the objects differ in more than metadata and status.
fn content_differs(old: &Value, new: &Value) -> bool {
    let (Some(old), Some(new)) = (old.as_object(), new.as_object()) else { return true };
    let is_content =
        |name: &&String| !matches!(name.as_str(), "metadata" | "status" | "apiVersion" | "kind");
    old.keys().chain(new.keys()).filter(is_content).any(|name| old.get(name) != new.get(name))
}

#[cfg(test)]
mod tests;
