//! Validates updates of a Job's status (KEP-4368): counters never decrease, terminal conditions
//! remain, and conditions are consistent.
use crate::unstructured::{items, text};
use crate::validation::checks::{child_path, invalid_without_value, not_negative, number, texts};
use crate::validation::errors::FieldErrors;
use serde_json::Value;
use std::collections::BTreeSet;

/// The spec and status of the old or the new Job.
struct JobState<'a> {
    spec: &'a Value,
    status: &'a Value,
}

impl JobState<'_> {
    fn has(&self, condition: &str) -> bool {
        items(self.status, "conditions")
            .iter()
            .any(|entry| entry["type"] == condition && entry["status"] == "True")
    }

    fn finished(&self) -> bool {
        self.has("Complete") || self.has("Failed")
    }

    fn indexed(&self) -> bool {
        text(self.spec, "completionMode") == "Indexed"
    }
}

pub(crate) fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    let old = JobState { spec: &old["spec"], status: &old["status"] };
    let new = JobState { spec: &new["spec"], status: &new["status"] };
    let counts = ["active", "succeeded", "failed", "ready", "terminating"];
    not_negative(new.status, "status", &counts, errors);
    validate_uncounted(new.status, errors);
    validate_conditions(&old, &new, errors);
    validate_times(&old, &new, errors);
    validate_pod_counts(&old, &new, errors);
    validate_indexes(&old, &new, errors);
    validate_no_regression(&old, &new, errors);
}

fn report_invalid(detail: &str, errors: &mut FieldErrors) {
    invalid_without_value("status.conditions", detail, errors);
}

fn validate_uncounted(status: &Value, errors: &mut FieldErrors) {
    let mut seen = BTreeSet::new();
    for list in ["succeeded", "failed"] {
        for (index, uid) in texts(&status["uncountedTerminatedPods"], list).into_iter().enumerate()
        {
            let field = format!("status.uncountedTerminatedPods.{list}[{index}]");
            if uid.is_empty() {
                errors.invalid_text(field, uid, "must not be empty");
            } else if !seen.insert(uid) {
                errors.duplicate(field, &uid.into());
            }
        }
    }
}

fn validate_conditions(old: &JobState, new: &JobState, errors: &mut FieldErrors) {
    let turned = |condition: &str| old.has(condition) != new.has(condition);
    let complete = new.has("Complete");
    let failed = new.has("Failed");
    let met = new.has("SuccessCriteriaMet");
    if (turned("Complete") || turned("Failed")) && complete && failed {
        report_invalid("cannot set Complete=True and Failed=true conditions", errors);
    }
    if (turned("Complete") || turned("FailureTarget")) && complete && new.has("FailureTarget") {
        report_invalid("cannot set Complete=True and FailureTarget=true conditions", errors);
    }
    let failed_indexes = old.status["failedIndexes"] != new.status["failedIndexes"];
    if (turned("Failed") || failed_indexes) && failed && !new.has("FailureTarget") {
        report_invalid(
            "cannot set Failed=True condition without the FailureTarget=true condition",
            errors,
        );
    }
    if (turned("Complete") || turned("SuccessCriteriaMet")) && complete && !met {
        report_invalid(
            "cannot set Complete=True condition without the SuccessCriteriaMet=true condition",
            errors,
        );
    }
    if met && failed {
        report_invalid("cannot set SuccessCriteriaMet=True and Failed=true conditions", errors);
    }
    if met && new.has("FailureTarget") {
        report_invalid(
            "cannot set SuccessCriteriaMet=True and FailureTarget=true conditions",
            errors,
        );
    }
    if !new.spec["successPolicy"].is_null() && complete && !met {
        report_invalid(
            "cannot set Complete=True for Job with SuccessPolicy unless SuccessCriteriaMet=True",
            errors,
        );
    }
}

fn validate_times(old: &JobState, new: &JobState, errors: &mut FieldErrors) {
    let start = &new.status["startTime"];
    let end = &new.status["completionTime"];
    let start_changed = *start != old.status["startTime"];
    let end_changed = *end != old.status["completionTime"];
    let complete_changed = old.has("Complete") != new.has("Complete");
    let field = "status.completionTime";
    let complete = new.has("Complete");
    if complete_changed || end_changed {
        if !end.is_null() && !complete {
            errors.invalid(
                field,
                end,
                "cannot set completionTime when there is no Complete=True condition",
            );
        }
        if end.is_null() && complete {
            errors.required(field, "completionTime is required for Complete jobs");
        }
    }
    // Times are normalized, so they can be compared as text.
    if (start_changed || end_changed)
        && start.as_str().zip(end.as_str()).is_some_and(|(start, end)| end < start)
    {
        errors.invalid(field, end, "completionTime cannot be set before startTime");
    }
    let nothing_to_do = new.spec["suspend"] == true && new.spec["completions"] == 0;
    let finished_changed = old.finished() != new.finished();
    if (finished_changed || start_changed) && !nothing_to_do && start.is_null() && new.finished() {
        errors.required("status.startTime", "startTime is required for finished job");
    }
}

fn validate_pod_counts(old: &JobState, new: &JobState, errors: &mut FieldErrors) {
    let changed = |field: &str| old.status[field] != new.status[field];
    let finished_changed = old.finished() != new.finished();
    let active = number(new.status, "active");
    let finished = new.finished();
    if (finished_changed || changed("active")) && active > 0 && finished {
        errors.invalid("status.active", &active.into(), "active>0 is invalid for finished job");
    }
    let uncounted = &new.status["uncountedTerminatedPods"];
    let any = ["succeeded", "failed"].iter().any(|list| !items(uncounted, list).is_empty());
    if (finished_changed || changed("uncountedTerminatedPods")) && finished && any {
        let detail = "uncountedTerminatedPods needs to be empty for finished job";
        errors.invalid("status.uncountedTerminatedPods", uncounted, detail);
    }
    let ending = number(new.status, "terminating");
    let ready = number(new.status, "ready");
    if (finished_changed || changed("terminating")) && ending > 0 && finished {
        errors.invalid(
            "status.terminating",
            &ending.into(),
            "terminating>0 is invalid for finished job",
        );
    }
    if (changed("ready") || changed("active")) && ready > active {
        errors.invalid("status.ready", &ready.into(), "cannot set more ready pods than active");
    }
}

fn validate_indexes(old: &JobState, new: &JobState, errors: &mut FieldErrors) {
    let completed = &new.status["completedIndexes"];
    if *completed != old.status["completedIndexes"]
        && !new.indexed()
        && !text(new.status, "completedIndexes").is_empty()
    {
        let detail = "cannot set non-empty completedIndexes when non-indexed completion mode";
        errors.invalid("status.completedIndexes", completed, detail);
    }
    let failed = &new.status["failedIndexes"];
    let limited = !new.spec["backoffLimitPerIndex"].is_null();
    if *failed != old.status["failedIndexes"] && !limited && !failed.is_null() {
        let detail = "cannot set non-null failedIndexes when backoffLimitPerIndex is null";
        errors.invalid("status.failedIndexes", failed, detail);
    }
}

/// Terminal conditions cannot be removed, and counters cannot decrease.
fn validate_no_regression(old: &JobState, new: &JobState, errors: &mut FieldErrors) {
    for condition in ["Failed", "Complete", "FailureTarget"] {
        if old.has(condition) && !new.has(condition) {
            report_invalid(
                &format!("cannot disable the terminal {condition}=True condition"),
                errors,
            );
        }
    }
    let elastic = new.indexed() && new.spec["completions"] == new.spec["parallelism"];
    for field in ["failed", "succeeded"].into_iter().filter(|field| *field == "failed" || !elastic)
    {
        let now = number(new.status, field);
        if now < number(old.status, field) {
            errors.invalid(
                child_path("status", field),
                &now.into(),
                &format!("cannot decrease the {field} counter"),
            );
        }
    }
    let before = &old.status["completionTime"];
    let after = &new.status["completionTime"];
    if !before.is_null() && !after.is_null() && before != after {
        errors.invalid("status.completionTime", after, "completionTime cannot be mutated");
    }
    let before = &old.status["startTime"];
    let resumed = old.has("Suspended") && !new.has("Suspended");
    if !before.is_null()
        && *before != new.status["startTime"]
        && new.spec["suspend"] != true
        && !resumed
    {
        errors.required("status.startTime", "startTime cannot be removed for unsuspended job");
    }
    if old.has("SuccessCriteriaMet") && !new.has("SuccessCriteriaMet") {
        report_invalid("cannot disable the SuccessCriteriaMet=True condition", errors);
    }
    if old.has("Complete") && !old.has("SuccessCriteriaMet") && new.has("SuccessCriteriaMet") {
        report_invalid(
            "cannot set SuccessCriteriaMet=True for Job already has Complete=true conditions",
            errors,
        );
    }
}
