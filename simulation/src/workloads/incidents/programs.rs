//! The programs of the shop: when they fail, and what they print. A simulated machine runs no
//! programs, so the client ends the containers and makes up their output.
use super::changes::{BROKEN_IMAGE, DATABASE, FAILING_IMAGE};
use super::traffic::Traffic;
use crate::adapters::machine::StartedContainer;
use debugger::limits::WHY_OUTPUT_LINES;
use model::revision::Millis;
use std::time::Duration;

/// The reason of a container that has reached its memory limit.
const OUT_OF_MEMORY: &str = "OOMKilled";

/// Whether an error names the input or the address that causes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wording {
    Precise,
    Vague,
}

#[derive(Debug)]
pub(super) struct Programs {
    /// The workload that the incident is about. The others never fail.
    pub(super) app: &'static str,
    /// How long a program runs before a bug or a leak ends it.
    pub(super) delay_millis: u64,
    pub(super) wording: Wording,
    pub(super) traffic: Traffic,
    pub(super) is_database_stopped: bool,
    pub(super) has_old_leak: bool,
}

/// Why a program will fail.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Defect {
    Setting,
    Flag,
    Bug,
    Leak,
    NoDatabase,
    /// It goes on, but its requests fail.
    Requests,
}

impl Programs {
    pub(super) fn new(
        app: &'static str,
        delay_millis: u64,
        wording: Wording,
        traffic: Traffic,
    ) -> Self {
        Self {
            app,
            delay_millis,
            wording,
            traffic,
            is_database_stopped: false,
            has_old_leak: false,
        }
    }

    pub(super) fn defect(&self, container: &StartedContainer) -> Option<Defect> {
        if !container.pod.starts_with(self.app) {
            None
        } else if self.is_database_stopped || variable(container, "DATABASE") != DATABASE {
            Some(Defect::NoDatabase)
        } else if self.has_old_leak || variable(container, "CACHE") == "all" {
            Some(Defect::Leak)
        } else if variable(container, "MODE") != "normal" {
            Some(Defect::Setting)
        } else if container.command.len() > 1 {
            Some(Defect::Flag)
        } else if container.image == FAILING_IMAGE || variable(container, "PRICING") == "new" {
            Some(Defect::Requests)
        } else {
            (container.image == BROKEN_IMAGE).then_some(Defect::Bug)
        }
    }

    /// The exit code and the reason of a running container that must end now.
    pub(super) fn exit(
        &self,
        container: &StartedContainer,
        now: Millis,
    ) -> Option<(i32, &'static str)> {
        let is_due = now.since(container.started) >= Duration::from_millis(self.delay_millis);
        match self.defect(container)? {
            Defect::NoDatabase | Defect::Flag => Some((1, "Error")),
            Defect::Setting | Defect::Bug => is_due.then_some((1, "Error")),
            Defect::Leak => is_due.then_some((137, OUT_OF_MEMORY)),
            Defect::Requests => None,
        }
    }

    /// The last lines of one run, as `kubectl logs --timestamps` prints them. `printed` has those
    /// about its requests.
    pub(super) fn output(&self, container: &StartedContainer, printed: &str) -> String {
        let start = container.started.rfc3339();
        let level = variable(container, "LOG_LEVEL");
        let mut lines = vec![
            format!("{start} starting {} with LOG_LEVEL={level}", container.image),
            format!("{start} loaded /etc/pages/greeting"),
        ];
        lines.extend(printed.lines().map(String::from));
        if let Some(exit) = container.end.as_ref().filter(|_| has_failed(container)) {
            lines.extend(
                self.error(container).map(|error| format!("{} {error}", exit.finished.rfc3339())),
            );
        }
        lines[lines.len().saturating_sub(WHY_OUTPUT_LINES)..].join("\n")
    }

    /// The last line of a failed run. A program that is killed prints none.
    fn error(&self, container: &StartedContainer) -> Option<String> {
        let message = match (self.defect(container)?, self.wording) {
            (Defect::Leak | Defect::Requests, _) => return None,
            (Defect::NoDatabase, Wording::Precise) => {
                format!("dial tcp {}: connect: connection refused", variable(container, "DATABASE"))
            }
            (Defect::NoDatabase, Wording::Vague) => "could not load the orders".into(),
            (Defect::Setting, Wording::Precise) => {
                format!("invalid value '{}' for MODE", variable(container, "MODE"))
            }
            (Defect::Flag, Wording::Precise) => format!("unknown flag {}", container.command[1]),
            _ => "runtime error: index out of range".into(),
        };
        if self.app == "web" {
            return Some(format!("fatal: {message}"));
        }
        // `api` logs in logfmt. Its context fields name inputs that have no part in the error.
        let level = variable(container, "LOG_LEVEL");
        Some(format!("level=error msg=\"{message}\" log_level={level} version={}", container.image))
    }
}

/// Whether the run has ended without being stopped.
pub(super) fn has_failed(container: &StartedContainer) -> bool {
    container.end.as_ref().is_some_and(|exit| exit.code == 1 || exit.reason == OUT_OF_MEMORY)
}

fn variable<'a>(container: &'a StartedContainer, wanted: &str) -> &'a str {
    container.env.iter().rfind(|(name, _)| name == wanted).map_or("", |(_, value)| value)
}
