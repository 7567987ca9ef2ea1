//! The three-way merge of an edit. Fields and list items are told apart as in `difference`.
//!
//! A value that only one side has changed is taken whole from that side. Where both have changed a
//! map or a list with keys, its parts are merged. Any other value that both have changed is a
//! conflict, and gets the typed value.
use api::schema::structure::{OBJECT_META, message};
use api::server_side_apply::difference::{FieldPath, children};
use api::server_side_apply::schema_path::SchemaPath;
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// One field in the three versions; `None` where it is missing.
#[derive(Clone, Copy)]
pub(super) struct Sides<'v> {
    pub opened: Option<&'v Value>,
    pub typed: Option<&'v Value>,
    pub present: Option<&'v Value>,
}

/// A field that both sides have changed, with its three values.
pub(super) struct Collision {
    pub path: FieldPath,
    pub opened: Option<Value>,
    pub typed: Option<Value>,
    pub present: Option<Value>,
}

/// Returns the merged object, and the fields that are in conflict.
pub(super) fn merge(schema: SchemaPath<'_>, sides: Sides<'_>) -> (Value, Vec<Collision>) {
    let mut conflicts = Vec::new();
    let merged = merge_field(schema, &FieldPath::default(), sides, &mut conflicts);
    (merged.expect("the typed and the present object exist"), conflicts)
}

fn merge_field(
    schema: SchemaPath<'_>,
    path: &FieldPath,
    sides: Sides<'_>,
    conflicts: &mut Vec<Collision>,
) -> Option<Value> {
    let Sides { opened, typed, present } = sides;
    if typed == opened {
        return present.cloned();
    }
    if present == opened || present == typed {
        return typed.cloned();
    }

    // A typed port need not name its protocol, which is one of its keys.
    let completed = typed.map(|typed| schema.with_default_keys(typed));
    let parts = Parts::of(schema, path, Sides { typed: completed.as_deref(), ..sides });
    let (Some(parts), Some(order)) = (&parts, parts.as_ref().and_then(Parts::order)) else {
        conflicts.push(Collision {
            path: path.clone(),
            opened: opened.cloned(),
            typed: typed.cloned(),
            present: present.cloned(),
        });
        return typed.cloned();
    };

    let mut fields = Map::new();
    let mut items = Vec::new();
    for part in order {
        let sides = Sides {
            opened: parts.opened.value(&part.path),
            typed: parts.typed.value(&part.path),
            present: parts.present.value(&part.path),
        };
        let Some(value) = merge_field(part.schema, &part.path, sides, conflicts) else { continue };
        if let Some(name) = part.name {
            fields.insert(name.clone(), value);
        } else {
            items.push(value);
        }
    }
    if !items.is_empty() {
        return Some(items.into());
    }
    if !fields.is_empty() {
        return Some(fields.into());
    }
    // Nothing is left, so the value stays only if neither side has removed it.
    let kept = typed.and(present)?;
    Some(if kept.is_array() { items.into() } else { fields.into() })
}

/// The fields or items of one value in the three versions.
struct Parts<'s, 'v> {
    opened: Side<'s, 'v>,
    typed: Side<'s, 'v>,
    present: Side<'s, 'v>,
}

#[derive(Default)]
struct Side<'s, 'v> {
    parts: Vec<Child<'s, 'v>>,
    positions: BTreeMap<FieldPath, usize>,
}

struct Child<'s, 'v> {
    path: FieldPath,
    /// `None` for an item of a list.
    name: Option<&'v String>,
    schema: SchemaPath<'s>,
    value: &'v Value,
}

impl<'s, 'v> Parts<'s, 'v> {
    /// Returns `None` if the value can only be taken whole.
    fn of(schema: SchemaPath<'s>, path: &FieldPath, sides: Sides<'v>) -> Option<Self> {
        let all = [sides.opened, sides.typed, sides.present];
        let has = |is_type: fn(&Value) -> bool| all.into_iter().flatten().any(is_type);
        if has(Value::is_array) && has(Value::is_object) {
            return None;
        }

        // In a built-in kind, a missing map or list equals an empty one. Elsewhere, the removal of
        // a struct conflicts with each change in it.
        let is_optional = matches!(schema, SchemaPath::Map(_) | SchemaPath::List(_));
        let side = |value: Option<&'v Value>| match value {
            None | Some(Value::Null) if is_optional => Some(Side::default()),
            value => Side::of(schema, path, value?),
        };
        // Both sides may have added the value, each with its own parts.
        let opened = if sides.opened.is_some() { side(sides.opened)? } else { Side::default() };
        Some(Self { opened, typed: side(sides.typed)?, present: side(sides.present)? })
    }

    /// Returns the typed and the present parts in their merged order, which matters for variables
    /// and init containers. `None` if the two sides have moved items in different ways.
    fn order(&self) -> Option<Vec<&Child<'s, 'v>>> {
        let is_moved_by_user = !self.typed.agrees_with(&self.opened);
        let is_moved_by_others = !self.present.agrees_with(&self.opened);
        if is_moved_by_user && is_moved_by_others && !self.typed.agrees_with(&self.present) {
            return None;
        }

        let (other, leading) = if is_moved_by_user {
            (&self.present, &self.typed)
        } else {
            (&self.typed, &self.present)
        };
        // A part's rank is the number of leading parts up to it. An added item follows every item
        // that preceded it on its own side, because a variable can only refer to earlier ones.
        let mut ranked: Vec<(usize, _)> = (1..).zip(&leading.parts).collect();
        let mut rank = 0;
        for part in &other.parts {
            match leading.positions.get(&part.path) {
                Some(position) => rank = rank.max(position + 1),
                None => ranked.push((rank, part)),
            }
        }
        ranked.sort_by_key(|(rank, _)| *rank);
        Some(ranked.into_iter().map(|(_, part)| part).collect())
    }
}

impl<'s, 'v> Side<'s, 'v> {
    fn of(schema: SchemaPath<'s>, path: &FieldPath, value: &'v Value) -> Option<Self> {
        let mut names = value.as_object().into_iter().flat_map(Map::keys);
        let mut side = Self::default();
        let is_root = *path == FieldPath::default();
        for (path, mut schema, value) in children(schema, path, value)? {
            let name = names.next();
            // The kinds of aggregated API servers have no schema here, but the usual metadata.
            if is_root && name.is_some_and(|name| name == "metadata") {
                schema = message(OBJECT_META).map_or(schema, SchemaPath::Message);
            }
            side.positions.insert(path.clone(), side.parts.len());
            side.parts.push(Child { path, name, schema, value });
        }
        Some(side)
    }

    fn value(&self, path: &FieldPath) -> Option<&'v Value> {
        self.positions.get(path).map(|at| self.parts[*at].value)
    }

    /// Whether the parts that both sides have are in the same order.
    fn agrees_with(&self, other: &Self) -> bool {
        self.parts.iter().filter_map(|part| other.positions.get(&part.path)).is_sorted()
    }
}
