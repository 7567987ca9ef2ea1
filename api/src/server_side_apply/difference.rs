//! The fields in which two versions of an object differ, with their values. Fields and list items
//! are told apart as server-side apply does it.
pub use crate::server_side_apply::field_path::FieldPath;
use crate::server_side_apply::field_path::{FieldStep, text_of};
use crate::server_side_apply::schema_path::{ListType, SchemaPath};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// A value at this depth is one field. With `NAME_BYTES_MAX` it bounds the size of a path.
const DEPTH_MAX: usize = 16;
/// An object or list with a longer field name or key is one field.
const NAME_BYTES_MAX: usize = 512;

/// One field that was added, changed or removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldChange {
    pub path: FieldPath,
    pub old: Option<Value>,
    pub new: Option<Value>,
}

/// Returns the changes that make `new` from `old`. No path lies in another.
///
/// An added or removed struct or list item is one change, but each entry of a built-in map is a
/// change of its own. A list is one field if it is atomic, if its keys are not unique, or if its
/// items changed their order.
#[must_use]
pub fn difference(schema: SchemaPath<'_>, old: &Value, new: &Value) -> Vec<FieldChange> {
    let mut changes = Vec::new();
    compare(schema, &mut FieldPath::default(), [Some(old), Some(new)], &mut changes);
    changes
}

/// Returns the fields or items of the value at `path`, each with its path and schema. `None` if the
/// value is one field.
#[must_use]
pub fn children<'s, 'v>(
    schema: SchemaPath<'s>,
    path: &FieldPath,
    value: &'v Value,
) -> Option<Vec<(FieldPath, SchemaPath<'s>, &'v Value)>> {
    let child = |(step, value)| {
        let inner = schema_of(schema, &step);
        (FieldPath(path.0.iter().cloned().chain([step]).collect()), inner, value)
    };
    Some(parts(schema, path, value)?.into_iter().map(child).collect())
}

fn compare(
    schema: SchemaPath<'_>,
    path: &mut FieldPath,
    [old, new]: [Option<&Value>; 2],
    changes: &mut Vec<FieldChange>,
) {
    if old == new {
        return;
    }
    let Some(pairs) = pairs(schema, path, old, new) else {
        changes.push(FieldChange { path: path.clone(), old: old.cloned(), new: new.cloned() });
        return;
    };
    for (step, values) in pairs {
        let inner = schema_of(schema, &step);
        path.0.push(step);
        compare(inner, path, values, changes);
        path.0.pop();
    }
}

/// Returns the old and the new value of each part, or `None` if the values are compared whole.
fn pairs<'v>(
    schema: SchemaPath<'_>,
    path: &FieldPath,
    old: Option<&'v Value>,
    new: Option<&'v Value>,
) -> Option<Vec<(FieldStep, [Option<&'v Value>; 2])>> {
    let parts_of = |value: Option<&'v Value>| match value {
        Some(value) => parts(schema, path, value),
        // In a built-in kind, a missing map or list equals an empty one.
        None => matches!(schema, SchemaPath::Map(_) | SchemaPath::List(_)).then(Vec::new),
    };
    if old.zip(new).is_some_and(|(old, new)| old.is_array() != new.is_array()) {
        return None;
    }
    let old_parts = parts_of(old)?;
    let new_parts = parts_of(new)?;
    let before: BTreeMap<_, _> = old_parts.iter().cloned().collect();
    let after: BTreeMap<_, _> = new_parts.iter().cloned().collect();

    let old_order = old_parts.iter().map(|(step, _)| step).filter(|step| after.contains_key(step));
    let new_order = new_parts.iter().map(|(step, _)| step).filter(|step| before.contains_key(step));
    if !old_order.eq(new_order) {
        return None;
    }
    let added = new_parts.into_iter().filter(|(step, _)| !before.contains_key(step));
    let pair = |(step, _): (FieldStep, _)| {
        let values = [before.get(&step).copied(), after.get(&step).copied()];
        (step, values)
    };
    Some(old_parts.into_iter().chain(added).map(pair).collect())
}

fn parts<'v>(
    schema: SchemaPath<'_>,
    path: &FieldPath,
    value: &'v Value,
) -> Option<Vec<(FieldStep, &'v Value)>> {
    if path.0.len() >= DEPTH_MAX || matches!(schema, SchemaPath::Atomic) {
        return None;
    }
    let short = |text: &str| (text.len() <= NAME_BYTES_MAX).then(|| text.to_owned());
    if let Value::Object(fields) = value {
        let field =
            |(name, value): (&String, _)| Some((FieldStep::Field(short(name)?.into()), value));
        return fields.iter().map(field).collect();
    }

    let list_type = schema.items();
    let step = |item: &Value| match &list_type {
        ListType::Atomic => None,
        ListType::Values => Some(FieldStep::Value(short(&text_of(item))?.into())),
        ListType::Keys(names) => {
            let key = |name: &&str| Some((short(name)?, short(&text_of(item.get(name)?))?));
            let keys: BTreeSet<_> = names.iter().map(key).collect::<Option<_>>()?;
            (!keys.is_empty()).then(|| FieldStep::Keys(keys.into_iter().collect()))
        }
    };
    let items = value.as_array().filter(|_| list_type != ListType::Atomic)?;
    let items: Vec<_> =
        items.iter().map(|item| Some((step(item)?, item))).collect::<Option<_>>()?;
    let distinct = items.iter().map(|(step, _)| step).collect::<BTreeSet<_>>().len();
    (distinct == items.len()).then_some(items)
}

fn schema_of<'s>(parent: SchemaPath<'s>, step: &FieldStep) -> SchemaPath<'s> {
    match step {
        FieldStep::Field(name) => parent.field(name).0,
        FieldStep::Keys(_) => parent.item(),
        FieldStep::Value(_) => SchemaPath::Atomic,
    }
}

#[cfg(test)]
mod tests;
