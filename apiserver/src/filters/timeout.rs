//! The request timeout: the `timeout` parameter, capped at `REQUEST_MAX`.
use crate::limits::REQUEST_MAX;
use crate::request::options::Parameters;
use api::format::duration;
use api::status::{Reason, Status};
use std::time::Duration;

/// Returns the timeout of a request.
///
/// # Errors
/// 400 with Kubernetes' message if `timeout` is not a duration.
pub fn of(query: &Parameters) -> Result<Duration, Status> {
    let Some(text) = query.get("timeout") else { return Ok(REQUEST_MAX) };
    let nanos = duration::nanos(text).map_err(|error| {
        Status::bad_request(format!("invalid timeout specified in the request URL - time: {error}"))
    })?;
    // As in Kubernetes, zero or less means the default.
    let requested = u64::try_from(nanos).ok().filter(|nanos| *nanos > 0).map(Duration::from_nanos);
    Ok(requested.map_or(REQUEST_MAX, |requested| requested.min(REQUEST_MAX)))
}

/// Runs `work` under the request's timeout.
///
/// # Errors
/// Kubernetes' 504 if `work` times out. A write that it has submitted may still be applied.
pub async fn within<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    rt::timeout(limit, work).await.unwrap_or_else(|| {
        let error = "Timeout: request did not complete within requested timeout - context deadline \
            exceeded";
        Err(Status::new(504, Reason::Timeout, error).detailed())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_is_read_as_go_reads_it() {
        let of =
            |text: &str| of(&Parameters::parse(Some(&format!("timeout={text}"))).expect("a query"));
        for (text, want) in [
            ("", REQUEST_MAX),
            ("0", REQUEST_MAX),
            ("0s", REQUEST_MAX),
            ("-5s", REQUEST_MAX),
            ("5s", Duration::from_secs(5)),
            ("1.5s", Duration::from_millis(1_500)),
            ("%2B1s250ms", Duration::from_millis(1_250)),
            (".5s", Duration::from_millis(500)),
            ("7us", Duration::from_micros(7)),
            ("2h", REQUEST_MAX),
        ] {
            assert_eq!(of(text), Ok(want), "{text}");
        }
        for (text, want) in [
            ("soon", "invalid duration \"soon\""),
            ("10", "missing unit in duration \"10\""),
            ("10x", "unknown unit \"x\" in duration \"10x\""),
            (".s", "invalid duration \".s\""),
            ("-", "invalid duration \"-\""),
            ("99999999999h", "invalid duration \"99999999999h\""),
        ] {
            let refused = of(text).expect_err(text);
            let want = format!("invalid timeout specified in the request URL - time: {want}");
            assert_eq!((refused.code, refused.message.clone()), (400, want), "{text}");
        }
    }

    #[tokio::test]
    async fn a_slow_request_times_out() {
        let done = within(Duration::from_secs(5), async { Ok(7) }).await;
        assert_eq!(done, Ok(7));
        let late =
            within(Duration::from_millis(5), std::future::pending::<Result<(), Status>>()).await;
        assert_eq!(
            late.map_err(|status| (status.code, status.reason)),
            Err((504, Reason::Timeout))
        );
    }
}
