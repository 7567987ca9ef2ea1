//! Runs the command lines of Docker and Podman, which agree in all that Rutter needs.
use crate::failure::Failure;
use serde::{Deserialize, Serialize};
use std::io::{self, ErrorKind};
use std::process::{Command, Stdio};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Engine {
    Docker,
    Podman,
}

impl Engine {
    /// Docker comes first, because Podman can stand in for its program but not the reverse.
    pub(crate) const ALL: [Self; 2] = [Self::Docker, Self::Podman];

    pub(crate) fn program(self) -> &'static str {
        match self {
            Self::Docker => "docker",
            Self::Podman => "podman",
        }
    }

    pub(crate) fn command(self, arguments: &[&str]) -> Command {
        let mut command = Command::new(self.program());
        command.args(arguments);
        command
    }

    /// Fails unless the program is installed, and its server answers this user.
    pub(crate) fn check(self) -> Result<(), Failure> {
        self.run(&["ps", "--quiet", "--last=1"]).map(drop)
    }

    /// Returns what a command prints.
    pub(crate) fn run(self, arguments: &[&str]) -> Result<String, Failure> {
        let output = self.command(arguments).stdin(Stdio::null()).output();
        let output = output.map_err(|error| self.not_started(&error))?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned());
        }
        let program = self.program();
        let errors = String::from_utf8_lossy(&output.stderr);
        let mut lines = errors.lines().filter(|line| !line.is_empty() && !line.contains("--help"));
        let reason = lines.next_back().unwrap_or("it gives no reason").trim_end_matches('.');
        Err(Failure::new(
            format!("`{program} {}` has failed: {reason}", arguments[0]),
            format!("correct that, and check that `{program} ps` works for this user"),
        ))
    }

    pub(crate) fn has_image(self, name: &str) -> bool {
        self.run(&["image", "inspect", "--format={{.Id}}", "--", name]).is_ok()
    }

    pub(crate) fn not_started(self, error: &io::Error) -> Failure {
        let program = self.program();
        match error.kind() {
            ErrorKind::NotFound => {
                Failure::new(format!("{program} is not on PATH"), "install it, or add it to PATH")
            }
            _ => Failure::new(format!("cannot run {program}: {error}"), "check its installation"),
        }
    }
}
