//! Event: reports something that happened to an object. Events of `events.k8s.io` use this strategy
//! too: they are stored as core Events, and validation errors name the core fields.
use crate::kind::Kind;
use crate::kinds::events::event::CONVERSION;
use crate::kinds::selectable_fields::SelectableField;
use crate::kinds::strategy::{QuotaEvaluator, Strategy};
use crate::table::cells;
use crate::table::column::Column;
use crate::unstructured::text;
use crate::validation::checks::{child_path, immutable, invalid_each, number, require_text};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use model::revision::Millis;
use serde_json::Value;

pub const STRATEGY: Strategy = Strategy {
    resource: "events",
    validate_name,
    validate,
    validate_create,
    validate_update,
    conversion: Some(CONVERSION),
    selectable_fields: &[
        SelectableField::at("involvedObject.apiVersion"),
        SelectableField::at("involvedObject.fieldPath"),
        SelectableField::at("involvedObject.kind"),
        SelectableField::at("involvedObject.name"),
        SelectableField::at("involvedObject.namespace"),
        SelectableField::at("involvedObject.resourceVersion"),
        SelectableField::at("involvedObject.uid"),
        SelectableField::at("reason"),
        SelectableField::at("reportingComponent"),
        SelectableField::computed("source", source_field),
        SelectableField::at("type"),
    ],
    columns: COLUMNS,
    quota: QuotaEvaluator::Exempt,
    create_on_update: true,
    unqualified_finalizers: true,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::text("Last Seen", "The time since the last occurrence.", |object, now| {
        time_cell(object, true, now)
    }),
    Column::text("Type", "The type of the event.", |object, _| cells::text_or(&object["type"], "")),
    Column::text("Reason", "The reason for the event.", |object, _| {
        cells::text_or(&object["reason"], "")
    }),
    Column::text("Object", "The object that the event is about.", |object, _| object_cell(object)),
    Column::text("Subobject", "The affected part of the object.", |object, _| {
        cells::text_or(&object["involvedObject"]["fieldPath"], "")
    })
    .wide(),
    Column::text("Source", "The component that reported the event.", |object, _| {
        source_cell(object)
    })
    .wide(),
    Column::text("Message", "The description of the event.", |object, _| {
        cells::text_or(&object["message"], "")
    }),
    Column::text("First Seen", "The time since the first occurrence.", |object, now| {
        time_cell(object, false, now)
    })
    .wide(),
    Column::text("Count", "The number of occurrences.", |object, _| count_cell(object)).wide(),
    Column::NAME.wide(),
];

const SHORT_MAX: usize = 128;
const NOTE_MAX: usize = 1_024;
/// Fields that are immutable through events.k8s.io: the stored name, and the name in errors.
const IMMUTABLE_FIELDS: [(&str, &str); 12] = [
    ("involvedObject", "involvedObject"),
    ("reason", "reason"),
    ("message", "message"),
    ("source", "source"),
    ("firstTimestamp", "firstTimestamp"),
    ("lastTimestamp", "lastTimestamp"),
    ("count", "count"),
    ("type", "type"),
    ("action", "action"),
    ("related", "related"),
    ("reportingComponent", "reportingController"),
    ("reportingInstance", "reportingInstance"),
];

/// Validates an event in the format of `kind`.
fn validate(kind: &Kind, value: &Value, errors: &mut FieldErrors) {
    let event = CONVERSION.storage_form(kind, value);
    let namespace = text(&event["metadata"], "namespace");
    let about = text(&event["involvedObject"], "namespace");
    let mismatch = |errors: &mut FieldErrors| {
        errors.invalid_text("involvedObject.namespace", about, "does not match event.namespace");
    };
    if event["eventTime"].is_null() {
        let fits =
            if about.is_empty() { matches!(namespace, "" | "default") } else { namespace == about };
        if !fits {
            mismatch(errors);
        }
    } else {
        if about.is_empty() && !matches!(namespace, "default" | "kube-system") {
            mismatch(errors);
        }
        let reporter = text(&event, "reportingComponent");
        let field =
            if kind.group.is_empty() { "reportingComponent" } else { "reportingController" };
        if reporter.is_empty() {
            errors.required(field, "");
        }
        invalid_each(field, reporter, names::qualified(reporter), errors);
        for field in ["reportingInstance", "action", "reason"] {
            require_text(&event, field, "", errors);
            validate_length(&event, field, SHORT_MAX, errors);
        }
        validate_length(&event, "message", NOTE_MAX, errors);
    }
    invalid_each("namespace", namespace, names::subdomain(namespace), errors);
}

fn validate_length(event: &Value, field: &str, max: usize, errors: &mut FieldErrors) {
    if text(event, field).len() > max {
        errors.invalid_text(field, "", &format!("can have at most {max} characters"));
    }
}

/// The additional requirements of events.k8s.io for a new event.
fn validate_create(kind: &Kind, value: &Value, errors: &mut FieldErrors) {
    if kind.group.is_empty() {
        return;
    }
    let event = CONVERSION.storage_form(kind, value);
    validate_series(&event, errors);
    if event["eventTime"].is_null() {
        errors.required("eventTime", "");
    }
    let kind = text(&event, "type");
    if !matches!(kind, "Normal" | "Warning") {
        errors.invalid_text("type", "", &format!("has invalid value: {kind}"));
    }
    for field in ["firstTimestamp", "lastTimestamp", "count"] {
        if !event[field].is_null() && event[field] != 0 {
            errors.invalid_text(field, "", "needs to be unset");
        }
    }
    if ["component", "host"].iter().any(|field| !text(&event["source"], field).is_empty()) {
        errors.invalid_text("source", "", "needs to be unset");
    }
}

fn validate_series(event: &Value, errors: &mut FieldErrors) {
    let series = &event["series"];
    if !series.is_object() {
        return;
    }
    if number(series, "count") < 2 {
        errors.invalid_text("series.count", "", "should be at least 2");
    }
    if series["lastObservedTime"].is_null() {
        errors.required(child_path("series", "lastObservedTime"), "");
    }
}

/// Through events.k8s.io, only `series` may change.
fn validate_update(kind: &Kind, old: &Value, new: &Value, errors: &mut FieldErrors) {
    if kind.group.is_empty() {
        return;
    }
    let old = CONVERSION.storage_form(kind, old);
    let new = CONVERSION.storage_form(kind, new);
    if old["series"] != new["series"] {
        validate_series(&new, errors);
    }
    for (field, path) in IMMUTABLE_FIELDS {
        immutable(&old[field], &new[field], path, errors);
    }
    // Times are normalized, so equal times have equal text.
    immutable(&old["eventTime"], &new["eventTime"], "eventTime", errors);
}

/// The core group accepts more names than `events.k8s.io`.
fn validate_name(kind: &Kind, name: &str) -> Vec<String> {
    if kind.group.is_empty() { names::path_segment(name) } else { names::subdomain(name) }
}

/// The value of the field selector `source`: the source component, or else the reporting component.
fn source_field(event: &Value) -> String {
    match text(&event["source"], "component") {
        "" => text(event, "reportingComponent").into(),
        component => component.into(),
    }
}

fn time_cell(event: &Value, last: bool, now: Millis) -> String {
    let stamp = |name: &str| Some(&event[name]).filter(|stamp| stamp.is_string());
    let first = stamp("firstTimestamp").or_else(|| stamp("eventTime"));
    let newest = Some(&event["series"]["lastObservedTime"])
        .filter(|stamp| stamp.is_string())
        .or_else(|| stamp("lastTimestamp"));
    let found = if last { newest.or(first) } else { first };
    cells::since(found.unwrap_or(&Value::Null), now)
}

fn source_cell(event: &Value) -> String {
    let component = cells::scalar(&event["source"]["component"])
        .or_else(|| cells::scalar(&event["reportingComponent"]))
        .unwrap_or_default();
    let host = cells::scalar(&event["source"]["host"])
        .or_else(|| cells::scalar(&event["reportingInstance"]));
    host.map_or_else(|| component.clone(), |host| format!("{component}, {host}"))
}

fn object_cell(event: &Value) -> String {
    let object = &event["involvedObject"];
    let kind = text(object, "kind").to_lowercase();
    match cells::scalar(&object["name"]) {
        Some(name) => format!("{kind}/{name}"),
        None => kind,
    }
}

fn count_cell(event: &Value) -> String {
    let count = event["series"]["count"].as_i64().or_else(|| event["count"].as_i64()).unwrap_or(1);
    count.max(1).to_string()
}
