//! Warnings for fields that Rutter accepts and stores, but does not implement yet.
//!
//! `data/unimplemented.tsv` has a line for each: storage resource, field and warning. The field is
//! `spec.list[].field`, empty for the whole kind, or `spec.field=A,B` for certain values or, in an
//! object, certain fields. After `spec.other&`, it counts only if that field is set too. Lines for
//! `pods` also apply to pod templates, and lines for `containers` to all containers. Remove a
//! line when you implement its feature.
use crate::kind::Kind;
use crate::kinds;
use model::field_path;
use serde_json::Value;
use std::sync::LazyLock;

static TABLE: &str = include_str!("../data/unimplemented.tsv");
static ROWS: LazyLock<Vec<UnimplementedField>> =
    LazyLock::new(|| TABLE.lines().skip(1).filter_map(UnimplementedField::read).collect());

struct UnimplementedField {
    resource: &'static str,
    /// Another field that must be set.
    only_with: Option<&'static str>,
    field: &'static str,
    /// Comma-separated. If empty, every set value matches.
    values: &'static str,
    warning: &'static str,
}

impl UnimplementedField {
    fn read(line: &'static str) -> Option<Self> {
        let mut cells = line.split('\t');
        let resource = cells.next()?;
        let field = cells.next()?;
        let (only_with, field) =
            field.split_once('&').map_or((None, field), |(other, field)| (Some(other), field));
        let (field, values) = field.split_once('=').unwrap_or((field, ""));
        Some(Self { resource, only_with, field, values, warning: cells.next()? })
    }
}

/// Returns a warning for each unimplemented feature that `object` uses.
#[must_use]
pub fn warnings(kind: &Kind, object: &Value) -> Vec<String> {
    let template = kinds::strategy(kind).pod_template;
    let warning = |row: &UnimplementedField| {
        if *row.resource == *kind.resource {
            return warning_for(row, object, "");
        }
        let path = template.filter(|_| row.resource == "pods")?;
        let of = path.split('.').try_fold(object, |value, field| value.get(field))?;
        warning_for(row, of, path)
    };
    ROWS.iter().filter_map(warning).collect()
}

/// Returns the fields of a resource of which no value is implemented, each as
/// `spec.list[].field`.
pub fn fields(resource: &str) -> impl Iterator<Item = &'static str> {
    ROWS.iter()
        .filter(move |row| row.resource == resource && !row.field.is_empty())
        .filter(|row| row.only_with.is_none() && row.values.is_empty())
        .map(|row| row.field)
}

/// Returns the row's warning if `object` uses its field. `path` is the position of `object` in the
/// request body.
fn warning_for(row: &UnimplementedField, object: &Value, path: &str) -> Option<String> {
    if row.field.is_empty() {
        return Some(row.warning.to_owned());
    }
    let path = &|| path.to_owned();
    if let Some(other) = row.only_with {
        find_use(object, other, "", path)?;
    }
    let field_path = find_use(object, row.field, row.values, path).or_else(|| {
        let rest = row.field.strip_prefix("spec.containers")?;
        let mut lists = ["initContainers", "ephemeralContainers"].into_iter();
        lists.find_map(|list| {
            object["spec"].get(list)?;
            find_use(object, &format!("spec.{list}{rest}"), row.values, path)
        })
    });
    field_path.map(|field_path| format!("{field_path}: {}", row.warning))
}

/// Returns the path of the first occurrence of `field` that has one of `values`, or is set if
/// `values` is empty.
fn find_use(value: &Value, field: &str, values: &str, path: &dyn Fn() -> String) -> Option<String> {
    if field.is_empty() {
        if let Some(fields) = value.as_object()
            && !values.is_empty()
        {
            return values
                .split(',')
                .find(|name| fields.contains_key(*name))
                .map(|name| field_path::member(&path(), name));
        }
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let named = if values.is_empty() {
            is_set(value)
        } else {
            values.split(',').any(|named| named == text)
        };
        return named.then(path);
    }
    let (name, rest) = field.split_once('.').unwrap_or((field, ""));
    let Some(list) = name.strip_suffix("[]") else {
        return find_use(value.get(name)?, rest, values, &|| field_path::member(&path(), name));
    };
    let here = || field_path::member(&path(), list);
    let items = value.get(list)?.as_array()?;
    items
        .iter()
        .enumerate()
        .find_map(|(at, item)| find_use(item, rest, values, &|| field_path::item(&here(), at)))
}

fn is_set(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => false,
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(fields) => !fields.is_empty(),
        Value::Bool(true) | Value::Number(_) => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::structure::message;
    use serde_json::json;

    fn kind(resource: &str) -> &'static Kind {
        let known = crate::kinds::builtin().iter().find(|kind| &*kind.resource == resource);
        known.unwrap_or_else(|| panic!("no built-in kind is stored as {resource}"))
    }

    /// A line with a misspelled kind or field would never warn.
    #[test]
    fn every_line_names_a_kind_and_a_field() {
        assert_eq!(ROWS.len(), TABLE.lines().count() - 1);
        for row in ROWS.iter() {
            let mut at = kind(row.resource).message().and_then(message);
            for name in row.field.split('.').filter(|name| !name.is_empty()) {
                let field = at.and_then(|message| message.field(name.trim_end_matches("[]")));
                at = field
                    .unwrap_or_else(|| panic!("{} has no {}", row.resource, row.field))
                    .message();
            }
            for name in row.values.split_terminator(',') {
                assert!(at.is_none_or(|message| message.field(name).is_some()), "{name}");
            }
        }
    }

    #[test]
    fn only_fields_in_use_cause_a_warning() {
        let row = UnimplementedField::read("pods\tspec.containers[].volumeDevices\tnot yet")
            .expect("a row");
        let with = |devices: Value| {
            json!({
                "spec": {"containers": [{"name": "a"}, {"volumeDevices": devices}]}
            })
        };
        assert_eq!(warning_for(&row, &with(json!([])), ""), None);
        let field_path = "spec.template.spec.containers[1].volumeDevices: not yet";
        assert_eq!(
            warning_for(&row, &with(json!([{"name": "d"}])), "spec.template").as_deref(),
            Some(field_path)
        );
        let users = UnimplementedField::read("pods\tspec.hostUsers=false\tnot yet").expect("a row");
        let told_of = |users_of_host: bool| {
            warning_for(&users, &json!({"spec": {"hostUsers": users_of_host}}), "")
        };
        assert_eq!(
            (told_of(true), told_of(false).as_deref()),
            (None, Some("spec.hostUsers: not yet"))
        );
        let volumes = json!({
            "spec": {"volumes": [{"name": "rbd", "emptyDir": {}}, {"name": "b", "rbd": {}}]}
        });
        assert!(
            warnings(kind("pods"), &volumes)[0]
                .starts_with("spec.volumes[1].rbd: nodes cannot mount")
        );
        for (shares_processes, count) in [(true, 1), (false, 0)] {
            let spec = json!({"shareProcessNamespace": shares_processes, "hostUsers": false});
            assert_eq!(warnings(kind("pods"), &json!({"spec": spec})).len(), count);
        }
        assert!(warnings(kind("configmaps"), &json!({"data": {"a": "b"}})).is_empty());
    }
}
