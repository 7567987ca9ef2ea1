//! VolumeAttributesClass: driver parameters that can be changed on an existing volume.
use crate::kinds::storage::storage_class;
use crate::kinds::strategy::Strategy;
use crate::validation::errors::FieldErrors;
use serde_json::Value;

pub const STRATEGY: Strategy = Strategy {
    resource: "volumeattributesclasses.storage.k8s.io",
    validate: |_, object, errors| validate(object, errors),
    validate_update: |_, old, new, errors| validate_update(old, new, errors),
    ..Strategy::NONE
};

fn validate(value: &Value, errors: &mut FieldErrors) {
    storage_class::validate_provisioner(value, "driverName", errors);
    storage_class::validate_parameters(value, false, errors);
}

fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    storage_class::forbid_updates(old, new, &["driverName", "parameters"], errors);
}
