//! Subresources whose body is the whole object but which change only a part of it, such as
//! `/status`.
use api::kind::Kind;
use api::kinds;

/// Whether `name` is such a subresource of `kind` and supports `verb`.
#[must_use]
pub fn supports(kind: &Kind, name: &str, verb: &str) -> bool {
    let served = kind
        .subresource(name)
        .is_some_and(|found| found.verbs.iter().any(|known| &**known == verb));
    served && kinds::strategy(kind).subresource(name).name == name
}
