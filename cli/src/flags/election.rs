//! The flag that sets a member's election timeout.
use control::config::{ELECTION_TIMEOUT_MAX, ELECTION_TIMEOUT_MIN};
use std::time::Duration;

#[derive(Clone, Debug, Default, clap::Args)]
pub struct ElectionFlags {
    /// Election timeout, from 100ms to 5s. Raise it if slow disks cause elections. A lost leader is
    /// replaced after about three times as long. Default: 100ms.
    #[arg(long, value_name = "DURATION", value_parser = parse_timeout)]
    election_timeout: Option<Duration>,
}

impl ElectionFlags {
    pub(crate) fn timeout(&self) -> Duration {
        self.election_timeout.unwrap_or(ELECTION_TIMEOUT_MIN)
    }

    /// The same flag for a child process.
    pub(crate) fn argument(&self) -> Option<String> {
        self.election_timeout.map(|timeout| format!("--election-timeout={}ms", timeout.as_millis()))
    }
}

fn parse_timeout(text: &str) -> Result<Duration, String> {
    let allowed = ELECTION_TIMEOUT_MIN..=ELECTION_TIMEOUT_MAX;
    let timeout = model::duration::parse(text).filter(|timeout| allowed.contains(timeout));
    timeout.ok_or_else(|| "expected a duration from 100ms to 5s, such as 1s".into())
}
