//! The Table format that `kubectl get` prints: the column definitions of a kind, and the cells of
//! an object.
pub mod cells;
pub mod column;

use crate::jsonpath;
use crate::kind::Kind;
use crate::kinds;
use column::Column;
use model::revision::Millis;
use serde_json::{Value, json};

/// Returns the `columnDefinitions` of a Table.
#[must_use]
pub fn columns(kind: &Kind) -> Value {
    let column = |name: &str, kind: &str, format: &str, description: &str, priority: i64| {
        json!({
            "name": name, "type": kind, "format": format, "description": description,
            "priority": priority,
        })
    };
    let define =
        |of: &Column| column(of.name, of.declared_type, of.format, of.description, of.priority);
    let builtin = kinds::strategy(kind).columns;
    if !builtin.is_empty() {
        return builtin.iter().map(define).collect();
    }
    let mut list = vec![define(&Column::NAME)];
    if kind.columns.is_empty() {
        list.push(column(
            if kind.custom() { "Age" } else { "Created At" },
            "date",
            "",
            "The creation time.",
            0,
        ));
    }
    for printer in &kind.columns {
        list.push(column(
            &printer.name,
            &printer.kind,
            &printer.format,
            &printer.description,
            printer.priority,
        ));
    }
    Value::Array(list)
}

/// The cells of one row, in the order of the columns.
#[must_use]
pub fn cells(kind: &Kind, value: &Value, now: Millis) -> Value {
    let value = kinds::to_storage(kind, value);
    let builtin = kinds::strategy(kind).columns;
    if !builtin.is_empty() {
        return builtin.iter().map(|column| column.cell(&value, now)).collect();
    }
    let created = &value["metadata"]["creationTimestamp"];
    let mut row = vec![value["metadata"]["name"].clone()];
    if kind.columns.is_empty() {
        row.push(if kind.custom() { cells::since(created, now).into() } else { created.clone() });
    }
    row.extend(
        kind.columns
            .iter()
            .map(|printer| custom_cell(&printer.json_path, &printer.kind, &value, now)),
    );
    Value::Array(row)
}

/// Computes a cell of a custom kind: the value at the JSONPath if it has the column's type,
/// otherwise null.
fn custom_cell(path: &str, kind: &str, value: &Value, now: Millis) -> Value {
    let found = jsonpath::find(path, value);
    let Some(first) = found.first() else { return Value::Null };
    match (kind, first) {
        ("integer", Value::Number(number)) => number.as_i64().map_or(Value::Null, Value::from),
        ("number", Value::Number(_)) | ("boolean", Value::Bool(_)) => (*first).clone(),
        ("date", time) => cells::since(time, now).into(),
        ("string", Value::String(text)) if found.len() == 1 => text.as_str().into(),
        ("string", _) => {
            let text =
                |value: &&Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            found.iter().map(text).collect::<Vec<_>>().join(" ").into()
        }
        _ => Value::Null,
    }
}

#[cfg(test)]
mod tests;
