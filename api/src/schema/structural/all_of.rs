//! Validates `allOf`, `anyOf`, `oneOf` and `not`, with the messages of Kubernetes' OpenAPI
//! validator.
use super::node::{Constraints, SchemaNode};
use crate::validation::errors::FieldErrors;

/// The field path that Kubernetes reports for these errors.
pub(super) const NO_FIELD: &str = "<nil>";

/// `check` validates the value against a subschema.
pub(super) fn check_subschemas(
    limits: &Constraints,
    check: &mut dyn FnMut(&SchemaNode) -> FieldErrors,
    path: &str,
    errors: &mut FieldErrors,
) {
    let whole = |errors: &mut FieldErrors, detail: &str, best: Option<FieldErrors>| {
        errors.invalid_text(NO_FIELD, "", &format!("{path:?} {detail}"));
        errors.causes.extend(best.into_iter().flat_map(|best| best.causes));
    };
    if !limits.any_of.is_empty() {
        let results: Vec<FieldErrors> = limits.any_of.iter().map(&mut *check).collect();
        if results.iter().all(|inner| !inner.causes.is_empty()) {
            whole(errors, "must validate at least one schema (anyOf)", best(results));
        }
    }
    if !limits.one_of.is_empty() {
        let results: Vec<FieldErrors> = limits.one_of.iter().map(&mut *check).collect();
        match results.iter().filter(|inner| inner.causes.is_empty()).count() {
            1 => {}
            0 => whole(
                errors,
                "must validate one and only one schema (oneOf). Found none valid",
                best(results),
            ),
            several => {
                let detail = format!(
                    "must validate one and only one schema (oneOf). Found {several} valid \
                     alternatives"
                );
                whole(errors, &detail, None);
            }
        }
    }
    if !limits.all_of.is_empty() {
        let results: Vec<FieldErrors> = limits.all_of.iter().map(&mut *check).collect();
        let valid = results.iter().filter(|inner| inner.causes.is_empty()).count();
        if valid < results.len() {
            let none = if valid == 0 { ". None validated" } else { "" };
            errors.causes.extend(results.into_iter().flat_map(|inner| inner.causes));
            errors.invalid_text(
                NO_FIELD,
                "",
                &format!("{path:?} must validate all the schemas (allOf){none}"),
            );
        }
    }
    if limits.not.as_deref().is_some_and(|node| check(node).causes.is_empty()) {
        errors.invalid_text(NO_FIELD, "", &format!("{path:?} must not validate the schema (not)"));
    }
}

/// Returns the alternative with the fewest errors.
fn best(results: Vec<FieldErrors>) -> Option<FieldErrors> {
    results.into_iter().min_by_key(|inner| inner.causes.len())
}
