//! Validates an object against a structural schema, with the messages of Kubernetes' OpenAPI
//! validator.
use super::all_of::{NO_FIELD, check_subschemas};
use super::format;
use super::node::{AdditionalProperties, Constraints, SchemaNode, SchemaPattern, Unique};
use crate::validation::errors::{FieldErrors, MATCHES_TOO_LONG};
use cel::limits::OBJECT_COST_MAX;
use cel::{Budget, Effort};
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// Validation stops after this many errors.
pub(super) const ERRORS_MAX: usize = 100;

/// Validates the value at `path`, apart from the parts that are equal in `old`.
pub(super) fn validate(
    node: &SchemaNode,
    value: &Value,
    old: Option<&Value>,
    path: &str,
    errors: &mut FieldErrors,
) {
    let effort = Effort::unlimited();
    let mut validator = Validator {
        pattern_budget: Budget::new(OBJECT_COST_MAX, &effort),
        duplicates: FieldErrors::default(),
        undecided: None,
    };
    validator.check(node, value, old, path, errors);

    errors.causes.append(&mut validator.duplicates.causes);
    if let Some((path, reason)) = validator.undecided {
        errors.forbidden(path, &format!("cannot be checked against its pattern: {reason}"));
    }
}

/// Validates only the `status` of an object. As in Kubernetes, the texts name paths below it.
pub(super) fn validate_status(
    root: &SchemaNode,
    new: &Value,
    old: &Value,
    errors: &mut FieldErrors,
) {
    let (Some(node), Some(status)) = (root.properties.get("status"), new.get("status")) else {
        return;
    };
    let mut found = FieldErrors::default();
    validate(node, status, old.get("status"), "", &mut found);
    for mut cause in found.causes {
        cause.field = match cause.field.as_str() {
            "" | NO_FIELD => "status".into(),
            field => format!("status.{field}"),
        };
        errors.causes.push(cause);
    }
}

/// The state of one validation. The tests of other projects look for parts of a message, so the
/// errors come in Kubernetes' order.
struct Validator<'e> {
    pattern_budget: Budget<'e>,
    /// Kubernetes reports these after all other errors.
    duplicates: FieldErrors,
    /// The path of the first string whose pattern gave no result, and the reason. This is kept
    /// apart, because an ordinary error below `not` would make the object valid.
    undecided: Option<(String, String)>,
}

impl Validator<'_> {
    fn check(
        &mut self,
        node: &SchemaNode,
        value: &Value,
        old: Option<&Value>,
        path: &str,
        errors: &mut FieldErrors,
    ) {
        if errors.causes.len() >= ERRORS_MAX || old == Some(value) {
            return;
        }
        let limits = &node.limits;
        let is_allowed_null = value.is_null() && node.nullable;
        if !is_allowed_null && !has_type(node, value) {
            report_wrong_type(node, value, path, errors);
        }
        if value.is_null() {
            return check_enumeration(limits, value, path, errors);
        }

        let mut check_against = |node: &SchemaNode| {
            let mut inner = FieldErrors::default();
            self.check(node, value, old, path, &mut inner);
            inner
        };
        check_subschemas(limits, &mut check_against, path, errors);
        match value {
            Value::String(text) => self.check_string(limits, text, path, errors),
            Value::Number(_) => check_number(limits, value, path, errors),
            Value::Array(items) => self.check_items(node, items, old, path, errors),
            _ => {}
        }
        check_enumeration(limits, value, path, errors);
        if let Value::Object(fields) = value {
            self.check_fields(node, fields, old, path, errors);
        }
    }

    fn check_fields(
        &mut self,
        node: &SchemaNode,
        fields: &Map<String, Value>,
        old: Option<&Value>,
        path: &str,
        errors: &mut FieldErrors,
    ) {
        check_size(fields.len() as u64, node.limits.property_count, "properties", path, errors);
        // Any change to an atomic map makes all its fields count as changed.
        let old = if node.atomic { None } else { old };
        for (name, field) in fields {
            let inner = match (node.properties.get(name.as_str()), &node.additional) {
                (Some(inner), _) => inner,
                (None, AdditionalProperties::Of(inner)) => inner,
                _ => continue,
            };
            self.check(inner, field, old.and_then(|old| old.get(name)), &below(path, name), errors);
        }
        for name in node.limits.required.iter().filter(|name| !fields.contains_key(&***name)) {
            errors.required(below(path, name), "");
        }
    }

    fn check_items(
        &mut self,
        node: &SchemaNode,
        items: &[Value],
        old: Option<&Value>,
        path: &str,
        errors: &mut FieldErrors,
    ) {
        if self.duplicates.causes.len() < ERRORS_MAX {
            unique(node, items, path, &mut self.duplicates);
        }
        if let Some(inner) = &node.items {
            let before = by_key(node, old);
            for (at, item) in items.iter().enumerate() {
                let key = identity(&node.unique, item);
                let old = key.and_then(|key| before.get(&key.to_string()).copied());
                self.check(inner, item, old, &format!("{path}[{at}]"), errors);
            }
        }
        check_size(items.len() as u64, node.limits.items, "items", path, errors);
    }

    /// Reports only the first error of length and pattern. So `maxLength` bounds a pattern's cost.
    fn check_string(
        &mut self,
        limits: &Constraints,
        text: &str,
        path: &str,
        errors: &mut FieldErrors,
    ) {
        let length = text.chars().count() as u64;
        if let Some(most) = limits.length.1.filter(|most| length > *most) {
            errors.too_long(path, usize::try_from(most).unwrap_or(usize::MAX));
        } else if let Some(least) = limits.length.0.filter(|least| length < *least) {
            let detail = format!("{path} in body should be at least {least} chars long");
            errors.invalid_text(path, text, &detail);
        } else if let Some(pattern) = &limits.pattern {
            match self.is_match(pattern, text) {
                Ok(true) => {}
                Ok(false) => {
                    let detail = format!("{path} in body should match '{}'", pattern.source);
                    errors.invalid_text(path, text, &detail);
                }
                Err(reason) => {
                    self.undecided.get_or_insert((path.into(), reason));
                }
            }
        }

        if !format::matches_format(&limits.format, text) {
            let detail = format!("{path} in body must be of type {}: {text:?}", limits.format);
            errors.wrong_type(path, text, &detail);
        }
    }

    fn is_match(&mut self, pattern: &SchemaPattern, text: &str) -> Result<bool, String> {
        let matched = pattern.compiled().as_ref()?.is_match(text, &mut self.pattern_budget);
        matched.map_err(|_| MATCHES_TOO_LONG.into())
    }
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

fn check_enumeration(limits: &Constraints, value: &Value, path: &str, errors: &mut FieldErrors) {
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
    if let Some(step) =
        limits.multiple_of.filter(|step| *step > 0.0 && (number / step).fract() != 0.0)
    {
        wrong(format!("should be a multiple of {}", float(step)));
    }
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

fn check_size(
    count: u64,
    bounds: (Option<u64>, Option<u64>),
    what: &str,
    path: &str,
    errors: &mut FieldErrors,
) {
    if let Some(least) = bounds.0.filter(|least| count < *least) {
        let detail = format!("{path} in body should have at least {least} {what}");
        errors.invalid(path, &count.into(), &detail);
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
    let mut counts = BTreeMap::<String, usize>::new();
    for (at, item) in items.iter().enumerate() {
        let Some(identity) = identity(&node.unique, item) else { return };
        let count = counts.entry(identity.to_string()).or_default();
        *count += 1;
        // Kubernetes reports a value once, however often it is repeated.
        if *count == 2 {
            errors.duplicate(format!("{path}[{at}]"), &identity);
        }
    }
}
