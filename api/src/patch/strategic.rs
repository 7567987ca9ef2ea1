//! Strategic merge patch, which merges lists by a key from the schema. It applies only to built-in
//! kinds.
//!
//! Directives: `$patch: replace | delete | merge`, `$retainKeys`, `$setElementOrder/LIST`,
//! `$deleteFromPrimitiveList/LIST`. The rules are those of apimachinery's `strategicpatch`, which
//! `kubectl apply` uses to compute patches.
use crate::format::go;
use crate::schema::structure::{Message, MessageField, Patch, Shape};
use crate::status::{Reason, Status};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

const PATCH: &str = "$patch";
const RETAIN_KEYS: &str = "$retainKeys";
const SET_ORDER: &str = "$setElementOrder/";
const DELETE_FROM: &str = "$deleteFromPrimitiveList/";

type JsonObject = Map<String, Value>;

/// The schema of the value being patched.
#[derive(Clone, Copy)]
enum PatchSchema {
    Message(&'static Message),
    /// A map, with the message of its values if they are objects.
    Map(Option<&'static Message>),
    /// No structure is known: objects merge, lists are replaced.
    Untyped,
}

/// Applies a strategic merge patch.
///
/// # Errors
/// 400 for a malformed directive, 422 for an unknown one or a list item without its merge key.
pub fn apply(message: &'static Message, old: &Value, patch: &Value) -> Result<Value, Status> {
    let (Value::Object(old), Value::Object(patch)) = (old, patch) else {
        return Err(Status::bad_request(
            "error decoding patch: a strategic merge patch is a JSON object",
        ));
    };
    merge_map(old.clone(), patch.clone(), PatchSchema::Message(message)).map(Value::Object)
}

impl PatchSchema {
    /// Returns the schema and patch strategy of the field `name`.
    fn at(self, name: &str) -> (Self, Patch) {
        match self {
            Self::Message(message) => match message.field(name) {
                Some(field) => (Self::of(field), field.patch),
                None => (Self::Untyped, Patch::default()),
            },
            Self::Map(Some(message)) => (Self::Message(message), Patch::default()),
            Self::Map(None) | Self::Untyped => (Self::Untyped, Patch::default()),
        }
    }

    fn of(field: &'static MessageField) -> Self {
        match (field.shape, field.message()) {
            (Shape::Map, message) => Self::Map(message),
            (_, Some(message)) => Self::Message(message),
            (_, None) => Self::Untyped,
        }
    }
}

fn merge_map(
    mut old: JsonObject,
    mut patch: JsonObject,
    schema: PatchSchema,
) -> Result<JsonObject, Status> {
    let whole = patch.contains_key(PATCH).then(|| Value::Object(patch.clone()));
    match patch.remove(PATCH) {
        None => {}
        Some(Value::String(directive)) => match directive.as_str() {
            "replace" => return Ok(drop_from_map(patch)),
            "delete" => return Ok(JsonObject::new()),
            "merge" => {}
            other => return Err(unknown(other, whole.as_ref())),
        },
        Some(other) => return Err(unknown(&other.to_string(), whole.as_ref())),
    }
    retain_keys(&mut old, &mut patch)?;
    set_element_order(&mut old, &mut patch, schema)?;
    for (name, value) in patch {
        let (name, deletes) = match name.strip_prefix(DELETE_FROM) {
            Some(list) => (list.to_owned(), true),
            None => (name, false),
        };
        if deletes && !value.is_array() {
            return Err(Status::bad_request("invalid patch format of primitive list"));
        }
        if value.is_null() {
            old.remove(&name);
            continue;
        }
        let Some(present) = old.get_mut(&name) else {
            if !deletes {
                old.insert(name, drop_directives(value));
            }
            continue;
        };
        *present = merge_value(present.take(), value, deletes, schema.at(&name))?;
    }
    Ok(old)
}

/// Merges a field that is in both object and patch. With `deletes`, the patch value lists items to
/// remove.
fn merge_value(
    present: Value,
    value: Value,
    deletes: bool,
    (inner, strategy): (PatchSchema, Patch),
) -> Result<Value, Status> {
    Ok(match (present, value) {
        (Value::Object(_), Value::Object(value)) if strategy.replace => {
            Value::Object(drop_from_map(value))
        }
        (Value::Object(present), Value::Object(value)) => {
            Value::Object(merge_map(present, value, inner)?)
        }
        (Value::Array(items), Value::Array(deleted)) if deletes => {
            Value::Array(without(items, &deleted))
        }
        (Value::Array(items), Value::Array(value)) => {
            Value::Array(merge_list(items, value, inner, strategy)?)
        }
        (present, _) if deletes => present,
        (_, value) => drop_directives(value),
    })
}

/// `$retainKeys` deletes all unlisted fields, and the patch may set only listed ones. Nulls are
/// exempt: `kubectl apply` sends one for each field that it removed.
fn retain_keys(old: &mut JsonObject, patch: &mut JsonObject) -> Result<(), Status> {
    let Some(keys) = patch.remove(RETAIN_KEYS) else { return Ok(()) };
    let bad = || Status::bad_request("invalid patch format of retainKeys");
    let keys = keys.as_array().ok_or_else(bad)?;
    let names: BTreeSet<&str> = keys.iter().filter_map(Value::as_str).collect();
    let named = |name: &str| names.contains(name);
    let unnamed = |(name, value): (&String, &Value)| {
        !value.is_null() && !name.starts_with('$') && !named(name)
    };
    if keys.iter().any(|key| !key.is_string()) || patch.iter().any(unnamed) {
        return Err(bad());
    }
    old.retain(|name, _| named(name));
    Ok(())
}

/// `$setElementOrder/LIST` merges the list, then sorts the named items in the given order.
fn set_element_order(
    old: &mut JsonObject,
    patch: &mut JsonObject,
    schema: PatchSchema,
) -> Result<(), Status> {
    let orders: Vec<String> =
        patch.keys().filter(|name| name.starts_with(SET_ORDER)).cloned().collect();
    for directive in orders {
        let bad = || Status::bad_request("invalid patch format of setElementOrder list");
        let Some(Value::Array(order)) = patch.remove(&directive) else { return Err(bad()) };
        let name = &directive[SET_ORDER.len()..];
        let (inner, strategy) = schema.at(name);
        let order = MergeKeyIndex::of(&order, strategy.key);
        let (live, mut merged) = match (old.remove(name), patch.remove(name)) {
            (None | Some(_), Some(Value::Null)) | (None, None) => continue,
            (Some(Value::Array(live)), Some(Value::Array(items))) => {
                let named =
                    |item: &Value| item.get(PATCH).is_some() || order.position(item).is_some();
                if !items.iter().all(named) {
                    return Err(bad());
                }
                let merged = merge_list(live.clone(), items, inner, strategy)?;
                (live, merged)
            }
            (Some(Value::Array(live)), None) => (live.clone(), live),
            (_, Some(Value::Array(items))) => (Vec::new(), drop_from_list(items)),
            (Some(other), None) => {
                old.insert(name.to_owned(), other);
                continue;
            }
            (_, Some(_)) => return Err(bad()),
        };
        match patch.remove(&format!("{DELETE_FROM}{name}")) {
            Some(Value::Array(deleted)) => merged = without(merged, &deleted),
            Some(_) => return Err(Status::bad_request("invalid patch format of primitive list")),
            None => {}
        }
        old.insert(
            name.to_owned(),
            Value::Array(sort_items(merged, &order, &MergeKeyIndex::of(&live, strategy.key))),
        );
    }
    Ok(())
}

fn merge_list(
    old: Vec<Value>,
    patch: Vec<Value>,
    schema: PatchSchema,
    strategy: Patch,
) -> Result<Vec<Value>, Status> {
    if !strategy.merge {
        return Ok(drop_from_list(patch));
    }
    if !old.iter().chain(&patch).any(Value::is_object) {
        let mut seen = BTreeSet::new();
        let both = old
            .iter()
            .chain(&patch)
            .filter(|item| seen.insert(item.to_string()))
            .cloned()
            .collect();
        return Ok(sort_items(both, &MergeKeyIndex::of(&patch, ""), &MergeKeyIndex::of(&old, "")));
    }
    if strategy.key.is_empty() || old.iter().chain(&patch).any(|item| !item.is_object()) {
        return Err(unprocessable("cannot merge lists without merge key"));
    }
    let (mut items, patch) = apply_item_directives(old, patch, strategy.key)?;
    let live = MergeKeyIndex::of(&items, strategy.key);
    let mut positions = live.positions.clone();
    for item in &patch {
        let id = identity(item, strategy.key).ok_or_else(|| no_key(item, strategy.key))?;
        match positions.get(&id).and_then(|at| items.get_mut(*at)) {
            Some(known) => {
                if let (Value::Object(fields), Value::Object(changes)) =
                    (known.take(), item.clone())
                {
                    *known = Value::Object(merge_map(fields, changes, schema)?);
                }
            }
            None => {
                positions.insert(id, items.len());
                items.push(drop_directives(item.clone()));
            }
        }
    }
    Ok(sort_items(items, &MergeKeyIndex::of(&patch, strategy.key), &live))
}

/// Applies the `$patch` directives in list items. Returns the resulting list and the remaining
/// patch items.
fn apply_item_directives(
    old: Vec<Value>,
    patch: Vec<Value>,
    key: &str,
) -> Result<(Vec<Value>, Vec<Value>), Status> {
    let mut rest = Vec::new();
    let mut deleted = BTreeSet::new();
    let mut replace = false;
    for item in patch {
        match item.get(PATCH).map(|directive| directive.as_str().unwrap_or_default()) {
            None => rest.push(item),
            Some("delete") => {
                deleted.insert(identity(&item, key).ok_or_else(|| no_key(&item, key))?);
            }
            Some("replace") => replace = true,
            Some("merge") => {
                return Err(unprocessable("merging lists cannot yet be specified in the patch"));
            }
            Some(other) => return Err(unknown(other, Some(&item))),
        }
    }
    if replace {
        return Ok((drop_from_list(rest), Vec::new()));
    }
    let stays = |item: &Value| {
        deleted.is_empty() || identity(item, key).is_none_or(|id| !deleted.contains(&id))
    };
    Ok((old.into_iter().filter(stays).collect(), rest))
}

/// Sorts the items named in `order` by that order and the others by the live list, then interleaves
/// both by their live positions.
fn sort_items(
    items: Vec<Value>,
    order: &MergeKeyIndex<'_>,
    live: &MergeKeyIndex<'_>,
) -> Vec<Value> {
    let mut named = Vec::new();
    let mut others = Vec::new();
    for item in items {
        let at = live.position(&item);
        match order.position(&item) {
            Some(schema) => named.push((schema, at, item)),
            None => others.push((at, item)),
        }
    }
    named.sort_by_key(|(schema, ..)| *schema);
    others.sort_by_key(|(at, _)| *at);
    let mut out = Vec::with_capacity(named.len() + others.len());
    let mut named = named.into_iter().peekable();
    let mut others = others.into_iter().peekable();
    while let (Some((_, own, _)), Some((other, _))) = (named.peek(), others.peek()) {
        let before = matches!((other, own), (Some(other), Some(own)) if other < own);
        if before {
            out.extend(others.next().map(|(_, item)| item));
        } else {
            out.extend(named.next().map(|(.., item)| item));
        }
    }
    out.extend(named.map(|(.., item)| item));
    out.extend(others.map(|(_, item)| item));
    out
}

/// The positions of list items by merge key. Of duplicates, the first is used.
struct MergeKeyIndex<'a> {
    key: &'a str,
    positions: BTreeMap<String, usize>,
}

impl<'a> MergeKeyIndex<'a> {
    fn of(list: &[Value], key: &'a str) -> Self {
        let mut positions = BTreeMap::new();
        for (at, item) in list.iter().enumerate() {
            if let Some(id) = identity(item, key) {
                positions.entry(id).or_insert(at);
            }
        }
        Self { key, positions }
    }

    fn position(&self, item: &Value) -> Option<usize> {
        self.positions.get(&identity(item, self.key)?).copied()
    }
}

/// The value of the merge key, or the whole item where there is none, as text.
fn identity(item: &Value, key: &str) -> Option<String> {
    if key.is_empty() { Some(item.to_string()) } else { item.get(key).map(Value::to_string) }
}

fn without(items: Vec<Value>, deleted: &[Value]) -> Vec<Value> {
    let deleted: BTreeSet<String> = deleted.iter().map(Value::to_string).collect();
    items.into_iter().filter(|item| !deleted.contains(&item.to_string())).collect()
}

/// Removes directives and nulls from a value that the patch adds.
fn drop_directives(value: Value) -> Value {
    match value {
        Value::Object(fields) => Value::Object(drop_from_map(fields)),
        Value::Array(items) => Value::Array(drop_from_list(items)),
        other => other,
    }
}

fn drop_from_list(items: Vec<Value>) -> Vec<Value> {
    let kept = items
        .into_iter()
        .filter(|item| item.get(PATCH).is_none_or(|directive| directive == "merge"));
    kept.map(drop_directives).collect()
}

fn drop_from_map(fields: JsonObject) -> JsonObject {
    let directive = |name: &str| {
        name == PATCH
            || name == RETAIN_KEYS
            || name.starts_with(SET_ORDER)
            || name.starts_with(DELETE_FROM)
    };
    let kept = fields.into_iter().filter(|(name, value)| !directive(name) && !value.is_null());
    kept.map(|(name, value)| (name, drop_directives(value))).collect()
}

fn unknown(directive: &str, whole: Option<&Value>) -> Status {
    let whole = go::format_value(whole.unwrap_or(&Value::Null));
    unprocessable(&format!("unknown patch type: {directive} in map: {whole}"))
}

fn no_key(item: &Value, key: &str) -> Status {
    unprocessable(&format!(
        "map: {} does not contain declared merge key: {key}",
        go::format_value(item)
    ))
}

fn unprocessable(message: &str) -> Status {
    Status::new(422, Reason::Invalid, message)
}

#[cfg(test)]
mod tests;
