//! What a search runs, and how long it waits.
use super::fault::Fault;
use super::ignore::IgnoreRule;
use std::path::PathBuf;
use std::time::Duration;

/// The flags of `rutter test run` with the same names say more about these values.
pub struct SearchOptions {
    /// The test and its arguments.
    pub command: Vec<String>,
    /// The shell command of the operator.
    pub controller: String,
    /// The faults to try. If it is empty, the search tries each fault for each request.
    pub faults: Vec<Fault>,
    pub ignore: Vec<IgnoreRule>,
    /// How long the operator has, after the command, to reach the expected state.
    pub settle: Duration,
    /// How long a state must stay to count as the end of a run.
    pub quiet: Duration,
    /// How long the command may take in each run.
    pub timeout: Duration,
    /// The number of runs at the same time.
    pub parallel: usize,
    /// The directory below which the logs of failed runs are kept.
    pub keep: PathBuf,
    /// Returns the shell command that tries only this fault again.
    pub repeat_command: fn(&Fault) -> String,
}
