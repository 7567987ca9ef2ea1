//! Validation of resource names and quantities.
use crate::quantity::{Quantity, thousandths};
use crate::validation::checks::invalid_each;
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use serde_json::Value;

/// Resources whose quantities must be integers.
const INTEGER_RESOURCES: [&str; 8] = [
    "pods",
    "services",
    "resourcequotas",
    "replicationcontrollers",
    "secrets",
    "configmaps",
    "persistentvolumeclaims",
    "services.nodeports",
];
const NOT_NEGATIVE: &str = "must be greater than or equal to 0";

/// Validates the name of a resource that a container requests.
pub(crate) fn validate_container_resource_name(name: &str, path: &str, errors: &mut FieldErrors) {
    invalid_each(path, name, names::qualified(name), errors);
    if name.contains('/') {
        if !name.contains("kubernetes.io/") && format!("requests.{name}").len() > 253 {
            errors.invalid_text(path, name, "doesn't follow extended resource name standard");
        }
    } else if !name.is_empty()
        && !matches!(name, "cpu" | "memory" | "ephemeral-storage" | "storage")
        && !name.starts_with("hugepages-")
    {
        errors.invalid_text(path, name, "must be a standard resource type or fully qualified");
        errors.invalid_text(path, name, "must be a standard resource for containers");
    } else if name == "storage" {
        errors.invalid_text(path, name, "must be a standard resource for containers");
    }
}

/// Checks that a quantity is not negative, and is an integer if the resource requires that.
pub(crate) fn validate_quantity(
    resource: &str,
    amount: &Value,
    path: &str,
    errors: &mut FieldErrors,
) {
    let amount = amount.as_str().unwrap_or_default();
    if Quantity::parse(amount).is_ok_and(|amount| amount.is_negative()) {
        errors.invalid_text(path, amount, NOT_NEGATIVE);
    }
    let extended = resource.contains('/')
        && !resource.starts_with("requests.")
        && !resource.contains("kubernetes.io/");
    let counted =
        INTEGER_RESOURCES.contains(&resource) || resource.starts_with("count/") || extended;
    if counted && thousandths(amount) % 1_000 != 0 {
        errors.invalid_text(path, amount, "must be an integer");
    }
}

/// Whether two values are equal, apart from the units of their requests and limits.
pub(crate) fn equivalent(old: &Value, new: &Value) -> bool {
    match (old, new) {
        (Value::Array(old), Value::Array(new)) => {
            old.len() == new.len() && old.iter().zip(new).all(|(old, new)| equivalent(old, new))
        }
        _ => same_fields(old, new, |name, old, new| match name {
            "requests" | "limits" => same_fields(old, new, |_, old, new| same_amount(old, new)),
            _ => equivalent(old, new),
        }),
    }
}

fn same_fields(old: &Value, new: &Value, same: fn(&str, &Value, &Value) -> bool) -> bool {
    let (Some(old), Some(new)) = (old.as_object(), new.as_object()) else { return old == new };
    old.len() == new.len()
        && old.iter().all(|(name, old)| new.get(name).is_some_and(|new| same(name, old, new)))
}

fn same_amount(old: &Value, new: &Value) -> bool {
    let parse = |amount: &Value| Quantity::parse(amount.as_str()?).ok();
    old == new || parse(old).zip(parse(new)).is_some_and(|(old, new)| old.minus(new).is_zero())
}
