//! JSON Patch (RFC 6902) using the `json_patch` crate, with Kubernetes' extensions and limits on
//! operations, size and depth.
use crate::status::{Reason, Status};
use json_patch::PatchOperation;
use model::json::{depth, memory};
use model::limits::{
    DECODED_DOCUMENT_BYTES_MAX, OBJECT_BYTES_MAX, PATCH_OPERATIONS_MAX, PATCH_VALUES_MAX,
};
use serde_json::Value;

/// Applies a JSON Patch (RFC 6902).
///
/// # Errors
/// 400 for a malformed patch, 413 for too many operations, 422 if an operation fails (RFC 6902,
/// section 5).
pub fn apply(old: &Value, patch: &Value) -> Result<Value, Status> {
    apply_with(old, patch, |_, _| refused())
}

/// Like `apply`, but `explain` makes the error from the document and the operation that fails.
pub(crate) fn apply_with<E: From<Status>>(
    old: &Value,
    patch: &Value,
    explain: fn(&Value, &PatchOperation) -> E,
) -> Result<Value, E> {
    let Some(list) = patch.as_array() else {
        let message = "error decoding patch: a JSON patch is a list of operations";
        return Err(Status::bad_request(message).into());
    };
    if list.len() > PATCH_OPERATIONS_MAX {
        let message = format!(
            "The allowed maximum operations in a JSON patch is {PATCH_OPERATIONS_MAX}, got {}",
            list.len()
        );
        return Err(Status::new(413, Reason::RequestEntityTooLarge, message).into());
    }
    let mut new = old.clone();
    let mut copied = 0;
    let mut copied_memory = 0;
    let mut brought = 0;
    for operation in list {
        if !operation.is_object() {
            let message =
                "json: cannot unmarshal a value into Go value of type jsonpatch.Operation";
            return Err(Status::bad_request(message).into());
        }
        let operation = normalize(&new, operation);
        if tests_missing_field(&new, &operation) {
            continue;
        }
        let operation: PatchOperation = serde_json::from_value(operation).map_err(|_| refused())?;
        if let PatchOperation::Copy(copy) = &operation {
            let text = new.pointer(copy.from.as_str()).map(Value::to_string).unwrap_or_default();
            copied += text.len();
            if copied > OBJECT_BYTES_MAX {
                return Err(over_limit("copy", OBJECT_BYTES_MAX, "bytes").into());
            }
            copied_memory += memory::estimate(text.as_bytes());
            if copied_memory > DECODED_DOCUMENT_BYTES_MAX {
                let unit = "bytes of decoded values";
                return Err(over_limit("copy", DECODED_DOCUMENT_BYTES_MAX, unit).into());
            }
        }
        brought += check_depth(&new, &operation)?;
        if brought > PATCH_VALUES_MAX {
            return Err(over_limit("insert", PATCH_VALUES_MAX, "values").into());
        }
        json_patch::patch_unsafe(&mut new, std::slice::from_ref(&operation))
            .map_err(|_| explain(&new, &operation))?;
    }
    Ok(new)
}

/// Rewrites Kubernetes' extensions as plain RFC 6902: a negative index counts from the end of a
/// list, a `test` without a value tests for null, and a `replace` may add a field to an object.
fn normalize(document: &Value, operation: &Value) -> Value {
    let mut operation = operation.clone();
    let Some(fields) = operation.as_object_mut() else { return operation };
    let what = fields.get("op").and_then(Value::as_str).unwrap_or_default().to_owned();
    if what == "test" {
        fields.entry("value").or_insert(Value::Null);
    }
    for field in ["path", "from"] {
        let Some(path) = fields.get(field).and_then(Value::as_str) else { continue };
        if path.contains("/-") {
            // An insertion can also target the position after the last item.
            let after =
                usize::from(field == "path" && matches!(what.as_str(), "add" | "copy" | "move"));
            let counted = resolve_negative_indices(document, path, after);
            fields.insert(field.into(), counted.into());
        }
    }
    let parent = fields.get("path").and_then(|path| Some(path.as_str()?.rsplit_once('/')?.0));
    if what == "replace" && parent.and_then(|at| document.pointer(at)).is_some_and(Value::is_object)
    {
        fields.insert("op".into(), "add".into());
    }
    operation
}

/// Replaces negative indices with absolute ones. An index that cannot be resolved is kept.
fn resolve_negative_indices(document: &Value, path: &str, after: usize) -> String {
    let mut counted = String::with_capacity(path.len());
    let mut at = Some(document);
    let mut parts = path.split('/').skip(1).peekable();
    while let Some(part) = parts.next() {
        let back = part.strip_prefix('-').and_then(|number| number.parse::<usize>().ok());
        let length = at
            .and_then(Value::as_array)
            .map(|list| list.len() + if parts.peek().is_none() { after } else { 0 });
        let index = back
            .zip(length)
            .and_then(|(back, length)| length.checked_sub(back))
            .filter(|_| back != Some(0));
        let part = index.map_or_else(|| part.to_owned(), |index| index.to_string());
        at = at.and_then(|value| value.pointer(&format!("/{part}")));
        counted.push('/');
        counted.push_str(&part);
    }
    counted
}

/// Whether the operation tests a missing field of an existing object for null. Clients use this to
/// check that a field is unset.
fn tests_missing_field(document: &Value, operation: &Value) -> bool {
    if operation["op"] != "test" || !operation["value"].is_null() {
        return false;
    }
    let Some(path) = operation["path"].as_str() else { return false };
    let Some((parent, _)) = path.rsplit_once('/') else { return false };
    document.pointer(path).is_none() && document.pointer(parent).is_some_and(Value::is_object)
}

/// Rejects an operation whose result would nest too deeply. Returns the number of values that it
/// inserts.
fn check_depth(document: &Value, operation: &PatchOperation) -> Result<usize, Status> {
    let (path, value) = match operation {
        PatchOperation::Add(add) => (&add.path, Some(&add.value)),
        PatchOperation::Replace(replace) => (&replace.path, Some(&replace.value)),
        PatchOperation::Copy(copy) => (&copy.path, document.pointer(copy.from.as_str())),
        PatchOperation::Move(from) => (&from.path, document.pointer(from.from.as_str())),
        PatchOperation::Remove(_) | PatchOperation::Test(_) => return Ok(0),
    };
    let (levels, count) = value.map_or((0, 0), depth::measure);
    if path.count() + levels > depth::LEVELS_MAX {
        return Err(over_limit("nest", depth::LEVELS_MAX, "levels"));
    }
    Ok(count)
}

fn over_limit(verb: &str, limit: usize, unit: &str) -> Status {
    Status::new(422, Reason::Invalid, format!("a JSON patch may {verb} at most {limit} {unit}"))
}

/// Kubernetes gives no reason.
fn refused() -> Status {
    Status::new(
        422,
        Reason::Invalid,
        "the server rejected our request due to an error in our request",
    )
    .detailed()
}

#[cfg(test)]
mod tests {
    use super::apply;
    use serde_json::json;

    #[test]
    fn operations_apply_in_order() {
        let old = json!({"data": {"k": "w"}, "list": [1, 2]});
        let patch = json!([
            {"op": "add", "path": "/data/x", "value": "y"},
            {"op": "move", "from": "/data/k", "path": "/data/a~1b"},
            {"op": "remove", "path": "/list/0"},
            {"op": "add", "path": "/list/-", "value": 3},
            {"op": "test", "path": "/list/0", "value": 2},
        ]);
        assert_eq!(
            apply(&old, &patch),
            Ok(json!({"data": {"x": "y", "a/b": "w"}, "list": [2, 3]}))
        );
    }

    #[test]
    fn a_failing_patch_is_422_and_a_malformed_one_400() {
        let old = json!({"data": {}});
        let misfits = [
            json!([{"op": "test", "path": "/data/x", "value": 1}]),
            json!([{"op": "remove", "path": "/data/none"}]),
            json!([{"op": "replace", "path": "/no/where", "value": 1}]),
            json!([{"op": "fly"}]),
            json!([{"op": "add", "path": "no-slash", "value": 1}]),
            json!([{}]),
        ];
        for patch in misfits {
            assert_eq!(apply(&old, &patch).expect_err("does not apply").code, 422, "{patch}");
        }
        for patch in [json!({}), json!([5])] {
            assert_eq!(apply(&old, &patch).expect_err("no patch").code, 400, "{patch}");
        }
    }

    #[test]
    fn patches_behave_as_in_kubernetes() {
        let old = json!({"metadata": {"name": "x"}, "list": [1, 2, 3], "deep": [{"a": [1, 2]}]});
        let patch = json!([
            {"op": "test", "path": "/metadata/finalizers", "value": null},
            {"op": "test", "path": "/metadata/labels"},
            {"op": "remove", "path": "/list/-1"},
            {"op": "add", "path": "/list/-1", "value": 4},
            {"op": "replace", "path": "/list/-3", "value": 0},
            {"op": "remove", "path": "/deep/-1/a/-2"},
            {"op": "test", "path": "/list/-1", "value": 4},
            {"op": "replace", "path": "/deep/0/b", "value": 5},
        ]);
        let deep = json!([{"a": [2], "b": 5}]);
        let new = json!({"metadata": {"name": "x"}, "list": [0, 2, 4], "deep": deep});
        assert_eq!(apply(&old, &patch), Ok(new));
        for patch in [
            json!([{"op": "test", "path": "/metadata/name", "value": null}]),
            json!([{"op": "test", "path": "/none/finalizers", "value": null}]),
            json!([{"op": "remove", "path": "/list/-4"}]),
            json!([{"op": "remove", "path": "/list/-0"}]),
        ] {
            assert_eq!(apply(&old, &patch).expect_err("does not apply").code, 422, "{patch}");
        }
    }

    #[test]
    fn copies_cannot_grow_without_bound() {
        let old = json!({"a": "x".repeat(100_000)});
        let patch: Vec<_> = (0..30)
            .map(|at| json!({"op": "copy", "from": "", "path": format!("/c{at}")}))
            .collect();
        let refusal = apply(&old, &json!(patch)).expect_err("too large");
        assert_eq!(refusal.message, "a JSON patch may copy at most 1572864 bytes");
    }

    #[test]
    fn a_patch_cannot_nest_without_bound() {
        let copies: Vec<_> = (0..20)
            .map(|at| {
                json!({
                    "op": "copy", "from": "/a", "path": format!("/a{}", "/a".repeat(1 << at)),
                })
            })
            .collect();
        let half = model::json::depth::LEVELS_MAX / 2 + 40;
        let nested = (0..half).fold(json!({"a": 1}), |value, _| json!({"a": value}));
        let add =
            json!([{"op": "add", "path": format!("/a{}", "/a".repeat(half - 1)), "value": nested}]);
        let moved = json!([
            {"op": "add", "path": "/b", "value": nested},
            {"op": "move", "from": "/b", "path": format!("/a{}", "/a".repeat(half - 1))},
        ]);
        assert_eq!(apply(&json!({"a": {"a": 1}}), &json!(copies)).expect_err("too deep").code, 422);
        assert_eq!(apply(&nested, &add).expect_err("too deep").code, 422);
        assert_eq!(apply(&nested, &moved).expect_err("too deep").code, 422);
    }
}
