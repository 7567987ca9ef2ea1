//! A point in the cluster's history, as given after `/asof/` in a URL or to `rutter asof`.
use model::revision::Millis;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AsOf {
    Revision(u64),
    /// Milliseconds since the epoch.
    At(u64),
    /// Milliseconds before now.
    Ago(u64),
}

impl AsOf {
    /// Reads a revision, an RFC 3339 time, or an age like `-15m`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        if let Some(ago) = text.strip_prefix('-') {
            return duration_millis(ago).map(Self::Ago);
        }
        if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
            return text.parse().ok().map(Self::Revision);
        }
        Millis::parse(text).map(|millis| Self::At(millis.0))
    }
}

/// `90s`, `15m`, `1h30m`, `2d`.
fn duration_millis(text: &str) -> Option<u64> {
    let (mut total, mut number) = (0_u64, String::new());
    for c in text.chars() {
        let unit = match c {
            '0'..='9' => {
                number.push(c);
                continue;
            }
            's' => 1_000,
            'm' => 60_000,
            'h' => 3_600_000,
            'd' => 86_400_000,
            _ => return None,
        };
        total = total.checked_add(number.parse::<u64>().ok()?.checked_mul(unit)?)?;
        number.clear();
    }
    (number.is_empty() && !text.is_empty()).then_some(total)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moments() {
        for (text, want) in [
            ("12", Some(AsOf::Revision(12))),
            ("-1h30m", Some(AsOf::Ago(5_400_000))),
            ("1970-01-01T00:00:01Z", Some(AsOf::At(1_000))),
            ("", None),
            ("-", None),
            ("-1", None),
            ("+1", None),
            ("15m", None),
            ("14:02", None),
            ("yesterday", None),
            ("-99999999999999999d", None),
            ("99999999999999999999999", None),
        ] {
            assert_eq!(AsOf::parse(text), want, "{text}");
        }
    }
}
