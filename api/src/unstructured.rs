//! Reads and sets fields of JSON objects by path (upstream: `unstructured`). A missing field reads
//! as empty.
use serde_json::{Map, Value};

static NULL: Value = Value::Null;

/// Returns the value at `path`, or null. A path is the name of one field, or a JSON pointer
/// (RFC 6901) if it is empty or begins with a slash.
pub fn at<'a>(value: &'a Value, path: &str) -> &'a Value {
    let found = match path.strip_prefix('/') {
        None if !path.is_empty() => value.get(path),
        // `pointer` allocates twice for each step.
        Some(steps) if !steps.bytes().any(|byte| byte == b'~' || byte.is_ascii_digit()) => {
            steps.split('/').try_fold(value, |value, name| value.get(name))
        }
        _ => value.pointer(path),
    };
    found.unwrap_or(&NULL)
}

/// Returns the string at `path`, or an empty string.
pub fn text<'a>(value: &'a Value, path: &str) -> &'a str {
    at(value, path).as_str().unwrap_or("")
}

pub fn number(value: &Value, path: &str) -> Option<i64> {
    at(value, path).as_i64()
}

pub fn flag(value: &Value, path: &str) -> bool {
    at(value, path).as_bool().unwrap_or(false)
}

/// Returns the array at `path`, or an empty slice.
pub fn items<'a>(value: &'a Value, path: &str) -> &'a [Value] {
    elements(at(value, path))
}

/// Returns an empty slice if the value is no array.
pub fn elements(array: &Value) -> &[Value] {
    array.as_array().map_or(&[], Vec::as_slice)
}

/// Sets the field at `path` and creates missing parent objects.
pub fn set(value: &mut Value, path: &[&str], new: impl Into<Value>) {
    let mut current = value;
    for step in path {
        if !current.is_object() {
            *current = Value::Object(Map::new());
        }
        current = &mut current[*step];
    }
    *current = new.into();
}

/// Removes the field at `path`, if it exists.
pub fn unset(value: &mut Value, path: &[&str]) {
    let Some((last, parents)) = path.split_last() else { return };
    let mut current = value;
    for step in parents {
        match current.get_mut(*step) {
            Some(next) => current = next,
            None => return,
        }
    }
    if let Some(map) = current.as_object_mut() {
        map.remove(*last);
    }
}

/// The annotation `name`; empty if there is none.
pub fn annotation<'a>(value: &'a Value, name: &str) -> &'a str {
    at(value, "/metadata/annotations").get(name).and_then(Value::as_str).unwrap_or("")
}

/// Increments `metadata.generation`, as the API server does when a client changes the spec.
pub fn bump_generation(value: &mut Value) {
    let generation = number(value, "/metadata/generation").unwrap_or(0);
    set(value, &["metadata", "generation"], generation + 1);
}

/// Resolves an `IntOrString`: an integer, or a percentage of `whole` that is rounded up or down.
pub fn share(value: &Value, whole: i64, up: bool) -> Option<i64> {
    match value {
        Value::Number(number) => number.as_i64(),
        Value::String(text) => {
            let percent: i64 = text.strip_suffix('%')?.parse().ok()?;
            let parts = percent.checked_mul(whole)?;
            Some(if up {
                parts.div_euclid(100) + i64::from(parts.rem_euclid(100) != 0)
            } else {
                parts.div_euclid(100)
            })
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn percentages_round_in_the_requested_direction() {
        for (value, whole, up, want) in [
            (json!("25%"), 3, true, Some(1)),
            (json!("25%"), 3, false, Some(0)),
            (json!("100%"), 7, true, Some(7)),
            (json!(2), 9, true, Some(2)),
            (json!("x"), 9, true, None),
            (json!("9223372036854775807%"), 9, true, None),
        ] {
            assert_eq!(share(&value, whole, up), want, "{value} of {whole}");
        }
    }

    #[test]
    fn set_creates_parents_and_unset_ignores_missing_ones() {
        let mut value = json!({"a": 1});
        set(&mut value, &["b", "c"], 2);
        unset(&mut value, &["x", "y"]);
        unset(&mut value, &["a"]);
        assert_eq!(value, json!({"b": {"c": 2}}));
    }
}
