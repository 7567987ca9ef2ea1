//! Parses a CronJob's schedule (five cron fields or an interval) and finds its previous and next
//! run in a time zone. It uses a bundled zone database, not the machine's.
//!
//! The crate croner differs from Kubernetes in the hours that daylight saving skips or repeats.
use crate::format::duration;
use jiff::Timestamp;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone, TimeZoneDatabase};
use model::revision::{Millis, civil};

const MINUTE: u64 = 60_000;
const DAY: u64 = 24 * 60 * MINUTE;
/// The maximum number of days searched. A schedule for 29 February can be eight years away.
const DAYS_MAX: u64 = 8 * 366;
const MONTHS: [&str; 12] =
    ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const DAYS: [&str; 7] = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"];
const DESCRIPTORS: [(&str, &str); 7] = [
    ("@yearly", "0 0 1 1 *"),
    ("@annually", "0 0 1 1 *"),
    ("@monthly", "0 0 1 * *"),
    ("@weekly", "0 0 * * 0"),
    ("@daily", "0 0 * * *"),
    ("@midnight", "0 0 * * *"),
    ("@hourly", "0 * * * *"),
];
const EVERY: &str = "@every ";

/// A parsed schedule and its time zone.
#[derive(Clone, Debug)]
pub struct CronSchedule {
    when: Recurrence,
    zone: TimeZone,
}

#[derive(Clone, Copy, Debug)]
enum Recurrence {
    /// Milliseconds, whole seconds.
    Every(u64),
    At(CronFields),
}

/// Each field as a set of bits.
#[derive(Clone, Copy, Debug)]
struct CronFields {
    minutes: u64,
    hours: u64,
    days: u64,
    months: u64,
    weekdays: u64,
    /// Both day fields are restricted, so a match of either is enough.
    either: bool,
}

/// Finds a time zone by its exact IANA name.
#[must_use]
pub fn zone(name: &str) -> Option<TimeZone> {
    TimeZoneDatabase::bundled().get(name).ok().filter(|zone| zone.iana_name() == Some(name))
}

impl CronSchedule {
    /// Parses a schedule. Its time zone is initially UTC.
    ///
    /// # Errors
    /// The message of Kubernetes' cron parser.
    pub fn parse(text: &str) -> Result<Self, String> {
        let when = if let Some(every) = text.strip_prefix(EVERY) {
            let nanos = duration::nanos(every)
                .map_err(|detail| format!("failed to parse duration {text}: time: {detail}"))?;
            let seconds = u64::try_from(nanos).unwrap_or(0) / 1_000_000_000;
            Recurrence::Every(seconds.max(1) * 1_000)
        } else {
            Recurrence::At(CronFields::parse(text)?)
        };
        Ok(Self { when, zone: TimeZone::UTC })
    }

    #[must_use]
    pub fn in_zone(self, zone: TimeZone) -> Self {
        Self { zone, ..self }
    }

    /// Returns the first run after `now`. Intervals start at `since`.
    #[must_use]
    pub fn next(&self, since: Millis, now: Millis) -> Option<Millis> {
        match &self.when {
            Recurrence::Every(each) => {
                let removed = now.0.saturating_sub(since.0) / each;
                Some(Millis(since.0.saturating_add((removed + 1).saturating_mul(*each))))
            }
            Recurrence::At(fields) => {
                let first = self.to_local(now) / DAY;
                let days = (first..first + DAYS_MAX).filter(|day| fields.matches_day(*day));
                days.flat_map(|day| self.times_on_day(fields, day)).find(|due| *due > now)
            }
        }
    }

    /// Returns the latest run after `since` and not after `now`.
    #[must_use]
    pub fn last(&self, since: Millis, now: Millis) -> Option<Millis> {
        let due = match &self.when {
            Recurrence::Every(each) => {
                Some(Millis(since.0 + now.0.saturating_sub(since.0) / each * each))
            }
            Recurrence::At(fields) => {
                let last = self.to_local(now) / DAY;
                let first = (self.to_local(since) / DAY).max(last.saturating_sub(DAYS_MAX));
                let days = (first..=last).rev().filter(|day| fields.matches_day(*day));
                days.flat_map(|day| self.times_on_day(fields, day).into_iter().rev())
                    .find(|due| *due <= now)
            }
        };
        due.filter(|due| *due > since)
    }

    /// Formats a time as RFC 3339 in the schedule's zone.
    #[must_use]
    pub fn format_local(&self, moment: Millis) -> String {
        let offset = self.offset(moment);
        let utc = moment.rfc3339();
        let shown = Millis(self.to_local(moment)).rfc3339();
        match shown.strip_suffix('Z') {
            Some(shown) if self.zone != TimeZone::UTC && offset != 0 => {
                let sign = if offset < 0 { '-' } else { '+' };
                let minutes = offset.unsigned_abs() / 60;
                format!("{shown}{sign}{:02}:{:02}", minutes / 60, minutes % 60)
            }
            _ => utc,
        }
    }

    /// Returns the zone's UTC offset at `moment`, in seconds.
    fn offset(&self, moment: Millis) -> i64 {
        let stamp = i64::try_from(moment.0)
            .ok()
            .and_then(|millis| Timestamp::from_millisecond(millis).ok());
        stamp.map_or(0, |stamp| i64::from(self.zone.to_offset(stamp).seconds()))
    }

    /// Returns the local time, as milliseconds since local 1970-01-01.
    fn to_local(&self, moment: Millis) -> u64 {
        moment.0.saturating_add_signed(self.offset(moment) * 1_000)
    }

    /// Returns the runs on a local day, in order. At daylight saving changes, a skipped hour has no
    /// runs and a repeated hour has each run twice.
    fn times_on_day(&self, fields: &CronFields, day: u64) -> Vec<Millis> {
        let mut due: Vec<_> = fields
            .times_on_day(day)
            .flat_map(|minute| self.resolve_local(minute * MINUTE))
            .collect();
        due.sort_unstable();
        due
    }

    /// Returns the zero, one or two instants that have this local time.
    fn resolve_local(&self, local: u64) -> impl Iterator<Item = Millis> + use<> {
        let shown =
            i64::try_from(local).ok().and_then(|millis| Timestamp::from_millisecond(millis).ok());
        let shown = shown
            .map(|stamp| self.zone.to_ambiguous_timestamp(Offset::UTC.to_datetime(stamp)).offset());
        let offsets = match shown {
            Some(AmbiguousOffset::Unambiguous { offset }) => [Some(offset), None],
            Some(AmbiguousOffset::Fold { before, after }) => [Some(before), Some(after)],
            Some(AmbiguousOffset::Gap { .. }) | None => [None, None],
        };
        let seconds = offsets.into_iter().flatten().map(|offset| i64::from(offset.seconds()));
        seconds.filter_map(move |seconds| local.checked_add_signed(-seconds * 1_000).map(Millis))
    }
}

impl CronFields {
    fn parse(text: &str) -> Result<Self, String> {
        let meant =
            DESCRIPTORS.iter().find(|(name, _)| *name == text).map_or(text, |(_, meant)| meant);
        if meant.starts_with('@') {
            return Err(format!("unrecognized descriptor: {meant}"));
        }
        let fields: Vec<&str> = meant.split_whitespace().collect();
        let [minutes, hours, days, months, weekdays] = fields.as_slice() else {
            return Err(format!(
                "expected exactly 5 fields, found {}: [{}]",
                fields.len(),
                fields.join(" ")
            ));
        };
        let restricted = |field: &str| !matches!(field, "*" | "?" | "*/1");
        Ok(Self {
            minutes: parse_field(minutes, 0, 59, &[])?,
            hours: parse_field(hours, 0, 23, &[])?,
            days: parse_field(days, 1, 31, &[])?,
            months: parse_field(months, 1, 12, &MONTHS)?,
            weekdays: parse_field(weekdays, 0, 6, &DAYS)?,
            either: restricted(days) && restricted(weekdays),
        })
    }

    fn matches_day(&self, day: u64) -> bool {
        let (_, month, of_month) = civil(day);
        // 1 January 1970 was a Thursday.
        let days = has_bit(self.days, of_month);
        let weekdays = has_bit(self.weekdays, (day + 4) % 7);
        has_bit(self.months, month) && if self.either { days || weekdays } else { days && weekdays }
    }

    /// Returns the runs on `day`, as minutes since 1970.
    fn times_on_day(&self, day: u64) -> impl Iterator<Item = u64> + use<> {
        let hours = self.hours;
        let minutes = self.minutes;
        (0..24 * 60)
            .filter(move |at| has_bit(hours, at / 60) && has_bit(minutes, at % 60))
            .map(move |at| day * 24 * 60 + at)
    }
}

fn has_bit(set: u64, bit: u64) -> bool {
    set >> bit & 1 == 1
}

/// The numbers that a field names: `*`, `5`, `1-5`, `*/15`, `10-30/5`, `mon-fri`, and lists of
/// these.
fn parse_field(field: &str, least: u64, most: u64, names: &[&str]) -> Result<u64, String> {
    let mut bits = 0;
    for part in field.split(',').filter(|part| !part.is_empty()) {
        let (first, last, step) = parse_range(part, least, most, names)?;
        let mut at = first;
        while at <= last {
            bits |= 1 << at;
            at += step;
        }
    }
    Ok(bits)
}

/// First, last and step of one part.
fn parse_range(
    part: &str,
    least: u64,
    most: u64,
    names: &[&str],
) -> Result<(u64, u64, u64), String> {
    let number = |word: &str| {
        let small = word.to_ascii_lowercase();
        let named =
            names.iter().position(|name| *name == small).and_then(|at| u64::try_from(at).ok());
        named.map_or_else(|| parse_number(word), |at| Ok(at + least))
    };
    let pieces: Vec<&str> = part.split('/').collect();
    let (bounds, step) = match pieces.as_slice() {
        [bounds] => (*bounds, None),
        [bounds, step] => (*bounds, Some(*step)),
        _ => return Err(format!("too many slashes: {part}")),
    };
    let ends: Vec<&str> = bounds.split('-').collect();
    let (first, last) = match ends.as_slice() {
        ["*" | "?", ..] => (least, most),
        [one] => (number(one)?, if step.is_some() { most } else { number(one)? }),
        [first, last] => (number(first)?, number(last)?),
        _ => return Err(format!("too many hyphens: {part}")),
    };
    let step = step.map_or(Ok(1), parse_number)?;
    if first < least {
        return Err(format!("beginning of range ({first}) below minimum ({least}): {part}"));
    }
    if last > most {
        return Err(format!("end of range ({last}) above maximum ({most}): {part}"));
    }
    if first > last {
        return Err(format!("beginning of range ({first}) beyond end of range ({last}): {part}"));
    }
    if step == 0 {
        return Err(format!("step of range should be a positive number: {part}"));
    }
    Ok((first, last, step.min(most + 1)))
}

fn parse_number(word: &str) -> Result<u64, String> {
    let detail = |detail: &str| {
        format!("failed to parse int from {word}: strconv.Atoi: parsing {word:?}: {detail}")
    };
    match word.parse::<i64>() {
        Ok(number) => u64::try_from(number)
            .map_err(|_| format!("negative number ({number}) not allowed: {word}")),
        Err(error) => Err(detail(match error.kind() {
            std::num::IntErrorKind::PosOverflow | std::num::IntErrorKind::NegOverflow => {
                "value out of range"
            }
            _ => "invalid syntax",
        })),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(text: &str) -> Millis {
        Millis::parse(text).expect("a stamp")
    }

    #[test]
    fn the_next_time_follows_the_cron_expression() {
        for (schedule, after, due) in [
            ("* * * * *", "2026-01-01T00:00:00Z", "2026-01-01T00:01:00Z"),
            ("*/15 * * * *", "2026-01-01T00:16:30Z", "2026-01-01T00:30:00Z"),
            ("5 4 * * *", "2026-01-01T04:05:00Z", "2026-01-02T04:05:00Z"),
            ("0 9-17/4 * * MON-fri", "2026-01-02T17:00:00Z", "2026-01-05T09:00:00Z"),
            ("0 0 13 * fri", "2026-01-03T00:00:00Z", "2026-01-09T00:00:00Z"),
            ("0 0 29 2 ?", "2026-01-01T00:00:00Z", "2028-02-29T00:00:00Z"),
            ("@hourly", "2026-12-31T23:00:00Z", "2027-01-01T00:00:00Z"),
            ("30/10 0 1 jan *", "2026-01-01T00:40:00Z", "2026-01-01T00:50:00Z"),
            ("1,,2 * * * *", "2026-01-01T00:01:00Z", "2026-01-01T00:02:00Z"),
        ] {
            let schedule = CronSchedule::parse(schedule).expect(schedule);
            assert_eq!(
                schedule.next(Millis(0), at(after)).map(Millis::rfc3339).as_deref(),
                Some(due)
            );
            assert_eq!(schedule.last(Millis(0), at(due)), Some(at(due)));
        }
    }

    #[test]
    fn missed_times_lie_within_the_interval() {
        let schedule = CronSchedule::parse("0 * * * *").expect("a schedule");
        let start = at("2026-01-01T00:00:00Z");
        let end = at("2026-01-01T02:59:59Z");
        assert_eq!(schedule.last(start, end), Some(at("2026-01-01T02:00:00Z")));
        assert_eq!(schedule.last(at("2026-01-01T02:00:00Z"), end), None);
        let never = CronSchedule::parse("0 0 31 2 *").expect("a schedule");
        assert_eq!((never.next(start, start), never.last(start, end)), (None, None));
    }

    #[test]
    fn an_interval_is_counted_from_its_start() {
        let schedule = CronSchedule::parse("@every 1h30m").expect("a schedule");
        let since = at("2026-01-01T00:10:00Z");
        let now = at("2026-01-01T04:00:00Z");
        assert_eq!(schedule.next(since, now), Some(at("2026-01-01T04:40:00Z")));
        assert_eq!(schedule.last(since, now), Some(at("2026-01-01T03:10:00Z")));
        assert_eq!(schedule.last(since, at("2026-01-01T01:00:00Z")), None);
        let least = CronSchedule::parse("@every 1ms").expect("a schedule");
        assert_eq!(least.next(since, since), Some(Millis(since.0 + 1_000)));
    }

    /// In Berlin, the hour from 02:00 is skipped on 29 March 2026 and repeated on 25 October.
    #[test]
    fn schedules_follow_the_time_zone() {
        let of = |text: &str, name: &str| {
            CronSchedule::parse(text).expect(text).in_zone(zone(name).expect(name))
        };
        let all = |schedule: &CronSchedule, from: &str, count: usize| {
            let mut now = at(from);
            let mut due = Vec::new();
            while due.len() < count {
                now = schedule.next(Millis(0), now).expect("due once more");
                assert_eq!(schedule.last(Millis(0), now), Some(now));
                due.push(schedule.format_local(now));
            }
            due
        };
        let night = of("30 2 * * *", "Europe/Berlin");
        assert_eq!(
            all(&night, "2026-03-27T12:00:00Z", 2),
            ["2026-03-28T02:30:00+01:00", "2026-03-30T02:30:00+02:00"],
            "no run in the skipped hour"
        );
        assert_eq!(
            all(&night, "2026-10-24T12:00:00Z", 3),
            ["2026-10-25T02:30:00+02:00", "2026-10-25T02:30:00+01:00", "2026-10-26T02:30:00+01:00"],
            "two runs in the repeated hour"
        );
        let west = of("0 20 * * fri", "America/New_York");
        assert_eq!(all(&west, "2026-01-01T00:00:00Z", 1), ["2026-01-02T20:00:00-05:00"]);
        assert_eq!(
            west.next(Millis(0), at("2026-01-01T00:00:00Z")),
            Some(at("2026-01-03T01:00:00Z"))
        );
        assert_eq!(
            all(&of("0 0 * * *", "Asia/Kathmandu"), "2026-01-01T00:00:00Z", 1),
            ["2026-01-02T00:00:00+05:45"]
        );
        assert_eq!(
            all(&of("0 0 * * *", "Etc/UTC"), "2026-01-01T00:00:00Z", 1),
            ["2026-01-02T00:00:00Z"]
        );
    }

    #[test]
    fn time_zones_must_be_spelled_as_in_the_database() {
        for (name, known) in [
            ("Europe/Berlin", true),
            ("UTC", true),
            ("Etc/GMT+5", true),
            ("europe/berlin", false),
            ("Foo/Bar", false),
            ("", false),
        ] {
            assert_eq!(zone(name).is_some(), known, "{name}");
        }
    }

    #[test]
    fn an_invalid_schedule_is_rejected_with_the_reason() {
        for (bad, detail) in [
            ("", "expected exactly 5 fields, found 0: []"),
            ("* * * *", "expected exactly 5 fields, found 4: [* * * *]"),
            ("60 * * * *", "end of range (60) above maximum (59): 60"),
            ("* * 0 * *", "beginning of range (0) below minimum (1): 0"),
            ("*/0 * * * *", "step of range should be a positive number: */0"),
            ("5-1 * * * *", "beginning of range (5) beyond end of range (1): 5-1"),
            ("* * * * 7", "end of range (7) above maximum (6): 7"),
            ("3,1 50/5 * * *", "beginning of range (50) beyond end of range (23): 50/5"),
            (
                "x * * * *",
                "failed to parse int from x: strconv.Atoi: parsing \"x\": invalid syntax",
            ),
            ("1-2-3 * * * *", "too many hyphens: 1-2-3"),
            ("1/2/3 * * * *", "too many slashes: 1/2/3"),
            ("*/-1 * * * *", "negative number (-1) not allowed: -1"),
            ("@never", "unrecognized descriptor: @never"),
            (
                "@every 1x",
                "failed to parse duration @every 1x: time: unknown unit \"x\" in duration \"1x\"",
            ),
        ] {
            assert_eq!(CronSchedule::parse(bad).map(|_| ()), Err(detail.to_owned()), "{bad}");
        }
        assert!(CronSchedule::parse("*/18446744073709551615 * * * *").is_err());
        assert!(
            CronSchedule::parse("*/9223372036854775807 * * * *").is_ok(),
            "it steps over all but the first"
        );
    }
}
