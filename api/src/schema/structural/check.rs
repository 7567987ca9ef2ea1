//! Validates an object against a structural schema, with the messages of Kubernetes' OpenAPI
//! validator.
use super::all_of::check_subschemas;
use super::format;
use super::node::{AdditionalProperties, Constraints, SchemaNode, Unique};
use crate::validation::errors::FieldErrors;
use serde_json::Value;
use std::collections::BTreeMap;

/// Validation stops after this many errors.
pub(super) const ERRORS_MAX: usize = 100;

pub(super) fn root(
    node: &SchemaNode,
    value: &Value,
    old: Option<&Value>,
    errors: &mut FieldErrors,
) {
    check_value(node, value, old, "", errors);
}

/// Validates the single value at `path`.
pub(super) fn at_path(node: &SchemaNode, value: &Value, path: &str, errors: &mut FieldErrors) {
    check_value(node, value, None, path, errors);
}

fn check_value(
    node: &SchemaNode,
    value: &Value,
    old: Option<&Value>,
    path: &str,
    errors: &mut FieldErrors,
) {
    if errors.causes.len() >= ERRORS_MAX || old == Some(value) {
        return;
    }
    if value.is_null() && (node.nullable || node.kind.is_empty() && !node.int_or_string) {
        return;
    }
    if !has_type(node, value) {
        return report_wrong_type(node, value, path, errors);
    }
    check_constraints(&node.limits, value, path, errors);
    match value {
        Value::Object(fields) => {
            for name in node.limits.required.iter().filter(|name| !fields.contains_key(&***name)) {
                errors.required(below(path, name), "");
            }
            // Any change to an atomic map makes all its fields count as changed.
            let old = old.filter(|_| !node.atomic);
            for (name, field) in fields {
                let inner = match (node.properties.get(name.as_str()), &node.additional) {
                    (Some(inner), _) => inner,
                    (None, AdditionalProperties::Of(inner)) => inner,
                    _ => continue,
                };
                check_value(
                    inner,
                    field,
                    old.and_then(|old| old.get(name)),
                    &below(path, name),
                    errors,
                );
            }
        }
        Value::Array(items) => {
            unique(node, items, path, errors);
            if let Some(inner) = &node.items {
                let before = by_key(node, old);
                for (at, item) in items.iter().enumerate() {
                    let old = identity(&node.unique, item)
                        .and_then(|key| before.get(&key.to_string()).copied());
                    check_value(inner, item, old, &format!("{path}[{at}]"), errors);
                }
            }
        }
        _ => {}
    }
    let check_against = |node: &SchemaNode| {
        let mut inner = FieldErrors::default();
        check_value(node, value, old, path, &mut inner);
        inner
    };
    check_subschemas(&node.limits, &check_against, path, errors);
}

/// Indexes the old items of a keyed list. Items of other lists cannot be matched with old ones.
pub(super) fn by_key<'v>(node: &SchemaNode, old: Option<&'v Value>) -> BTreeMap<String, &'v Value> {
    if !matches!(node.unique, Unique::Keys(_)) {
        return BTreeMap::new();
    }
    let items = old.and_then(Value::as_array).into_iter().flatten();
    items.filter_map(|item| Some((identity(&node.unique, item)?.to_string(), item))).collect()
}

fn below(path: &str, name: &str) -> String {
    if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") }
}

fn has_type(node: &SchemaNode, value: &Value) -> bool {
    if node.int_or_string {
        return value.is_string() || is_integer(value);
    }
    match &*node.kind {
        "object" => value.is_object(),
        "array" => value.is_array(),
        "string" => value.is_string(),
        "boolean" => value.is_boolean(),
        "integer" => is_integer(value),
        "number" => value.is_number(),
        _ => true,
    }
}

fn is_integer(value: &Value) -> bool {
    value.is_i64() || value.is_u64() || value.as_f64().is_some_and(|number| number.fract() == 0.0)
}

fn report_wrong_type(node: &SchemaNode, value: &Value, path: &str, errors: &mut FieldErrors) {
    let wanted = if node.int_or_string { "integer,string" } else { &*node.kind };
    let found = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) if is_integer(value) => "integer",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    let detail = format!("{path} in body must be of type {wanted}: {found:?}");
    errors.wrong_type(path, found, &detail);
}

fn check_constraints(limits: &Constraints, value: &Value, path: &str, errors: &mut FieldErrors) {
    if !limits.one_of_values.is_empty()
        && !limits.one_of_values.iter().any(|known| same(known, value))
    {
        let known: Vec<String> = limits.one_of_values.iter().map(plain).collect();
        errors.unsupported_unsorted(
            path,
            value,
            &known.iter().map(String::as_str).collect::<Vec<_>>(),
        );
    }
    match value {
        Value::Number(_) => check_number(limits, value, path, errors),
        Value::String(text) => check_string(limits, text, path, errors),
        Value::Array(items) => {
            check_size(items.len() as u64, limits.items, "items", value, path, errors)
        }
        Value::Object(fields) => check_size(
            fields.len() as u64,
            limits.property_count,
            "properties",
            value,
            path,
            errors,
        ),
        _ => {}
    }
}

/// Compares values, treating 1 and 1.0 as equal.
fn same(a: &Value, b: &Value) -> bool {
    a == b || (a.is_number() && b.is_number() && a.as_f64() == b.as_f64())
}

fn check_number(limits: &Constraints, value: &Value, path: &str, errors: &mut FieldErrors) {
    let Some(number) = value.as_f64() else { return };
    let mut wrong =
        |detail: String| errors.invalid(path, value, &format!("{path} in body {detail}"));
    // For an integer value, print the bounds as integers.
    let float =
        |bound: f64| if value.is_f64() { float(bound) } else { format!("{:.0}", bound.trunc()) };
    match limits.minimum {
        Some((least, true)) if number <= least => {
            wrong(format!("should be greater than {}", float(least)))
        }
        Some((least, false)) if number < least => {
            wrong(format!("should be greater than or equal to {}", float(least)));
        }
        _ => {}
    }
    match limits.maximum {
        Some((most, true)) if number >= most => {
            wrong(format!("should be less than {}", float(most)))
        }
        Some((most, false)) if number > most => {
            wrong(format!("should be less than or equal to {}", float(most)))
        }
        _ => {}
    }
    if let Some(step) =
        limits.multiple_of.filter(|step| *step > 0.0 && (number / step).fract() != 0.0)
    {
        wrong(format!("should be a multiple of {}", float(step)));
    }
}

/// Formats a float as Go does, with an exponent from `1e+06`.
fn float(number: f64) -> String {
    let size = number.abs();
    if size == 0.0 || (1e-4..1e6).contains(&size) {
        return number.to_string();
    }
    let text = format!("{number:e}");
    let (digits, power) = text.split_once('e').unwrap_or((&text, "0"));
    let (sign, power) = power.strip_prefix('-').map_or(('+', power), |power| ('-', power));
    format!("{digits}e{sign}{power:0>2}")
}

fn check_string(limits: &Constraints, text: &str, path: &str, errors: &mut FieldErrors) {
    let mut wrong =
        |detail: String| errors.invalid_text(path, text, &format!("{path} in body {detail}"));
    let length = text.chars().count() as u64;
    if let Some(least) = limits.length.0.filter(|least| length < *least) {
        wrong(format!("should be at least {least} chars long"));
    }
    if let Some((pattern, _)) =
        limits.pattern.as_ref().filter(|(_, pattern)| !pattern.is_match(text))
    {
        wrong(format!("should match '{pattern}'"));
    }
    if !format::matches_format(&limits.format, text) {
        wrong(format!("must be of type {}: {text:?}", limits.format));
    }
    if let Some(most) = limits.length.1.filter(|most| length > *most) {
        errors.too_long(path, usize::try_from(most).unwrap_or(usize::MAX));
    }
}

fn check_size(
    count: u64,
    bounds: (Option<u64>, Option<u64>),
    what: &str,
    value: &Value,
    path: &str,
    errors: &mut FieldErrors,
) {
    if let Some(least) = bounds.0.filter(|least| count < *least) {
        errors.invalid(path, value, &format!("{path} in body should have at least {least} {what}"));
    }
    if let Some(most) = bounds.1.filter(|most| count > *most) {
        errors.too_many(path, count, most);
    }
}

fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Returns the key that must be unique among the items of the list.
pub(super) fn identity(unique: &Unique, item: &Value) -> Option<Value> {
    match unique {
        Unique::No => None,
        Unique::Items => Some(item.clone()),
        Unique::Keys(keys) => Some(Value::Object(
            keys.iter().map(|key| (key.to_string(), item[&**key].clone())).collect(),
        )),
    }
}

fn unique(node: &SchemaNode, items: &[Value], path: &str, errors: &mut FieldErrors) {
    let mut seen = std::collections::BTreeSet::new();
    for (at, item) in items.iter().enumerate() {
        let Some(identity) = identity(&node.unique, item) else { return };
        if !seen.insert(identity.to_string()) {
            errors.duplicate(format!("{path}[{at}]"), &identity);
        }
    }
}
