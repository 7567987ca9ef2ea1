//! The flags that set how much history a member retains, and how much the cluster may store.
use control::config::{RetentionPolicy, WriteLimits};
use std::time::Duration;

#[derive(Clone, Debug, Default, clap::Args)]
pub struct RetentionFlags {
    /// How long to keep history, such as 30d, 12h, 90m or `forever`. Default: 30d.
    #[arg(long, value_parser = parse_age)]
    keep_age: Option<Limit>,
    /// How much history to keep, such as 32GiB, 500MiB or `all`. Default: 32GiB. Less is kept
    /// if the disk has little free space.
    #[arg(long, value_parser = parse_bytes)]
    keep_bytes: Option<Limit>,
    /// How large all objects together may be, or `all`. Default: 2GiB.
    #[arg(long, value_parser = parse_bytes)]
    state_bytes: Option<Limit>,
    /// How large the objects of one namespace may be, or `all`. Default: 512MiB.
    #[arg(long, value_parser = parse_bytes)]
    namespace_bytes: Option<Limit>,
    /// How much one namespace may write in a day, or `all`. Default: 8GiB.
    #[arg(long, value_parser = parse_bytes)]
    namespace_daily_bytes: Option<Limit>,
}

/// A limit as typed and as parsed. `None` means unlimited.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Limit {
    typed: String,
    pub value: Option<u64>,
}

/// A member always needs its newest entries.
const KEEP_BYTES_MIN: u64 = 1024 * 1024;

impl RetentionFlags {
    /// The defaults, but with another `--state-bytes`.
    pub fn with_state_gibibytes(gibibytes: u64) -> Self {
        let limit = Limit { typed: format!("{gibibytes}GiB"), value: Some(gibibytes << 30) };
        Self { state_bytes: Some(limit), ..Self::default() }
    }

    pub fn policy(&self) -> RetentionPolicy {
        let default = RetentionPolicy::default();
        let age = self
            .keep_age
            .as_ref()
            .map_or(default.age, |bound| bound.value.map(Duration::from_secs));
        let bytes = self.keep_bytes.as_ref().map_or(default.bytes, |bound| bound.value);
        RetentionPolicy { age, bytes, ..default }
    }

    pub fn limits(&self) -> WriteLimits {
        let default = WriteLimits::default();
        let or = |flag: &Option<Limit>, default| flag.as_ref().map_or(default, |limit| limit.value);
        WriteLimits {
            state_bytes: or(&self.state_bytes, default.state_bytes),
            namespace_bytes: or(&self.namespace_bytes, default.namespace_bytes),
            namespace_daily_bytes: or(&self.namespace_daily_bytes, default.namespace_daily_bytes),
        }
    }

    /// The same flags for a child process.
    pub(crate) fn arguments(&self) -> Vec<String> {
        let flags = [
            ("--keep-age", &self.keep_age),
            ("--keep-bytes", &self.keep_bytes),
            ("--state-bytes", &self.state_bytes),
            ("--namespace-bytes", &self.namespace_bytes),
            ("--namespace-daily-bytes", &self.namespace_daily_bytes),
        ];
        let present = flags
            .into_iter()
            .filter_map(|(flag, bound)| Some([flag.to_owned(), bound.as_ref()?.typed.clone()]));
        present.flatten().collect()
    }
}

pub(crate) fn parse_age(text: &str) -> Result<Limit, String> {
    let typed = text.to_owned();
    match model::duration::parse(text).map(|age| age.as_secs()) {
        Some(seconds @ 1..) => Ok(Limit { typed, value: Some(seconds) }),
        None if text == "forever" => Ok(Limit { typed, value: None }),
        _ => Err("expected a duration such as 30d, 12h or 90m, or `forever`".into()),
    }
}

pub(crate) fn parse_bytes(text: &str) -> Result<Limit, String> {
    let units = [("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20)];
    parse_limit(text, "all", &units, KEEP_BYTES_MIN)
        .ok_or_else(|| "expected a size of at least 1MiB, such as 32GiB or 500MiB, or `all`".into())
}

pub(crate) fn parse_limit(
    text: &str,
    unlimited: &str,
    units: &[(&str, u64)],
    minimum: u64,
) -> Option<Limit> {
    let typed = text.to_owned();
    if text == unlimited {
        return Some(Limit { typed, value: None });
    }
    let (number, unit) =
        units.iter().find_map(|(name, unit)| Some((text.strip_suffix(name)?, unit)))?;
    let digits = number.bytes().all(|byte| byte.is_ascii_digit());
    let value = number.parse::<u64>().ok().filter(|_| digits)?.checked_mul(*unit)?;
    (value >= minimum).then_some(Limit { typed, value: Some(value) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_parsed_with_their_units() {
        let value = |bound: Result<Limit, String>| bound.map(|bound| bound.value);
        assert_eq!(value(parse_age("30d")), Ok(Some(30 * 86_400)));
        assert_eq!(
            (value(parse_age("90m")), value(parse_age("forever"))),
            (Ok(Some(5_400)), Ok(None))
        );
        assert_eq!(
            (value(parse_bytes("32GiB")), value(parse_bytes("all"))),
            (Ok(Some(32 << 30)), Ok(None))
        );
        for bad in [
            "",
            "30",
            "d",
            "+3d",
            "-1d",
            "0s",
            "3 d",
            "99999999999999999999d",
            "999999999999999999d",
        ] {
            assert!(parse_age(bad).is_err(), "{bad}");
        }
        for bad in ["", "1", "0MiB", "1KiB", "all of it", "99999999999TiB"] {
            assert!(parse_bytes(bad).is_err(), "{bad}");
        }
        let flags = RetentionFlags { keep_age: parse_age("1h").ok(), ..RetentionFlags::default() };
        assert_eq!(flags.arguments(), ["--keep-age", "1h"]);
        assert_eq!(
            (flags.policy().age, flags.policy().bytes),
            (Some(Duration::from_secs(3_600)), RetentionPolicy::default().bytes)
        );
    }
}
