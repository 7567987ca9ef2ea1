//! Validates `spec.conversion` of a CRD. Only the strategy `None` is supported.
use crate::validation::checks::{items, one_of, text};
use crate::validation::errors::FieldErrors;
use serde_json::Value;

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
    let (webhook, before) = (&conversion["webhook"], errors.causes.len());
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
    } else if client["url"].is_null() == client["service"].is_null() {
        errors.required(
            format!("{PATH}.webhookClientConfig"),
            "exactly one of url or service is required",
        );
    }
    let versions = items(webhook, "conversionReviewVersions");
    let path = format!("{PATH}.conversionReviewVersions");
    if versions.is_empty() {
        errors.required(path, "");
    } else if versions.iter().all(|version| version != "v1" && version != "v1beta1") {
        errors.invalid(path, &versions.to_vec().into(), "must include at least one of v1, v1beta1");
    }
    // Conversion webhooks are not implemented, so even a valid configuration is rejected.
    if errors.causes.len() == before {
        errors.forbidden(
            format!("{PATH}.strategy"),
            "conversion by webhook is not supported by this server yet",
        );
    }
}
