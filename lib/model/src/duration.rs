//! Parses the durations in Rutter's own flags, URLs and scenario files. Kubernetes' fields have
//! Go's grammar instead, which the crate `api` parses.
use std::time::Duration;

/// Parses one or more whole numbers, each with a unit (`ms`, `s`, `m`, `h` or `d`): `500ms`,
/// `1h30m`. Returns `None` for other text, or if the sum exceeds `Duration::MAX`.
#[must_use]
pub fn parse(mut text: &str) -> Option<Duration> {
    let mut total = Duration::ZERO;
    loop {
        let (digits, rest) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
        let unit_end = rest.find(|c: char| c.is_ascii_digit()).unwrap_or(rest.len());
        let number: u64 = digits.parse().ok()?;
        let seconds = |unit: u64| number.checked_mul(unit).map(Duration::from_secs);
        total = total.checked_add(match &rest[..unit_end] {
            "ms" => Duration::from_millis(number),
            "s" => seconds(1)?,
            "m" => seconds(60)?,
            "h" => seconds(3_600)?,
            "d" => seconds(86_400)?,
            _ => return None,
        })?;

        text = &rest[unit_end..];
        if text.is_empty() {
            return Some(total);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_with_units_are_added() {
        for (text, millis) in
            [("0s", 0), ("500ms", 500), ("1m5s", 65_000), ("1h30m", 5_400_000), ("2d", 172_800_000)]
        {
            assert_eq!(parse(text), Some(Duration::from_millis(millis)), "{text}");
        }
    }

    #[test]
    fn other_text_and_overflows_are_rejected() {
        for text in ["", "5", "s", "1m5", "-1s", "+1s", "1 s", "1.5s", "1µs", "99999999999999999d"]
        {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
