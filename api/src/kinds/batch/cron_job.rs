//! CronJob: creates Jobs on a schedule.
pub mod schedule;

use crate::kinds::batch::cron_job::schedule::CronSchedule;
use crate::kinds::batch::job;
use crate::kinds::core::pod;
use crate::kinds::field_setters::{object_mut, set};
use crate::kinds::strategy::Strategy;
use crate::table::cells;
use crate::table::column::Column;
use crate::unstructured::text;
use crate::validation::checks::{
    go_selector, invalid_each, invalid_formatted, not_negative, one_of,
};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use model::revision::Millis;
use serde_json::{Value, json};

pub const STRATEGY: Strategy = Strategy {
    resource: "cronjobs.batch",
    default: |_, object| default(object_mut(object, "spec")),
    validate: |_, object, errors| validate(&object["spec"], errors),
    validate_create: |_, object, errors| validate_create(object, errors),
    validate_update: |_, old, new, errors| validate_update(&old["spec"], &new["spec"], errors),
    columns: COLUMNS,
    pod_template: Some("spec.jobTemplate.spec.template"),
    generation: true,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("Schedule", "The schedule in cron format.", |object, _| {
        cells::text_or(&object["spec"]["schedule"], "")
    }),
    Column::text("Timezone", "The time zone of the schedule.", |object, _| {
        cells::text_or(&object["spec"]["timeZone"], "<none>")
    }),
    Column::text("Suspend", "Whether Job creation is suspended.", |object, _| {
        cells::flag(&object["spec"]["suspend"])
    }),
    Column::integer("Active", "The number of active Jobs.", |object| {
        cells::count(&object["status"]["active"])
    }),
    Column::text("Last Schedule", "The time since a Job was last scheduled.", |object, now| {
        last_schedule_cell(object, now)
    }),
    Column::AGE,
    Column::text("Containers", "The container names.", |object, _| {
        cells::join_field(
            &object["spec"]["jobTemplate"]["spec"]["template"]["spec"]["containers"],
            "name",
        )
    })
    .wide(),
    Column::text("Images", "The container images.", |object, _| {
        cells::join_field(
            &object["spec"]["jobTemplate"]["spec"]["template"]["spec"]["containers"],
            "image",
        )
    })
    .wide(),
    Column::text("Selector", "The label selector for pods.", |object, _| {
        cells::selector(&object["spec"]["jobTemplate"]["spec"]["selector"])
    })
    .wide(),
];

/// The names of a CronJob's Jobs add a time suffix, which must also fit.
const CRON_NAME_BYTES_MAX: usize = 52;

fn default(spec: &mut Value) {
    set(spec, "concurrencyPolicy", json!("Allow"));
    set(spec, "suspend", json!(false));
    set(spec, "successfulJobsHistoryLimit", json!(3));
    set(spec, "failedJobsHistoryLimit", json!(1));
    let job = object_mut(object_mut(spec, "jobTemplate"), "spec");
    job::default_pod_failure_policy(job);
    pod::defaults::default_template(object_mut(job, "template"));
}

fn validate(spec: &Value, errors: &mut FieldErrors) {
    validate_schedule(spec, errors);
    not_negative(spec, "spec", &["startingDeadlineSeconds"], errors);
    let policies = ["Allow", "Forbid", "Replace"];
    one_of("spec.concurrencyPolicy", text(spec, "concurrencyPolicy"), &policies, errors);
    let inner = &spec["jobTemplate"]["spec"];
    job::validate_spec(inner, "spec.jobTemplate.spec", errors);
    if !inner["selector"].is_null() {
        let detail = "`selector` will be auto-generated";
        invalid_formatted(
            "spec.jobTemplate.spec.selector",
            &go_selector(&inner["selector"]),
            detail,
            errors,
        );
    }
    if inner["manualSelector"] == true {
        errors.unsupported_unsorted(
            "spec.jobTemplate.spec.manualSelector",
            &true.into(),
            &["nil", "false"],
        );
    }
    not_negative(spec, "spec", &["successfulJobsHistoryLimit", "failedJobsHistoryLimit"], errors);
}

/// Validates `spec.schedule`.
fn validate_schedule(spec: &Value, errors: &mut FieldErrors) {
    let expression = text(spec, "schedule");
    let zone = spec["timeZone"].as_str();
    if expression.is_empty() {
        errors.required("spec.schedule", "");
    } else if expression.contains("TZ") {
        let detail = match zone {
            Some(_) => "cannot use both timeZone field and TZ or CRON_TZ in schedule",
            None => "cannot use TZ or CRON_TZ in schedule, use timeZone field instead",
        };
        errors.invalid_text("spec.schedule", expression, detail);
    } else if let Err(detail) = CronSchedule::parse(expression) {
        errors.invalid_text("spec.schedule", expression, &detail);
    }
}

/// Validates `spec.timeZone`.
fn validate_time_zone(spec: &Value, errors: &mut FieldErrors) {
    let (Some(zone), field) = (spec["timeZone"].as_str(), "spec.timeZone") else { return };
    let file = |part: &str| {
        let spelt =
            part.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_+".contains(&byte));
        spelt
            && (1..=14).contains(&part.len())
            && !matches!(part, "." | "..")
            && !part.starts_with('-')
    };
    if zone.is_empty() {
        errors.invalid_text(field, zone, "timeZone must be nil or non-empty string");
        return;
    }
    if zone.split('/').all(file) && zone.eq_ignore_ascii_case("local") {
        let detail =
            "timeZone must be an explicit time zone as defined in https://www.iana.org/time-zones";
        errors.invalid_text(field, zone, detail);
    }
    if zone != "Local" && schedule::zone(zone).is_none() {
        errors.invalid_text(field, zone, &format!("unknown time zone {zone}"));
    }
}

fn validate_create(value: &Value, errors: &mut FieldErrors) {
    validate_time_zone(&value["spec"], errors);
    let name = text(&value["metadata"], "name");
    if name.len() > CRON_NAME_BYTES_MAX && names::subdomain(name).is_empty() {
        let detail = format!("must be no more than {CRON_NAME_BYTES_MAX} characters");
        invalid_each("metadata.name", name, vec![detail], errors);
    }
}

/// The time zone is validated only if it changed.
fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    if old["timeZone"] != new["timeZone"] {
        validate_time_zone(new, errors);
    }
}

fn last_schedule_cell(cron_job: &Value, now: Millis) -> String {
    let time = &cron_job["status"]["lastScheduleTime"];
    if time.is_null() { "<none>".into() } else { cells::since(time, now) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_schedule_must_be_valid_cron_syntax() {
        let table = [
            (json!({"schedule": "*/5 0-3 1 jan,feb mon"}), ""),
            (json!({"schedule": "@daily"}), ""),
            (json!({"schedule": "@every 1h"}), ""),
            (json!({"schedule": "* * * * *", "timeZone": "Europe/Berlin"}), ""),
            (json!({}), "spec.schedule: Required value"),
            (
                json!({"schedule": "x y"}),
                "spec.schedule: Invalid value: \"x y\": expected exactly 5 fields, found 2: [x y]",
            ),
            (
                json!({"schedule": "* * * * 99"}),
                "spec.schedule: Invalid value: \"* * * * 99\": end of range (99) above maximum \
                 (6): 99",
            ),
            (
                json!({"schedule": "TZ=UTC * * * * *"}),
                "cannot use TZ or CRON_TZ in schedule, use timeZone field instead",
            ),
            (
                json!({"schedule": "* * * * *", "timeZone": "Local"}),
                "must be an explicit time zone",
            ),
            (
                json!({"schedule": "* * * * *", "timeZone": "Foo/Bar"}),
                "spec.timeZone: Invalid value: \"Foo/Bar\": unknown time zone Foo/Bar",
            ),
            (json!({"schedule": "* * * * *", "timeZone": "../UTC"}), "unknown time zone ../UTC"),
            (json!({"schedule": "* * * * *", "timeZone": "Etc/GMT+5"}), ""),
            (json!({"schedule": "* * * * *", "timeZone": "UTC"}), ""),
            (json!({"schedule": "* * * * *", "timeZone": ""}), "must be nil or non-empty string"),
        ];
        for (spec, want) in table {
            let mut errors = FieldErrors::default();
            validate_schedule(&spec, &mut errors);
            validate_time_zone(&spec, &mut errors);
            let messages: Vec<String> = errors
                .causes
                .iter()
                .map(|cause| format!("{}: {}", cause.field, cause.message))
                .collect();
            assert_eq!(messages.len(), usize::from(!want.is_empty()), "{spec}: {messages:?}");
            assert!(messages.concat().contains(want), "{spec}: {messages:?}");
        }
    }
}
