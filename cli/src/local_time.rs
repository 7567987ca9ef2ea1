//! Times in the user's time zone. The server speaks only UTC.
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime, civil};
use model::revision::Millis;
use std::sync::LazyLock;

/// The length of `2026-12-18T14:02:11Z`.
const RFC3339_BYTES: usize = 20;

/// Formats an RFC 3339 time as `14:02:11` if it is today, and else as `2026-12-18 14:02:11`. Any
/// other text is returned as it is.
pub(crate) fn format(time: &str) -> String {
    format_at(time, &now()).unwrap_or_else(|| time.into())
}

/// Formats each RFC 3339 time in a sentence of the server.
pub(crate) fn localize(sentence: &str) -> String {
    let now = now();
    let mut localized = String::new();
    let mut rest = sentence;
    while let Some(letter) = rest.chars().next() {
        let candidate = rest.get(..RFC3339_BYTES).filter(|text| text.ends_with('Z'));
        if let Some(local) = candidate.and_then(|time| format_at(time, &now)) {
            localized += &local;
            rest = &rest[RFC3339_BYTES..];
        } else {
            localized.push(letter);
            rest = &rest[letter.len_utf8()..];
        }
    }
    localized
}

/// Reads `2026-12-18 14:02` or `2026-12-18`, or the last `14:02` that is not after `now`.
pub(crate) fn parse(text: &str, now: &ZonedDateTime) -> Option<Millis> {
    let zone = now.time_zone();
    let time = if let Ok(time) = text.parse::<civil::DateTime>() {
        time.to_zoned_datetime(zone.clone()).ok()?
    } else {
        let padding = if text.find(':')? == 1 { "0" } else { "" };
        let time: civil::Time = format!("{padding}{text}").parse().ok()?;
        let day = if time <= now.time() { now.date() } else { now.date().yesterday().ok()? };
        day.to_datetime(time).to_zoned_datetime(zone.clone()).ok()?
    };
    time.timestamp().as_millisecond().try_into().ok().map(Millis)
}

/// The present time in the zone of `$TZ`, or else of the machine, or else in UTC.
pub(crate) fn now() -> ZonedDateTime {
    static ZONE: LazyLock<Option<TimeZone>> = LazyLock::new(|| {
        let name = std::env::var("TZ").unwrap_or_else(|_| "/etc/localtime".into());
        let name = name.trim_start_matches(':');
        if name.starts_with('/') {
            return TimeZone::tzif(name, &std::fs::read(name).ok()?).ok();
        }
        TimeZone::get(name).or_else(|_| TimeZone::posix(name)).ok()
    });
    let now = Timestamp::from_millisecond(rt::wall().0.cast_signed()).unwrap_or_default();
    now.to_zoned_datetime(ZONE.clone().unwrap_or(TimeZone::UTC))
}

fn format_at(time: &str, now: &ZonedDateTime) -> Option<String> {
    let time = time.parse::<Timestamp>().ok()?.to_zoned_datetime(now.time_zone().clone());
    let pattern = if time.date() == now.date() { "%H:%M:%S" } else { "%Y-%m-%d %H:%M:%S" };
    Some(time.strftime(pattern).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_times_are_read_and_written() {
        let now: ZonedDateTime =
            "2026-12-18T14:30:00+01:00[Europe/Berlin]".parse().expect("a time");
        for (text, utc, shown) in [
            ("14:02", "2026-12-18T13:02:00Z", "14:02:00"),
            ("0:30:05", "2026-12-17T23:30:05Z", "00:30:05"),
            ("14:31", "2026-12-17T13:31:00Z", "2026-12-17 14:31:00"),
            ("2026-07-01 09:00:01", "2026-07-01T07:00:01Z", "2026-07-01 09:00:01"),
            ("2026-12-01", "2026-11-30T23:00:00Z", "2026-12-01 00:00:00"),
        ] {
            assert_eq!(parse(text, &now).map(Millis::rfc3339).as_deref(), Some(utc), "{text}");
            assert_eq!(format_at(utc, &now).as_deref(), Some(shown));
        }
        assert_eq!(parse("25:00", &now), None);
    }
}
