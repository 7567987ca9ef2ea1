//! The error type of all commands: what went wrong and what to do about it, as one line or as JSON.
use clap::error::{ContextKind, ContextValue, ErrorKind};
use std::fmt;

/// The exit code of a command that failed.
const EXIT_FAILURE: u8 = 1;
/// The exit code for an invalid command line.
pub(crate) const EXIT_USAGE: u8 = 2;
/// The exit code of a member that was removed from the cluster. It must not be restarted.
pub(crate) const EXIT_REMOVED: u8 = 3;
/// The exit code of a member whose data is lost or corrupt. It must be replaced.
pub(crate) const EXIT_DATA_LOST: u8 = 4;
/// The exit code of `rutter status`, `why`, `forecast`, `check` and `test` if they find a problem.
pub(crate) const EXIT_DEGRADED: u8 = 5;
/// The exit code of a command that has printed its result, but has left out a part of its work.
pub(crate) const EXIT_INCOMPLETE: u8 = 6;
/// The exit code of `rutter test run --faults` if a fault has changed the result of only some runs.
pub(crate) const EXIT_UNCONFIRMED: u8 = 7;

/// How results and failures are printed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Output {
    #[default]
    Text,
    Json,
    Yaml,
}

impl Output {
    /// The flag that gives another process of this program the same format.
    pub(crate) fn argument(self) -> String {
        let format = clap::ValueEnum::to_possible_value(&self).expect("no format is hidden");
        format!("--output={}", format.get_name())
    }
}

/// A failed command. `next` always tells the user what to do.
#[derive(Debug, thiserror::Error)]
#[error("{what}; {next}")]
pub struct Failure {
    pub what: String,
    pub next: String,
    /// The exit code.
    pub(crate) code: u8,
}

impl Failure {
    pub fn new(what: impl fmt::Display, next: impl fmt::Display) -> Self {
        Self {
            what: one_line(&what.to_string()),
            next: one_line(&next.to_string()),
            code: EXIT_FAILURE,
        }
    }

    /// For a command that has printed its result. `what` names the part that it has left out.
    pub(crate) fn incomplete(what: impl fmt::Display, next: impl fmt::Display) -> Self {
        Self::new(what, next).with_code(EXIT_INCOMPLETE)
    }

    pub(crate) fn with_code(self, code: u8) -> Self {
        Self { code, ..self }
    }

    /// Reduces a clap error to its message, without the usage text.
    pub(crate) fn from_clap(error: &clap::Error, program: &str, command: Option<&str>) -> Self {
        if let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidArg)
            && error.kind() == ErrorKind::UnknownArgument
        {
            crate::redaction::note_stray_word(word);
        }

        let text = error.to_string();
        let what = text.split("Usage:").next().unwrap_or_default().replace("error: ", "");
        let what = what.split("For more information").next().unwrap_or_default();
        let parts: Vec<_> = what.split("  tip: ").map(str::trim).collect();
        Self::new(
            parts.join("; "),
            command.map_or_else(
                || format!("see `{program} help`"),
                |command| format!("see `{program} help {command}`"),
            ),
        )
    }
}

impl From<loopback::TemporaryFileError> for Failure {
    fn from(error: loopback::TemporaryFileError) -> Self {
        Self::new(error, "set TMPDIR to a writable directory")
    }
}

/// For a command that has printed the changes around a damaged part of the log.
pub(crate) fn damaged_history() -> Failure {
    Failure::incomplete(
        "some changes are missing, because the log is damaged",
        "use another member, or a backup",
    )
}

/// Errors go to the journal and to the logs of CI, so they lose all credentials.
fn one_line(text: &str) -> String {
    let text = crate::redaction::redact(text);
    crate::escape::escape(&Vec::from_iter(text.split_whitespace()).join(" "))
}
