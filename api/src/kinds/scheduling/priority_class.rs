//! PriorityClass: gives a name to a pod priority.
use crate::kinds::field_setters::set;
use crate::kinds::strategy::{DeleteStrategy, Strategy};
use crate::table::cells;
use crate::table::column::Column;
use crate::unstructured::text;
use crate::validation::checks::{immutable, number, one_of, require_text};
use crate::validation::errors::FieldErrors;
use serde_json::{Value, json};

pub const STRATEGY: Strategy = Strategy {
    resource: "priorityclasses.scheduling.k8s.io",
    default: |_, object| default(object),
    validate: |_, object, errors| validate(object, errors),
    validate_create: |_, object, errors| validate_create(object, errors),
    validate_update: |_, old, new, errors| validate_update(old, new, errors),
    columns: COLUMNS,
    delete: DeleteStrategy { protection, ..DeleteStrategy::NONE },
    // Kubernetes never counts further.
    prepare: |_, class| {
        set(&mut class["metadata"], "generation", json!(1));
        Ok(())
    },
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::integer("Value", "The pod priority; higher is scheduled first.", |object| {
        number(object, "value")
    }),
    Column::text("Global-Default", "Whether this is the default class for pods.", |object, _| {
        cells::flag(&object["globalDefault"])
    }),
    Column::AGE,
    Column::text("PreemptionPolicy", "Whether pods may preempt other pods.", |object, _| {
        cells::text_or(&object["preemptionPolicy"], "")
    }),
];

/// The highest priority that is not reserved for the system.
const PRIORITY_MAX: i64 = 1_000_000_000;
const SYSTEM_CLASSES: [(&str, i64); 2] =
    [("system-node-critical", 2_000_001_000), ("system-cluster-critical", 2_000_000_000)];

fn default(value: &mut Value) {
    set(value, "preemptionPolicy", json!("PreemptLowerPriority"));
}

fn validate(value: &Value, errors: &mut FieldErrors) {
    let policy = require_text(value, "preemptionPolicy", "", errors);
    if !policy.is_empty() {
        one_of("preemptionPolicy", policy, &["Never", "PreemptLowerPriority"], errors);
    }
}

fn validate_create(value: &Value, errors: &mut FieldErrors) {
    let name = text(&value["metadata"], "name");
    let priority = number(value, "value");
    if name.starts_with("system-") {
        if !SYSTEM_CLASSES.contains(&(name, priority)) {
            let detail = "priority class names with 'system-' prefix are reserved for system use \
                only. error: ";
            let known = SYSTEM_CLASSES.iter().any(|(known, _)| *known == name);
            let error = if known {
                format!("value of {name} PriorityClass must be {}", system_priority(name))
            } else {
                format!("{name} is not a known system priority class")
            };
            errors.forbidden("metadata.name", &format!("{detail}{error}"));
        }
    } else if priority > PRIORITY_MAX {
        let detail = format!("maximum allowed value of a user defined priority is {PRIORITY_MAX}");
        errors.forbidden("value", &detail);
    }
}

fn system_priority(class: &str) -> i64 {
    SYSTEM_CLASSES.iter().find(|(name, _)| *name == class).map_or(0, |(_, value)| *value)
}

fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    if number(old, "value") != number(new, "value") {
        errors.forbidden("value", "may not be changed in an update.");
    }
    immutable(&old["preemptionPolicy"], &new["preemptionPolicy"], "preemptionPolicy", errors);
}

fn protection(name: &str) -> Option<&'static str> {
    SYSTEM_CLASSES
        .iter()
        .any(|(system, _)| *system == name)
        .then_some("this is a system priority class and cannot be deleted")
}
