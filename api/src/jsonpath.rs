//! The subset of kubectl's JSONPath that printer columns and scale paths use: `.a.b`, `['a.b']`,
//! `[0]`, `[-1]`, `[*]`, `[?(@.type=="Ready")]`, and `\.` in a name.
use serde_json::Value;

/// Returns the matches of `path` in order. An invalid path has no matches.
#[must_use]
pub fn find<'a>(path: &str, value: &'a Value) -> Vec<&'a Value> {
    let path = path.trim().trim_start_matches('{').trim_end_matches('}').trim_start_matches('$');
    let Some(steps) = steps(path) else { return Vec::new() };
    let mut found = vec![value];
    for step in steps {
        found = found.into_iter().flat_map(|value| select(&step, value)).collect();
    }
    found
}

/// Returns the first match.
#[must_use]
pub fn first<'a>(path: &str, value: &'a Value) -> Option<&'a Value> {
    find(path, value).into_iter().next()
}

/// Whether the path starts with a dot and uses only supported syntax.
#[must_use]
pub fn is_valid(path: &str) -> bool {
    path.starts_with('.') && steps(path).is_some()
}

/// Writes `new` at a path of field names (`.spec.replicas`), creating missing objects. Returns
/// false for any other path, or if a parent is not an object.
pub fn set(path: &str, value: &mut Value, new: Value) -> bool {
    let Some(steps) = steps(path) else { return false };
    let mut at = value;
    for step in steps {
        let PathSegment::Name(name) = step else { return false };
        if at.is_null() {
            *at = Value::Object(serde_json::Map::new());
        }
        let Some(fields) = at.as_object_mut() else { return false };
        at = fields.entry(name).or_insert(Value::Null);
    }
    *at = new;
    true
}

#[derive(Debug, PartialEq)]
enum PathSegment {
    Name(String),
    Index(i64),
    All,
    /// A filter: the field path, the value, and true for `==` or false for `!=`.
    Where(Vec<String>, String, bool),
}

fn select<'a>(step: &PathSegment, value: &'a Value) -> Vec<&'a Value> {
    match (step, value) {
        (PathSegment::Name(name), Value::Object(fields)) => fields.get(name).into_iter().collect(),
        (PathSegment::Index(at), Value::Array(items)) => {
            let length = i64::try_from(items.len()).unwrap_or(i64::MAX);
            let at = if *at < 0 { length + at } else { *at };
            usize::try_from(at).ok().and_then(|at| items.get(at)).into_iter().collect()
        }
        (PathSegment::All, Value::Array(items)) => items.iter().collect(),
        (PathSegment::All, Value::Object(fields)) => fields.values().collect(),
        (PathSegment::Where(names, wanted, equal), Value::Array(items)) => {
            let text = |item: &Value| {
                let found = names.iter().try_fold(item, |at, name| at.get(name))?;
                Some(found.as_str().map_or_else(|| found.to_string(), str::to_owned))
            };
            items
                .iter()
                .filter(|item| text(item).is_some_and(|text| (text == *wanted) == *equal))
                .collect()
        }
        _ => Vec::new(),
    }
}

fn steps(path: &str) -> Option<Vec<PathSegment>> {
    let mut steps = Vec::new();
    let mut rest = path;
    while !rest.is_empty() {
        if let Some(after) = rest.strip_prefix('.') {
            let (name, tail) = name(after);
            match name.as_str() {
                "" if tail.starts_with('[') || tail.is_empty() => {}
                "" => return None,
                "*" => steps.push(PathSegment::All),
                _ => steps.push(PathSegment::Name(name)),
            }
            rest = tail;
        } else if let Some(after) = rest.strip_prefix('[') {
            let end = find_closing_bracket(after)?;
            steps.push(parse_bracket(after[..end].trim())?);
            rest = &after[end + 1..];
        } else if steps.is_empty() {
            let (name, tail) = name(rest);
            steps.push(PathSegment::Name(name));
            rest = tail;
        } else {
            return None;
        }
    }
    Some(steps)
}

fn name(text: &str) -> (String, &str) {
    let mut out = String::new();
    let mut chars = text.char_indices();
    while let Some((at, c)) = chars.next() {
        match c {
            '\\' => out.extend(chars.next().map(|(_, c)| c)),
            '.' | '[' => return (out, &text[at..]),
            _ => out.push(c),
        }
    }
    (out, "")
}

/// Finds the closing bracket, skipping quoted text and nested brackets.
fn find_closing_bracket(text: &str) -> Option<usize> {
    let mut quote = None;
    let mut depth = 0;
    for (at, c) in text.char_indices() {
        match (quote, c) {
            (Some(open), c) if open == c => quote = None,
            (Some(_), _) => {}
            (None, '\'' | '"') => quote = Some(c),
            (None, '[') => depth += 1,
            (None, ']') if depth > 0 => depth -= 1,
            (None, ']') => return Some(at),
            _ => {}
        }
    }
    None
}

fn parse_bracket(text: &str) -> Option<PathSegment> {
    if text == "*" {
        return Some(PathSegment::All);
    }
    if let Some(name) = quoted(text) {
        return Some(PathSegment::Name(name.to_owned()));
    }
    if let Some(filter) = text.strip_prefix("?(").and_then(|rest| rest.strip_suffix(')')) {
        let (path, value, equal) = match (filter.split_once("=="), filter.split_once("!=")) {
            (Some((path, value)), _) => (path, value, true),
            (None, Some((path, value))) => (path, value, false),
            (None, None) => return None,
        };
        let path = path.trim().strip_prefix('@')?;
        let names = steps(path)?
            .into_iter()
            .map(|step| if let PathSegment::Name(name) = step { Some(name) } else { None });
        let value = value.trim();
        return Some(PathSegment::Where(
            names.collect::<Option<_>>()?,
            quoted(value).unwrap_or(value).to_owned(),
            equal,
        ));
    }
    text.parse().ok().map(PathSegment::Index)
}

fn quoted(text: &str) -> Option<&str> {
    ['\'', '"'].iter().find_map(|quote| text.strip_prefix(*quote)?.strip_suffix(*quote))
}

#[cfg(test)]
mod tests {
    use super::{find, is_valid, set};
    use proptest::prelude::*;
    use serde_json::json;

    #[test]
    fn paths_select_the_expected_values() {
        let value = json!({
            "spec": {"replicas": 3, "a.b/c": "x", "list": [{"n": 1}, {"n": 2}]},
            "status": {
                "conditions": [
                    {"type": "Ready", "status": "True"},
                    {"type": "Synced", "status": "False"},
                ]
            },
        });
        let table = [
            (".spec.replicas", json!([3])),
            ("{.spec.replicas}", json!([3])),
            (".spec['a.b/c']", json!(["x"])),
            (".spec.a\\.b/c", json!(["x"])),
            (".spec.list[*].n", json!([1, 2])),
            (".spec.list[-1].n", json!([2])),
            (".status.conditions[?(@.type==\"Ready\")].status", json!(["True"])),
            (".status.conditions[?(@.type=='Synced')].status", json!(["False"])),
            (".status.conditions[?(@.type!='Ready')].type", json!(["Synced"])),
            (".nope.deep", json!([])),
        ];
        for (path, expected) in table {
            assert_eq!(json!(find(path, &value)), expected, "{path}");
        }
    }

    #[test]
    fn plain_paths_can_be_written() {
        let mut value = json!({});
        assert!(set(".spec.replicas", &mut value, json!(2)));
        assert_eq!(value, json!({"spec": {"replicas": 2}}));
        assert!(
            !set(".spec.replicas.x", &mut value, json!(1)) && !set(".a[0]", &mut value, json!(1))
        );
        assert!(is_valid(".a.b") && !is_valid("a") && !is_valid(".a[") && !is_valid(".a..b"));
    }

    proptest! {
        #[test]
        fn arbitrary_paths_do_not_panic(path in "[.a\\[\\]?()@='\"*0-9\\\\{}$ü-]{0,24}") {
            let _ = find(&path, &json!({"a": [{"a": 1}]}));
        }
    }
}
