//! Decides when a failed request is repeated: exponential backoff, and `Retry-After` (RFC 9110,
//! section 10.2.3). The caller decides which failures are worth a retry.
use crate::causes::causes;
use hyper::HeaderMap;
use hyper::header::{DATE, RETRY_AFTER};
use model::backoff::doubling;
use std::error::Error;
use std::io::{self, ErrorKind};
use std::time::{Duration, UNIX_EPOCH};

/// How often, and after which pauses, a request is repeated.
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    pub retries_max: u32,
    /// The pause before the first retry. It doubles up to `pause_max`.
    pub pause_first: Duration,
    pub pause_max: Duration,
    /// A server that asks for a longer pause gets no retry, so that its answer is reported.
    pub retry_after_max: Duration,
}

/// Counts the retries of one request.
///
/// ```
/// use https::retry::{Policy, Retries};
/// use std::time::Duration;
///
/// let [second, minute] = [1, 60].map(Duration::from_secs);
/// let policy =
///     Policy { retries_max: 1, pause_first: second, pause_max: second, retry_after_max: minute };
/// let mut retries = Retries::new(policy);
/// assert!(retries.next_pause(Some(minute)) >= Some(minute));
/// assert_eq!(retries.next_pause(None), None);
/// ```
#[derive(Debug)]
pub struct Retries {
    policy: Policy,
    count: u32,
}

impl Retries {
    #[must_use]
    pub fn new(policy: Policy) -> Self {
        Self { policy, count: 0 }
    }

    /// Counts a retry, and returns the pause before it, which is at least what the server has
    /// `asked` for. `None` if the policy allows no further retry, or not so long a pause.
    pub fn next_pause(&mut self, asked: Option<Duration>) -> Option<Duration> {
        let Policy { retries_max, pause_first, pause_max, retry_after_max } = self.policy;
        let asked = asked.unwrap_or_default();
        if self.count >= retries_max || asked > retry_after_max {
            return None;
        }
        let pause = doubling(pause_first, self.count, pause_max).max(asked);
        self.count += 1;

        // Up to a fifth more, so that requests that were refused together do not return together.
        let thousandths = (rt::random() % 200) as u32;
        Some(pause.saturating_add(pause / 1_000 * thousandths))
    }

    /// Sleeps for `next_pause`. Returns false at once if there is to be no retry.
    pub async fn wait(&mut self, asked: Option<Duration>) -> bool {
        let Some(pause) = self.next_pause(asked) else { return false };
        rt::sleep(pause).await;
        true
    }

    /// Allows all retries again, after a request has made progress.
    pub fn reset(&mut self) {
        self.count = 0;
    }
}

/// The pause that a response asks for, in seconds or with a date. `None` if it names no valid one.
#[must_use]
pub fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = |name| Some(headers.get(name)?.to_str().ok()?.trim());
    let value = text(RETRY_AFTER)?;
    if let Ok(seconds) = value.parse() {
        return Some(Duration::from_secs(seconds));
    }

    let until = httpdate::parse_http_date(value).ok()?;
    // The server's own clock makes the pause right even if the two clocks differ.
    let sent = text(DATE).and_then(|date| httpdate::parse_http_date(date).ok());
    let now = sent.unwrap_or_else(|| UNIX_EPOCH + Duration::from_millis(rt::wall().0));
    Some(until.duration_since(now).unwrap_or(Duration::ZERO))
}

/// Whether a connection was reset or closed early (client-go: `IsConnectionReset` and
/// `IsProbableEOF`). A refused connection, an unknown name and a wrong certificate do not count,
/// because a retry would only delay their report.
pub fn is_broken_connection(error: &(dyn Error + 'static)) -> bool {
    causes(error).any(|cause| match cause.downcast_ref::<hyper::Error>() {
        Some(error) => error.is_incomplete_message() || error.is_canceled() || error.is_closed(),
        None => matches!(
            cause.downcast_ref().map(io::Error::kind),
            Some(
                ErrorKind::ConnectionReset
                    | ErrorKind::ConnectionAborted
                    | ErrorKind::BrokenPipe
                    | ErrorKind::UnexpectedEof
            )
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_read_as_seconds_or_as_a_date_on_the_clock_of_the_server() {
        let sent = "Sun, 06 Nov 1994 08:49:37 GMT";
        for (value, date, seconds) in [
            ("120", sent, Some(120)),
            ("Sun, 06 Nov 1994 08:49:40 GMT", sent, Some(3)),
            ("Sunday, 06-Nov-94 08:49:40 GMT", sent, Some(3)),
            ("Sun Nov  6 08:49:40 1994", sent, Some(3)),
            ("Sun, 06 Nov 1994 08:49:40 GMT", "no date", Some(0)),
            ("-1", sent, None),
            ("soon", sent, None),
        ] {
            let headers = [(RETRY_AFTER, value), (DATE, date)];
            let headers = headers.map(|(name, text)| (name, text.parse().expect("a value")));
            let found = retry_after(&HeaderMap::from_iter(headers));
            assert_eq!(found, seconds.map(Duration::from_secs), "{value}");
        }
    }

    #[test]
    fn a_pause_doubles_unless_the_server_asks_for_more_and_a_long_one_ends_the_retries() {
        let [pause_first, pause_max, retry_after_max] = [1, 4, 60].map(Duration::from_secs);
        let mut retries =
            Retries::new(Policy { retries_max: 4, pause_first, pause_max, retry_after_max });
        assert_eq!(retries.next_pause(Some(Duration::MAX)), None);

        for (asked, expected) in [(0, 1), (1, 2), (30, 30), (0, 4)] {
            let pause = retries.next_pause(Some(Duration::from_secs(asked))).expect("a retry");
            let expected = Duration::from_secs(expected);
            assert!((expected..expected * 6 / 5).contains(&pause), "{pause:?}");
        }
        assert_eq!(retries.next_pause(None), None);
        retries.reset();
        assert!(retries.next_pause(None).is_some());
    }
}
