//! Validates `spec.conversion` of a CRD.
use crate::kinds::admissionregistration::webhook_configuration::validate_client_config;
use crate::unstructured::{items, text};
use crate::validation::checks::{invalid_each, one_of};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use serde_json::Value;
use std::collections::BTreeSet;

const WEBHOOK: &str = "required when strategy is set to Webhook";
const PATH: &str = "spec.conversion";

pub(crate) fn validate(conversion: &Value, errors: &mut FieldErrors) {
    if conversion.is_null() {
        return;
    }
    match text(conversion, "strategy") {
        "" => errors.required("spec.conversion.strategy", ""),
        strategy => one_of("spec.conversion.strategy", strategy, &["None", "Webhook"], errors),
    }
    let webhook = &conversion["webhook"];
    if text(conversion, "strategy") != "Webhook" {
        // The paths are those of Kubernetes' internal version, on which it validates.
        let detail = "should not be set when strategy is not set to Webhook";
        if !webhook["clientConfig"].is_null() {
            errors.forbidden(format!("{PATH}.webhookClientConfig"), detail);
        }
        if !items(webhook, "conversionReviewVersions").is_empty() {
            errors.forbidden(format!("{PATH}.conversionReviewVersions"), detail);
        }
        return;
    }
    let client = &webhook["clientConfig"];
    if client.is_null() {
        errors.required(format!("{PATH}.webhookClientConfig"), WEBHOOK);
    } else {
        validate_client_config(client, &format!("{PATH}.webhookClientConfig"), errors);
    }

    let versions = items(webhook, "conversionReviewVersions");
    let path = format!("{PATH}.conversionReviewVersions");
    let mut seen = BTreeSet::new();
    for (index, version) in versions.iter().enumerate() {
        let path = format!("{path}[{index}]");
        let name = version.as_str().unwrap_or_default();
        if !seen.insert(name) {
            errors.invalid_text(path.as_str(), name, "duplicate version");
        } else {
            invalid_each(&path, name, names::label_1035(name), errors);
        }
    }
    if versions.is_empty() {
        errors.required(path, "");
    } else if versions.iter().all(|version| version != "v1" && version != "v1beta1") {
        errors.invalid(path, &versions.to_vec().into(), "must include at least one of v1, v1beta1");
    }
}
