//! What is accepted and stored, and has no effect yet: whoever writes it gets a `Warning` header.
//!
//! `data/unimplemented.tsv` has a line for each: storage resource, field (`spec.list[].member`; empty: the whole kind; `spec.member=A,B`: these
//! values alone), warning. What is said of `pods` holds for pod templates too, and of `containers` for `initContainers`. Whoever implements a
//! part removes its line.
use crate::kind::Kind;
use crate::kinds;
use crate::validation::path;
use serde_json::Value;
use std::sync::LazyLock;

static TABLE: &str = include_str!("../data/unimplemented.tsv");
static ROWS: LazyLock<Vec<Row>> = LazyLock::new(|| TABLE.lines().skip(1).filter_map(Row::read).collect());

struct Row {
    resource: &'static str,
    field: &'static str,
    /// Between commas; empty: all that say anything.
    values: &'static str,
    warning: &'static str,
}

impl Row {
    fn read(line: &'static str) -> Option<Self> {
        let mut cells = line.split('\t');
        let (resource, field) = (cells.next()?, cells.next()?);
        let (field, values) = field.split_once('=').unwrap_or((field, ""));
        Some(Self { resource, field, values, warning: cells.next()? })
    }
}

/// What the author of `object` is warned of.
#[must_use]
pub fn warnings(kind: &Kind, object: &Value) -> Vec<String> {
    let template = kinds::strategy(kind).pod_template;
    let warning = |row: &Row| {
        if *row.resource == *kind.resource {
            return told(row, object, "");
        }
        let path = template.filter(|_| row.resource == "pods")?;
        let of = path.split('.').try_fold(object, |value, member| value.get(member))?;
        told(row, of, path)
    };
    ROWS.iter().filter_map(warning).collect()
}

/// The fields of a resource that have no effect yet, each as `spec.list[].member`.
pub fn fields(resource: &str) -> impl Iterator<Item = &'static str> {
    ROWS.iter().filter(move |row| row.resource == resource && !row.field.is_empty()).map(|row| row.field)
}

/// The warning, if `object` has the row's field. `path`: where the object stands in what the client wrote.
fn told(row: &Row, object: &Value, path: &str) -> Option<String> {
    if row.field.is_empty() {
        return Some(row.warning.to_owned());
    }
    let init = row.field.replace("spec.containers[]", "spec.initContainers[]");
    let place = [row.field, &init].into_iter().find_map(|field| used(object, field, row.values, path));
    place.map(|place| format!("{place}: {}", row.warning))
}

/// The place of the first value of `field` in `value` that is one of `values`, or says anything if there are none.
fn used(value: &Value, field: &str, values: &str, path: &str) -> Option<String> {
    if field.is_empty() {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let named = if values.is_empty() { says(value) } else { values.split(',').any(|named| named == text) };
        return named.then(|| path.to_owned());
    }
    let (name, rest) = field.split_once('.').unwrap_or((field, ""));
    let Some(list) = name.strip_suffix("[]") else {
        return used(value.get(name)?, rest, values, &path::member(path, name));
    };
    let here = path::member(path, list);
    let items = value.get(list)?.as_array()?;
    items.iter().enumerate().find_map(|(at, item)| used(item, rest, values, &path::item(&here, at)))
}

fn says(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => false,
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(members) => !members.is_empty(),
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

    /// A line that names nothing would never warn.
    #[test]
    fn every_line_names_a_kind_and_a_field() {
        assert_eq!(ROWS.len(), TABLE.lines().count() - 1);
        for row in ROWS.iter() {
            let mut at = kind(row.resource).message().and_then(message);
            for name in row.field.split('.').filter(|name| !name.is_empty()) {
                let field = at.and_then(|message| message.field(name.trim_end_matches("[]")));
                at = field.unwrap_or_else(|| panic!("{} has no {}", row.resource, row.field)).message();
            }
        }
    }

    #[test]
    fn only_what_is_used_is_warned_of() {
        let row = Row::read("pods\tspec.containers[].volumeDevices\tnot yet").expect("a row");
        let with = |devices: Value| json!({"spec": {"containers": [{"name": "a"}, {"volumeDevices": devices}]}});
        assert_eq!(told(&row, &with(json!([])), ""), None);
        let place = "spec.template.spec.containers[1].volumeDevices: not yet";
        assert_eq!(told(&row, &with(json!([{"name": "d"}])), "spec.template").as_deref(), Some(place));
        let users = Row::read("pods\tspec.hostUsers=false\tnot yet").expect("a row");
        let told_of = |users_of_host: bool| told(&users, &json!({"spec": {"hostUsers": users_of_host}}), "");
        assert_eq!((told_of(true), told_of(false).as_deref()), (None, Some("spec.hostUsers: not yet")));
        let services =
            warnings(kind("apiservices.apiregistration.k8s.io"), &json!({"spec": {"service": {"name": "s"}}}));
        assert!(services[0].starts_with("spec.service: "), "{services:?}");
        assert!(warnings(kind("configmaps"), &json!({"data": {"a": "b"}})).is_empty());
    }
}
