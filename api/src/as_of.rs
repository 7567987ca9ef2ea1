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
            return model::duration::parse(ago)?.as_millis().try_into().ok().map(Self::Ago);
        }
        if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
            return text.parse().ok().map(Self::Revision);
        }
        Millis::parse(text).map(|millis| Self::At(millis.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revisions_times_and_ages_are_parsed() {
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
