//! Schema-aware operations on objects: list their fields, merge, compare, and remove fields.
use crate::format::go;
use crate::server_side_apply::field_set::{Difference, FieldSet, PathElement};
use crate::server_side_apply::list_order::{self, Origin};
use crate::server_side_apply::schema_path::{ListType, NO_KEY, SchemaPath};
use crate::unstructured::elements;
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

/// A value, classified by its schema.
enum TypedValue<'v> {
    /// A scalar or atomic value.
    Leaf,
    Members(&'v Map<String, Value>),
    /// List items with their path elements. Of duplicates, only the first is included.
    Items(Vec<(PathElement, &'v Value)>),
}

fn form<'v>(schema: SchemaPath<'_>, value: &'v Value) -> TypedValue<'v> {
    match value {
        Value::Object(fields) if !matches!(schema, SchemaPath::Atomic) => {
            TypedValue::Members(fields)
        }
        Value::Array(items) => match identified_items(schema, items) {
            Some(items) => TypedValue::Items(deduplicate(items)),
            None => TypedValue::Leaf,
        },
        _ => TypedValue::Leaf,
    }
}

/// Returns all items of a list with their path elements, or `None` if it is atomic.
fn identified_items<'v>(
    schema: SchemaPath<'_>,
    items: &'v [Value],
) -> Option<Vec<(PathElement, &'v Value)>> {
    let with_value = |item: &'v Value| (PathElement::Value(item.to_string()), item);
    match schema.items() {
        ListType::Atomic => None,
        ListType::Values => Some(items.iter().map(with_value).collect()),
        ListType::Keys(keys) => {
            let with_key = |item: &'v Value| (PathElement::Key(schema.key(&keys, item)), item);
            Some(items.iter().map(with_key).collect())
        }
    }
}

fn deduplicate(items: Vec<(PathElement, &Value)>) -> Vec<(PathElement, &Value)> {
    let mut seen = BTreeSet::new();
    let first: Vec<bool> = items.iter().map(|(step, _)| seen.insert(step)).collect();
    items.into_iter().zip(first).filter_map(|(item, first)| first.then_some(item)).collect()
}

/// Checks that the items of every keyed list have unique keys. `path` is the path of `value`.
///
/// # Errors
/// The first item with a missing or duplicate key.
pub(super) fn check(schema: SchemaPath<'_>, value: &Value, path: &str) -> Result<(), String> {
    match value {
        Value::Object(fields) if !matches!(schema, SchemaPath::Atomic) => {
            fields.iter().try_for_each(|(name, value)| {
                check(schema.field(name).0, value, &format!("{path}.{name}"))
            })
        }
        Value::Array(items) => {
            let list_type = schema.items();
            let mut seen = BTreeSet::new();
            for (at, item) in items.iter().enumerate() {
                let step = match &list_type {
                    ListType::Atomic => return Ok(()),
                    ListType::Values => PathElement::Value(item.to_string()),
                    ListType::Keys(keys) => match schema.key(keys, item) {
                        key if key == NO_KEY => {
                            let detail = "associative list with keys has an element that omits all \
                                key fields";
                            let more = "(and doesn't have default values for any key fields)";
                            let keys = keys
                                .iter()
                                .map(|key| go::quoted(key))
                                .collect::<Vec<_>>()
                                .join(" ");
                            return Err(format!("{path}: element {at}: {detail} [{keys}] {more}"));
                        }
                        key => PathElement::Key(key),
                    },
                };
                let inner = format!("{path}{step}");
                if matches!(step, PathElement::Key(_)) {
                    check(schema.item(), item, &inner)?;
                }
                if let Some(twice) = seen.replace(step) {
                    return Err(format!("{path}: duplicate entries for key {twice}"));
                }
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

/// The paths of the declared fields in `value` that hold an atomic list or object. `path` is the
/// path of `value`.
pub(super) fn atomic_paths(schema: SchemaPath<'_>, value: &Value, path: &str) -> Vec<String> {
    let in_field = |(name, value): (&String, &Value)| match schema.field(name) {
        (inner, true) => atomic_paths(inner, value, &format!("{path}.{name}")),
        (_, false) => Vec::new(),
    };
    let in_item = |(at, item)| atomic_paths(schema.item(), item, &format!("{path}[{at}]"));
    match value {
        Value::Object(_) | Value::Array(_) if matches!(schema, SchemaPath::Atomic) => {
            vec![path.to_owned()]
        }
        Value::Object(fields) => fields.iter().flat_map(in_field).collect(),
        Value::Array(items) => items.iter().enumerate().flat_map(in_item).collect(),
        _ => Vec::new(),
    }
}

/// Adds every field path of `value` to `set`.
pub(super) fn collect_fields(schema: SchemaPath<'_>, value: &Value, set: &mut FieldSet) {
    match form(schema, value) {
        TypedValue::Leaf => set.member = true,
        TypedValue::Members(fields) => {
            for (name, value) in fields {
                let (inner, named) = schema.field(name);
                let member = !named || value.as_object().is_some_and(Map::is_empty);
                let mut below = FieldSet { member, ..FieldSet::default() };
                collect_fields(inner, value, &mut below);
                // An empty list that is not atomic has no paths.
                if !below.is_empty() {
                    set.below.insert(PathElement::Field(name.clone()), below);
                }
            }
        }
        TypedValue::Items(items) => {
            for (step, item) in items {
                let by_key = matches!(step, PathElement::Key(_));
                let below = set.at(step);
                below.member = true;
                if by_key {
                    collect_fields(schema.item(), item, below);
                }
            }
        }
    }
}

/// Returns `live` with `config` merged into it.
pub(super) fn merge(schema: SchemaPath<'_>, live: &Value, config: &Value) -> Value {
    if live.is_array() && config.is_array() && schema.items() != ListType::Atomic {
        return merge_lists(schema, live, config);
    }
    match (form(schema, live), form(schema, config)) {
        (TypedValue::Members(live), TypedValue::Members(config)) => {
            let both = live.iter().map(|(name, live)| {
                let config =
                    config.get(name).map(|config| merge(schema.field(name).0, live, config));
                (name.clone(), config.unwrap_or_else(|| live.clone()))
            });
            let mut merged: Map<_, _> = both.collect();
            let fresh = config.iter().filter(|(name, _)| !live.contains_key(*name));
            merged.extend(fresh.map(|(name, value)| (name.clone(), value.clone())));
            Value::Object(merged)
        }
        // Null has no fields or items to merge, so those of other managers stay.
        (TypedValue::Members(fields), _) if config.is_null() && !fields.is_empty() => live.clone(),
        (TypedValue::Items(items), _) if config.is_null() && !items.is_empty() => live.clone(),
        _ => config.clone(),
    }
}

/// Merges two lists with keys. Only a lenient apply can repeat a key in `config`, and its items
/// then all stay, in their order. The repetitions in `live` stay unless `config` has their key.
fn merge_lists(schema: SchemaPath<'_>, live: &Value, config: &Value) -> Value {
    let (config_steps, config): (Vec<_>, Vec<_>) = numbered_items(schema, config).unzip();
    let applied: BTreeSet<&PathElement> = config_steps.iter().map(|(step, _)| step).collect();
    let (live_steps, live): (Vec<_>, Vec<_>) = numbered_items(schema, live)
        .filter(|((step, repetition), _)| *repetition == 0 || !applied.contains(step))
        .unzip();

    let order = list_order::merge_order(&live_steps, &config_steps);
    let items = order.into_iter().map(|from| match from {
        Origin::Left(at) => live[at].clone(),
        Origin::Right(at) => config[at].clone(),
        Origin::Both(left, right) => merge(schema.item(), live[left], config[right]),
    });
    Value::Array(items.collect())
}

/// Returns the items of a list that is not atomic. Each has its path element, and the number of
/// earlier items with the same. A set has each value once.
fn numbered_items<'v>(
    schema: SchemaPath<'_>,
    list: &'v Value,
) -> std::vec::IntoIter<((PathElement, usize), &'v Value)> {
    let items = identified_items(schema, elements(list)).unwrap_or_default();
    let mut counts = BTreeMap::new();
    let mut repetitions = Vec::with_capacity(items.len());
    for (step, _) in &items {
        repetitions.push(*counts.entry(step).and_modify(|count| *count += 1).or_insert(0));
    }

    let numbered = items.into_iter().zip(repetitions);
    let kept =
        numbered.filter(|((step, _), count)| *count == 0 || matches!(step, PathElement::Key(_)));
    Vec::from_iter(kept.map(|((step, item), count)| ((step, count), item))).into_iter()
}

/// Returns the fields in which `new` differs from `old`.
pub(super) fn compare(schema: SchemaPath<'_>, old: &Value, new: &Value) -> Difference {
    compare_optional(schema, Some(old), Some(new))
}

fn compare_optional<'v>(
    schema: SchemaPath<'_>,
    old: Option<&'v Value>,
    new: Option<&'v Value>,
) -> Difference {
    let mut difference = Difference::default();
    if old == new {
        return difference;
    }
    let empty = |value: Option<&Value>| match value {
        None => true,
        Some(Value::Object(fields)) => fields.is_empty(),
        Some(Value::Array(items)) => items.is_empty(),
        Some(_) => false,
    };
    match (old.map(|old| form(schema, old)), new.map(|new| form(schema, new))) {
        _ if empty(old) && empty(new) => {}
        (None | Some(TypedValue::Members(_)), None | Some(TypedValue::Members(_))) => {
            let old = old.and_then(Value::as_object);
            let new = new.and_then(Value::as_object);
            let added = new
                .into_iter()
                .flat_map(Map::keys)
                .filter(|name| old.is_none_or(|old| !old.contains_key(*name)));
            for name in old.into_iter().flat_map(Map::keys).chain(added) {
                let at = |fields: Option<&'v Map<String, Value>>| {
                    fields.and_then(|fields| fields.get(name))
                };
                let below = compare_optional(schema.field(name).0, at(old), at(new));
                difference.put(|| PathElement::Field(name.clone()), below);
            }
        }
        (old @ (None | Some(TypedValue::Items(_))), new @ (None | Some(TypedValue::Items(_)))) => {
            let old = items(old);
            let new = items(new);
            let steps = old.keys().chain(new.keys().filter(|step| !old.contains_key(*step)));
            for step in steps {
                let inner = if matches!(step, PathElement::Key(_)) {
                    schema.item()
                } else {
                    SchemaPath::Atomic
                };
                let below = compare_optional(inner, old.get(step).copied(), new.get(step).copied());
                difference.put(|| step.clone(), below);
            }
        }
        (Some(_), Some(_)) => difference.modified.member = true,
        (None, _) | (_, None) => {}
    }
    difference.added.member |= old.is_none();
    difference.removed.member |= new.is_none();
    difference
}

fn items(form: Option<TypedValue<'_>>) -> BTreeMap<PathElement, &Value> {
    match form {
        Some(TypedValue::Items(items)) => items.into_iter().collect(),
        _ => BTreeMap::new(),
    }
}

/// Returns `set` plus every declared field on the way to its paths (upstream:
/// `EnsureNamedFieldsAreMembers`).
pub(super) fn with_named_fields(schema: SchemaPath<'_>, set: &FieldSet) -> FieldSet {
    let below = set.below.iter().map(|(step, below)| {
        let (inner, by_name) = match step {
            PathElement::Field(name) => schema.field(name),
            PathElement::Key(_) | PathElement::Value(_) => (schema.item(), false),
        };
        let mut below = with_named_fields(inner, below);
        below.member |= by_name;
        (step.clone(), below)
    });
    FieldSet { member: set.member, below: below.collect() }
}

/// Returns `value` without a set of fields. An object or list that becomes empty stays, because it
/// can have a meaning, as `emptyDir: {}` has. Only if `config`, the applied value at the same path,
/// is null, the result is `None`.
pub(super) fn remove(
    schema: SchemaPath<'_>,
    value: &Value,
    config: Option<&Value>,
    removed: &FieldSet,
) -> Option<Value> {
    let mut all_removed = true;
    let mut left = |inner: SchemaPath<'_>, step: &PathElement, value: &Value, config| {
        let below = removed.below.get(step);
        if below.is_some_and(|below| below.member) {
            return None;
        }
        all_removed = false;
        below.map_or_else(|| Some(value.clone()), |below| remove(inner, value, config, below))
    };
    let kept = match form(schema, value) {
        TypedValue::Members(fields) if !fields.is_empty() => {
            let kept = fields.iter().filter_map(|(name, value)| {
                let step = PathElement::Field(name.clone());
                let applied = config.and_then(|config| config.get(name));
                Some((name.clone(), left(schema.field(name).0, &step, value, applied)?))
            });
            Value::Object(kept.collect())
        }
        TypedValue::Items(present) if !present.is_empty() => {
            let applied = items(config.map(|config| form(schema, config)));
            let kept = numbered_items(schema, value).filter_map(|((step, repetition), item)| {
                // Only the fields of a key's first item have owners.
                let is_removed = removed.below.get(&step).is_some_and(|below| below.member);
                if repetition > 0 && !is_removed {
                    return Some(item.clone());
                }
                left(schema.item(), &step, item, applied.get(&step).copied())
            });
            Value::Array(kept.collect())
        }
        _ => return Some(value.clone()),
    };
    (!all_removed || !config.is_some_and(Value::is_null)).then_some(kept)
}
