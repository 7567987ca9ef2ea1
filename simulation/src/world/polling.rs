//! Waits in simulated time for a condition.
use std::time::Duration;

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Polls until the check passes. Returns its last error after `limit`.
pub(crate) async fn until(
    limit: Duration,
    check: impl Fn() -> Result<(), String>,
) -> Result<(), String> {
    let end = rt::now().after(limit);
    loop {
        match check() {
            Err(error) if rt::now() >= end => return Err(error),
            Err(_) => rt::sleep(POLL_INTERVAL).await,
            Ok(()) => return Ok(()),
        }
    }
}
