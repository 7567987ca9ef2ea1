//! The interface through which `metrics.k8s.io` and the autoscaler read CPU and memory usage.
//! `control` implements it.
use api::status::Status;
use futures::future::BoxFuture;
use model::usage::{TimedSample, UsageSubject};

pub trait MetricsSource: Send + Sync {
    /// Returns the newest sample of each subject, in the same order. A subject without a sample
    /// from the last minute gets `None`.
    ///
    /// # Errors
    /// 503 if the source is off or cannot be reached.
    fn samples<'a>(
        &'a self,
        subjects: &'a [UsageSubject],
    ) -> BoxFuture<'a, Result<Vec<Option<TimedSample>>, Status>>;
}
