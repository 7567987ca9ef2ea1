//! The namespace and timeouts of the failover benchmark's clients.
use std::time::Duration;

pub(super) const NAMESPACE: &str = "failover";
/// Delay before a retry.
pub(super) const RETRY: Duration = Duration::from_millis(20);
/// A slower request is retried on the next member.
pub(super) const REQUEST_WAIT: Duration = Duration::from_secs(2);
