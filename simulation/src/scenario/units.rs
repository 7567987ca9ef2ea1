//! Parses and formats the durations of scenario files.

/// The longest accepted duration: one year, so that sums cannot overflow.
pub const SPAN_MAX: u64 = 366 * 24 * 3_600_000;

/// Parses `500ms`, `3s`, `2m` or `1h` into milliseconds.
///
/// # Errors
/// If the text is not a duration, or exceeds `SPAN_MAX`.
pub fn millis(word: &str) -> Result<u64, String> {
    let wrong = || format!("`{word}` is not a duration: use a value such as 500ms, 30s, 2m or 1h");
    let millis = model::duration::parse(word).and_then(|span| span.as_millis().try_into().ok());
    millis.filter(|millis| *millis <= SPAN_MAX).ok_or_else(wrong)
}

/// Formats milliseconds, as whole seconds if possible.
#[must_use]
pub fn span(millis: u64) -> String {
    if millis > 0 && millis.is_multiple_of(1_000) {
        format!("{}s", millis / 1_000)
    } else {
        format!("{millis}ms")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_parse_as_they_are_printed() {
        for duration in [0, 1, 999, 1_000, 1_001, 3_600_000] {
            assert_eq!(millis(&span(duration)), Ok(duration));
        }
        assert_eq!((millis("2m"), millis("1h")), (Ok(120_000), Ok(3_600_000)));
        for bad in ["", "5", "s", "-1s", "+1s", "1 s", "99999999999999999999h", "999999999h"] {
            assert!(millis(bad).is_err(), "{bad}");
        }
    }
}
