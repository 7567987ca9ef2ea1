//! Gives fields their earlier values and their earlier managers.
use crate::server_side_apply::field_path::{FieldPath, FieldStep, text_of};
use crate::server_side_apply::managed_fields::ManagedFields;
use crate::server_side_apply::merge;
use crate::server_side_apply::schema_path::SchemaPath;
use serde_json::Value;

/// Gives the field at `path` the value that it has in `earlier`. A list item returns to its earlier
/// place, because the order of variables and init containers has a meaning. Returns `false` if
/// `object` lacks the item in which the field lies.
#[must_use]
pub fn revert_field(path: &FieldPath, earlier: &Value, object: &mut Value) -> bool {
    let is_missing = path.get(object).is_none();
    if !path.set(object, path.get(earlier).cloned()) {
        return false;
    }
    if is_missing && let Some((list_path, list)) = reordered_list(path, earlier, object) {
        return list_path.set(object, Some(list));
    }
    true
}

/// Writes the managed fields of `new`: those of `present`, but each field in which the two differ
/// belongs to its managers in `earlier`. So the next apply of such a manager has no conflict.
pub fn revert_managers(schema: SchemaPath<'_>, earlier: &Value, present: &Value, new: &mut Value) {
    let difference = super::without_unowned(merge::compare(schema, present, new));
    let mut managers = ManagedFields::of(present);
    managers.revert(&ManagedFields::of(earlier), &difference);
    managers.write(present, new);
}

/// If `path` names the last item of a list, returns the list with this item after its predecessor
/// in `earlier`.
fn reordered_list(path: &FieldPath, earlier: &Value, object: &Value) -> Option<(FieldPath, Value)> {
    let (step, parents) = path.0.split_last()?;
    let list_path = FieldPath(parents.to_vec());
    let earlier = list_path.get(earlier)?;
    let mut list = list_path.get(object)?.clone();
    let earlier_index = step.position(earlier)?;

    let predecessor = earlier_index.checked_sub(1).and_then(|index| {
        let item = &earlier[index];
        let key = |(name, _): &(String, String)| (name.clone(), text_of(&item[name]).into_owned());
        match step {
            FieldStep::Keys(keys) => {
                FieldStep::Keys(keys.iter().map(key).collect()).position(&list)
            }
            _ => FieldStep::Value(text_of(item).into()).position(&list),
        }
    });
    let items = list.as_array_mut()?;
    let item = items.pop()?;
    items.insert(predecessor.map_or(earlier_index, |index| index + 1).min(items.len()), item);
    Some((list_path, list))
}
