//! Subresources whose body is the whole object but which change only a part of it, such as
//! `/status`.
use crate::admission::AdmissionChain;
use api::kind::Kind;
use api::kinds;
use serde_json::Value;

/// Whether `name` is such a subresource of `kind` and supports `verb`.
#[must_use]
pub fn supports(kind: &Kind, name: &str, verb: &str) -> bool {
    let served = kind
        .subresource(name)
        .is_some_and(|found| found.verbs.iter().any(|known| &**known == verb));
    served && kinds::strategy(kind).subresource(name).name == name
}

/// Returns `old` with the fields of `requested` that the request's subresource may change.
pub(super) fn merge(admission: &AdmissionChain<'_>, old: &Value, requested: &Value) -> Value {
    let strategy =
        kinds::strategy(&admission.request.kind).subresource(&admission.request.target.subresource);
    let mut new = old.clone();
    admission.run(|admission, new| (strategy.copy_fields)(admission, requested, new), &mut new);
    copy_metadata(&mut new, requested, strategy.metadata);
    (strategy.reset_fields)(old, &mut new);
    new
}

/// Copies these maps or lists of the metadata from `new`; removes those that `new` lacks.
fn copy_metadata(object: &mut Value, new: &Value, fields: &[&str]) {
    let Some(meta) = object.get_mut("metadata").and_then(Value::as_object_mut) else { return };
    for field in fields {
        let requested = new.get("metadata").and_then(|meta| meta.get(*field));
        match requested.filter(|requested| requested.is_object() || requested.is_array()) {
            Some(requested) => meta.insert((*field).into(), requested.clone()),
            None => meta.remove(*field),
        };
    }
}
