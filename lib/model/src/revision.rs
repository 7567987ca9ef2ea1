//! The types for revisions and timestamps, and timestamp formatting.
use serde::{Deserialize, Serialize};
use std::fmt;
use std::fmt::Write as _;
use std::ops::{Add, Sub};
use std::time::Duration;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[derive(Serialize, Deserialize)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number! {
    /// Kubernetes' `resourceVersion`. The fold increases it by one for each changed object. 0 is
    /// the empty state.
    Revision
}
number! {
    /// Milliseconds since the Unix epoch. In the log, the leader sets them, and only an entry with
    /// `sets_time` lowers them.
    Millis
}

impl Revision {
    /// The revision after this one.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl Millis {
    /// The earliest time. Work that is scheduled for it is due at once.
    pub const EPOCH: Self = Self(0);

    /// The time that has passed since `earlier`; zero if that is later.
    #[must_use]
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }

    /// RFC 3339 in UTC with whole seconds, as Kubernetes' `metav1.Time` prints it:
    /// `2026-11-22T09:00:39Z`.
    #[must_use]
    pub fn rfc3339(self) -> String {
        let (year, month, day) = civil(self.0 / 86_400_000);
        let second = self.0 / 1_000 % 86_400;
        // Each write formats several times, and `format!` pads one character at a time.
        let mut text = String::with_capacity(20);
        write!(text, "{year}").expect("writing to memory succeeds");
        let numbers = [month, day, second / 3600, second / 60 % 60, second % 60];
        for (separator, number) in ['-', '-', 'T', ':', ':'].into_iter().zip(numbers) {
            text.push(separator);
            text.push(char::from(b'0' + (number / 10) as u8));
            text.push(char::from(b'0' + (number % 10) as u8));
        }
        text + "Z"
    }

    /// Formats an HTTP date (RFC 9110): `Sun, 22 Nov 2026 09:00:39 GMT`.
    #[must_use]
    pub fn http_date(self) -> String {
        const DAYS: [&str; 7] = ["Thu", "Fri", "Sat", "Sun", "Mon", "Tue", "Wed"];
        const MONTHS: [&str; 12] =
            ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
        let days = self.0 / 86_400_000;
        let (year, month, day) = civil(days);
        let weekday = DAYS.iter().cycle().nth((days % 7) as usize).unwrap_or(&"");
        let name =
            (1_u64..).zip(MONTHS).find(|(number, _)| *number == month).map_or("", |(_, name)| name);
        format!("{weekday}, {day:02} {name} {year:04} {} GMT", &self.rfc3339()[11..19])
    }

    /// RFC 3339 in UTC with microseconds, as Kubernetes' `metav1.MicroTime` prints it.
    #[must_use]
    pub fn rfc3339_micro(self) -> String {
        let seconds = self.rfc3339();
        format!("{}.{:06}Z", &seconds[..19], self.0 % 1_000 * 1_000)
    }

    /// Parses RFC 3339. Returns `None` for invalid text or a time before 1970.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let stamp: jiff::Timestamp = text.parse().ok()?;
        u64::try_from(stamp.as_millisecond()).ok().map(Self)
    }
}

/// Adds whole milliseconds, and saturates.
impl Add<Duration> for Millis {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(whole_millis(duration)))
    }
}

/// Subtracts whole milliseconds, and saturates.
impl Sub<Duration> for Millis {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(whole_millis(duration)))
    }
}

fn whole_millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Days since 1970-01-01 to (year, month, day), proleptic Gregorian (Hinnant, "chrono-Compatible
/// Low-Level Date Algorithms").
#[must_use]
pub fn civil(days: u64) -> (u64, u64, u64) {
    let z = days + 719_468;
    let era = z / 146_097;
    let doe = z % 146_097;
    let yoe = (doe - doe / 1_460 + doe / 36_524 - doe / 146_096) / 365;
    let doy = doe - (365 * yoe + yoe / 4 - yoe / 100);
    let mp = (5 * doy + 2) / 153;
    let month = if mp < 10 { mp + 3 } else { mp - 9 };
    (yoe + era * 400 + u64::from(month <= 2), month, doy - (153 * mp + 2) / 5 + 1)
}

#[cfg(test)]
mod tests {
    use super::{Duration, Millis};

    #[test]
    fn arithmetic_with_durations_saturates() {
        let second = Duration::from_secs(1);
        assert_eq!((Millis(5) + second, Millis(1_005) - second), (Millis(1_005), Millis(5)));
        assert_eq!((Millis(5) + Duration::MAX, Millis(5) - second), (Millis(u64::MAX), Millis(0)));
        assert_eq!(Millis(1_005).since(Millis(5)), second);
        assert_eq!(Millis(5).since(Millis(1_005)), Duration::ZERO);
    }

    #[test]
    fn timestamps_round_trip() {
        for text in [
            "1970-01-01T00:00:00Z",
            "2000-02-29T23:59:59Z",
            "2026-11-22T09:00:39Z",
            "2100-03-01T00:00:00Z",
        ] {
            assert_eq!(Millis::parse(text).map(Millis::rfc3339).as_deref(), Some(text));
        }
        assert_eq!(Millis(1_001).rfc3339_micro(), "1970-01-01T00:00:01.001000Z");
        assert_eq!(Millis::parse("yesterday"), None);
        let date = Millis::parse("2026-11-22T09:00:39Z").map(Millis::http_date);
        assert_eq!(date.as_deref(), Some("Sun, 22 Nov 2026 09:00:39 GMT"));
    }
}
