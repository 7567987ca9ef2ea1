//! The selector and the labels that a Job gets from its uid and name (Kubernetes'
//! `generateSelector`).
use crate::kinds::field_setters::{object_mut, set};
use crate::selector::LabelSelector;
use crate::validation::checks::{go_map, go_selector, invalid_formatted};
use crate::validation::errors::FieldErrors;
use serde_json::{Map, Value};

const UID_LABEL: &str = "batch.kubernetes.io/controller-uid";
/// Each label with its field of the metadata. The short ones are from before Kubernetes 1.27.
const LABELS: [(&str, &str); 4] = [
    ("controller-uid", "uid"),
    ("job-name", "name"),
    (UID_LABEL, "uid"),
    ("batch.kubernetes.io/job-name", "name"),
];

/// Adds the missing labels and the selector to a Job that has its uid, unless `manualSelector` is
/// set. A Job whose labels are those of its template gets the new ones too.
pub fn generate(job: &mut Value) {
    if job["spec"]["manualSelector"] == true {
        return;
    }
    let generated = generated_labels(job);
    if job["metadata"]["labels"] == *template_labels(job) {
        job["metadata"]["labels"].take();
    }

    let spec = object_mut(job, "spec");
    let selected = object_mut(object_mut(spec, "selector"), "matchLabels");
    set(selected, UID_LABEL, generated[UID_LABEL].clone());
    let labels = object_mut(object_mut(object_mut(spec, "template"), "metadata"), "labels");
    for (label, _) in LABELS {
        set(labels, label, generated[label].clone());
    }
    default_labels(job);
}

/// A Job without labels has those of its template.
pub(super) fn default_labels(job: &mut Value) {
    let is_empty = |labels: &Value| labels.as_object().is_none_or(Map::is_empty);
    if is_empty(&job["metadata"]["labels"]) && !is_empty(template_labels(job)) {
        object_mut(job, "metadata")["labels"] = template_labels(job).clone();
    }
}

/// Refuses the labels and the selector of another Job, as a copied manifest has them.
pub(super) fn validate_generated(job: &Value, errors: &mut FieldErrors) {
    let selector = &job["spec"]["selector"];
    if selector.is_null() {
        return;
    }
    let generated = generated_labels(job);
    let labels = template_labels(job);
    for (label, _) in LABELS.into_iter().filter(|(label, _)| labels[label] != generated[label]) {
        let field = format!("spec.template.metadata.labels[{label}]");
        let detail = format!("must be '{}'", generated[label].as_str().unwrap_or_default());
        invalid_formatted(&field, &go_map(labels), &detail, errors);
    }
    if !LabelSelector::of(selector).is_ok_and(|selector| selector.matches_map(&generated)) {
        let detail = "`selector` not auto-generated";
        invalid_formatted("spec.selector", &go_selector(selector), detail, errors);
    }
}

fn generated_labels(job: &Value) -> Value {
    LABELS.into_iter().map(|(label, field)| (label, job["metadata"][field].clone())).collect()
}

fn template_labels(job: &Value) -> &Value {
    &job["spec"]["template"]["metadata"]["labels"]
}
