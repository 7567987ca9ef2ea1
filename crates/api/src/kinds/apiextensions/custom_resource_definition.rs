//! CustomResourceDefinition: adds a kind to the API. The kinds that it defines are built in `kinds/custom.rs`.
mod approval;
mod conversion;
pub mod names;
pub(crate) mod validation;
mod version;

use crate::kinds::defaults::{object_mut, set};
use crate::kinds::strategy::Strategy;
use serde_json::{Value, json};

pub const STRATEGY: Strategy = Strategy {
    resource: "customresourcedefinitions.apiextensions.k8s.io",
    default: |_, object| default(object_mut(object, "spec")),
    unqualified_finalizers: true,
    validate: |_, object, errors| validation::validate(object, errors),
    validate_create: |_, object, errors| validation::validate_create(object, errors),
    validate_update: |_, old, new, errors| validation::validate_update(old, new, errors),
    ..Strategy::NONE
};

fn default(spec: &mut Value) {
    set(object_mut(spec, "conversion"), "strategy", json!("None"));
    let kind = spec["names"]["kind"].as_str().unwrap_or_default().to_owned();
    if !kind.is_empty() {
        let names = object_mut(spec, "names");
        set(names, "singular", json!(kind.to_lowercase()));
        set(names, "listKind", json!(format!("{kind}List")));
    }
}
