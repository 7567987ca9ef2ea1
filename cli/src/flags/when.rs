//! The argument WHEN: a moment in the cluster's history.
use crate::local_time;
use api::as_of::AsOf;
use std::str::FromStr;

/// A moment in the server's syntax: a revision, an RFC 3339 time, an age like `-15m`, or a mark.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct When(pub(crate) String);

#[derive(Debug, thiserror::Error)]
#[error(
    "invalid moment {0:?}: write a revision, an age like 15m, a time like 14:02 or \
     2026-12-18T14:02:11Z, yesterday, or a mark"
)]
pub(crate) struct InvalidMoment(String);

impl FromStr for When {
    type Err = InvalidMoment;

    fn from_str(text: &str) -> Result<Self, InvalidMoment> {
        let age = match text {
            "now" => "-0s".into(),
            "yesterday" => "-1d".into(),
            _ => format!("-{text}"),
        };
        if AsOf::parse(text).is_some() || debugger::moment::is_mark_name(text) {
            return Ok(Self(text.into()));
        }
        if AsOf::parse(&age).is_some() {
            return Ok(Self(age));
        }
        let time = local_time::parse(text, &local_time::now());
        time.map(|time| Self(time.rfc3339())).ok_or_else(|| InvalidMoment(text.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::When;

    #[test]
    fn moments_are_converted_to_the_syntax_of_the_server() {
        let time = "2026-12-18T14:02:11+01:00";
        for (when, want) in [
            ("48123", "48123"),
            ("15m", "-15m"),
            ("-15m", "-15m"),
            ("1h30m", "-1h30m"),
            ("now", "-0s"),
            ("yesterday", "-1d"),
            ("before-v1.2", "before-v1.2"),
            (time, time),
        ] {
            assert_eq!(when.parse().ok(), Some(When(want.into())), "{when}");
        }
        assert!("14:02".parse::<When>().expect("a local time").0.ends_with(":00Z"));
        for bad in
            ["", "a/b", "half past nine", "-1", "99999999999999999999", "2026-13-41T00:00:00Z"]
        {
            let refused = bad.parse::<When>().expect_err("the moment is invalid").to_string();
            assert!(refused.contains("invalid moment"), "{bad}: {refused}");
        }
    }
}
