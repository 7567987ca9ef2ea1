//! CSIStorageCapacity: the free capacity of a storage class in one topology segment.
use crate::kinds::strategy::Strategy;
use crate::quantity::Quantity;
use crate::unstructured::text;
use crate::validation::checks::{immutable, invalid_each};
use crate::validation::errors::FieldErrors;
use crate::validation::{labels, names};
use serde_json::Value;

pub const STRATEGY: Strategy = Strategy {
    resource: "csistoragecapacities.storage.k8s.io",
    validate: |_, object, errors| validate(object, errors),
    validate_update: |_, old, new, errors| validate_update(old, new, errors),
    unconditional_update: false,
    ..Strategy::NONE
};

fn validate(value: &Value, errors: &mut FieldErrors) {
    if value["nodeTopology"].is_object() {
        labels::validate_selector(&value["nodeTopology"], "nodeTopology", errors);
    }
    let class = text(value, "storageClassName");
    invalid_each("storageClassName", class, names::subdomain(class), errors);
    let amount = text(value, "capacity");
    if Quantity::parse(amount).is_ok_and(|amount| amount.is_negative()) {
        errors.invalid_text("capacity", amount, "must be greater than or equal to 0");
    }
}

fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    for field in ["nodeTopology", "storageClassName"] {
        immutable(&old[field], &new[field], field, errors);
    }
}
