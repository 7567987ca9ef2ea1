//! The functions of Kubernetes' base environment (upstream: `cel/environment/base.go`).
mod conversions;
mod format;
pub(crate) mod lists;
mod network;
mod optionals;
pub(crate) mod regex;
mod semver;
mod strings;
pub(crate) mod url;

use crate::function::{Function, Library};
use crate::value::Value;

pub(crate) static ALL: [&Library; 8] = [
    &conversions::LIBRARY,
    &lists::LIBRARY,
    &network::LIBRARY,
    &optionals::LIBRARY,
    &regex::LIBRARY,
    &semver::LIBRARY,
    &strings::LIBRARY,
    &url::LIBRARY,
];

pub(crate) static JSON_PATCH: Library = Library {
    functions: &[Function::global("jsonpatch.escapeKey", 1, |only, meter| {
        Value::new_string(&only[0].as_str()?.replace('~', "~0").replace('/', "~1"), meter)
    })],
    methods: &[],
};
