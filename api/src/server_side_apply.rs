//! Server-side apply (KEP-555): merges an applied configuration and tracks which manager owns each
//! field.
//!
//! An applier sends all fields that it wants. A field that it stops sending is removed, unless
//! another manager owns it. Changing another manager's field needs `force`. The rules are those of
//! `structured-merge-diff` v6.
pub mod difference;
pub mod field_path;
pub mod field_set;
mod last_applied;
pub mod list_order;
pub mod managed_fields;
mod merge;
pub mod revert;
pub mod schema_path;
mod unowned;
pub mod versions;

use crate::schema::zero_values;
use crate::status::Status;
use field_set::{Difference, FieldSet, PathElement};
pub use managed_fields::FieldManager;
use managed_fields::{ManagedFields, Manager};
use schema_path::SchemaPath;
use serde_json::{Value, json};
use unowned::{UNOWNED, strip};

/// Applies `config` to `live` and returns the result with updated managed fields. `config` must
/// keep its zeros and nulls; the caller normalizes the result and sets defaults.
///
/// # Errors
/// 409 listing each changed field that another manager owns, unless the apply is forced.
pub fn apply(
    schema: SchemaPath<'_>,
    live: Option<&Value>,
    config: &Value,
    writer: FieldManager<'_>,
) -> Result<Value, Status> {
    apply_translated(schema, live, config, writer, &Translation::default())
}

/// What managers own in other versions, as fields of the applier's version.
#[derive(Default)]
struct Translation {
    /// The applier's previous configuration; `None` for its entry in the managed fields.
    last: Option<FieldSet>,
    /// Fields of other managers.
    owned: FieldSet,
}

fn apply_translated(
    schema: SchemaPath<'_>,
    live: Option<&Value>,
    config: &Value,
    writer: FieldManager<'_>,
    translation: &Translation,
) -> Result<Value, Status> {
    let unset = json!({});
    let live = live.unwrap_or(&unset);
    let mut managers = ManagedFields::of(live);
    if managers.is_empty() && live.get("metadata").is_some() {
        // Fields that predate tracking belong to the manager `before-first-apply`.
        let mut all = FieldSet::default();
        merge::collect_fields(schema, live, &mut all);
        strip(&mut all);
        managers.put(&Manager::before_first_apply(writer.api_version, writer.time), all);
    }
    let mut wanted = FieldSet::default();
    merge::collect_fields(schema, config, &mut wanted);
    strip(&mut wanted);
    let own = Manager::applier(writer);
    // There is nothing to prune if the configuration still has all fields of the previous one.
    let last = translation.last.as_ref().or_else(|| managers.get(&own));
    let last = last.filter(|last| !wanted.is_superset(last)).cloned();
    managers.put(&own, wanted);
    let mut new = merge::merge(schema, live, config);
    if let Some(last) = last {
        new = prune(schema, &new, config, &last, managers.sets().chain([&translation.owned]));
    }
    let difference = without_unowned(merge::compare(schema, live, &new));
    let allowed = last_applied::allowed_conflicts(schema, live, writer.name);
    managers.resolve_conflicts(&own, &difference, &allowed, writer.force)?;
    last_applied::update_annotation(&mut new, config, writer.name);
    managers.write(live, &mut new);
    Ok(new)
}

/// Updates the managed fields of `new` after a write that is not an apply.
pub fn record_update(
    schema: SchemaPath<'_>,
    old: Option<&Value>,
    new: &mut Value,
    writer: FieldManager<'_>,
) {
    let unset = match (old, schema) {
        (None, SchemaPath::Message(message)) => zero_values::empty_object(message),
        _ => json!({}),
    };
    let old = old.unwrap_or(&unset);
    // Omitted managed fields are kept; one empty entry clears them. A subresource cannot set them.
    let sent =
        if writer.subresource.is_empty() { ManagedFields::from_request(new, old) } else { None };
    let mut managers = sent.unwrap_or_else(|| ManagedFields::of(old));
    if managers.is_empty() && old.get("metadata").is_some() {
        // The object is not tracked. Tracking starts with the next apply.
        return managers.write(old, new);
    }
    let difference = without_unowned(merge::compare(schema, old, new));
    managers.update(&Manager::updater(writer), difference);
    managers.write(old, new);
}

/// Validates the list keys of an apply configuration.
///
/// # Errors
/// The message of `structured-merge-diff` for an item with a missing or duplicate key.
pub fn check(schema: SchemaPath<'_>, config: &Value) -> Result<(), String> {
    merge::check(schema, config, "")
}

/// Merges `config` into `live` without field managers, as a mutating admission policy does.
///
/// # Errors
/// The paths of the atomic lists and objects in `config`, which would replace those of `live`.
pub fn merge_granular(
    schema: SchemaPath<'_>,
    live: &Value,
    config: &Value,
) -> Result<Value, Vec<String>> {
    let paths = merge::atomic_paths(schema, config, "");
    if paths.is_empty() { Ok(merge::merge(schema, live, config)) } else { Err(paths) }
}

/// Removes the fields of the previous configuration that no manager owns now.
fn prune<'a>(
    schema: SchemaPath<'_>,
    merged: &Value,
    config: &Value,
    last: &FieldSet,
    owned: impl Iterator<Item = &'a FieldSet>,
) -> Value {
    // Keep unowned fields: removing the last applied label must not remove `metadata`.
    let mut managed = FieldSet::default();
    for path in UNOWNED {
        path.iter()
            .fold(&mut managed, |set, name| set.at(PathElement::Field((*name).to_owned())))
            .member = true;
    }
    for set in owned {
        managed = managed.union(set);
    }
    let mut present = FieldSet::default();
    merge::collect_fields(schema, merged, &mut present);
    let removed = merge::with_named_fields(schema, &present)
        .intersection(&merge::with_named_fields(schema, last))
        .difference(&merge::with_named_fields(schema, &managed));
    merge::remove(schema, merged, Some(config), &removed).unwrap_or_else(|| json!({}))
}

fn without_unowned(mut difference: Difference) -> Difference {
    [&mut difference.added, &mut difference.modified, &mut difference.removed]
        .into_iter()
        .for_each(strip);
    difference
}

#[cfg(test)]
mod tests;
