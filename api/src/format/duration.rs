//! Parses Go durations, as in `timeout=1m30s` and `@every 1h`.
use std::time::Duration;

const UNITS: [(&str, f64); 8] = [
    ("ns", 1.0),
    ("us", 1e3),
    ("µs", 1e3),
    ("μs", 1e3),
    ("ms", 1e6),
    ("s", 1e9),
    ("m", 60e9),
    ("h", 3_600e9),
];
/// Go counts nanoseconds in 63 bits.
const NANOS_END: f64 = 9.2e18;

/// Parses `1h30m`, `-1.5s` or `0` to nanoseconds, like Go's `time.ParseDuration`.
///
/// # Errors
/// Go's message.
pub fn nanos(text: &str) -> Result<i64, String> {
    let invalid = || format!("invalid duration {text:?}");
    let negative = text.starts_with('-');
    let mut rest = text.strip_prefix(['-', '+']).unwrap_or(text);
    if rest == "0" {
        return Ok(0);
    }
    let mut total = 0.0;
    if rest.is_empty() {
        return Err(invalid());
    }
    while !rest.is_empty() {
        let number = rest.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(rest.len());
        let (digits, tail) = rest.split_at(number);
        let value: f64 = digits.parse().map_err(|_| invalid())?;
        let end = tail.find(|c: char| c.is_ascii_digit() || c == '.').unwrap_or(tail.len());
        let (unit, tail) = tail.split_at(end);
        if unit.is_empty() {
            return Err(format!("missing unit in duration {text:?}"));
        }
        let known = UNITS.iter().find(|(name, _)| *name == unit);
        let (_, each) =
            known.ok_or_else(|| format!("unknown unit {unit:?} in duration {text:?}"))?;
        total += value * each;
        rest = tail;
    }
    if total >= NANOS_END {
        return Err(invalid());
    }
    let total = Duration::from_secs_f64(total / 1e9).as_nanos();
    let total = i64::try_from(total).map_err(|_| invalid())?;
    Ok(if negative { -total } else { total })
}
