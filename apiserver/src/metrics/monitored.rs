//! The API server's metrics in the member's monitor.
use rt::monitor::Metric;

pub(crate) const WEBHOOK_DURATION: Metric = Metric::histogram(
    "apiserver_admission_webhook_admission_duration_seconds",
    "Time that a call of an admission webhook takes.",
);
pub(crate) const WEBHOOK_REJECTIONS: Metric = Metric::counter(
    "apiserver_admission_webhook_rejection_count",
    "Requests that a webhook has denied (no_error), or that failed because calling it did.",
);
pub(crate) const WEBHOOK_FAILED_OPEN: Metric = Metric::counter(
    "apiserver_admission_webhook_fail_open_count",
    "Requests that were admitted although calling a webhook failed.",
);
pub(crate) const WATCHES_BLOCKED: Metric =
    Metric::gauge("rutter_watches_blocked", "Watches that wait until their client reads.");
