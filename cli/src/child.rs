//! Runs the command that a user has written after `--`, and helps with other child processes.
use crate::failure::{Failure, Output};
use futures::future::{Either, select};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rt::IgnoreError as _;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::pin::pin;
use std::process::ExitStatus;
use testbed::supervisor::SIGNAL_EXIT_BASE;
use tokio::process::{Child, Command};
use tokio::signal::unix::{Signal as SignalStream, SignalKind, signal};

/// The exit code of a command that was not found, as in shells.
const NOT_FOUND: u8 = 127;

/// `words` are the program and its arguments.
pub(crate) fn command(words: &[String]) -> Command {
    let mut command = Command::new(&words[0]);
    command.args(&words[1..]);
    command
}

/// If this process prints JSON or YAML, the command's standard output goes to standard error.
pub(crate) fn keep_output_apart(mut command: Command, output: Output) -> Command {
    if output != Output::Text {
        command.stdout(std::io::stderr());
    }
    command
}

/// Waits for the command, also after Ctrl-C. If it fails, the error has its exit code and no text.
pub(crate) async fn run(command: &mut Command) -> Result<(), Failure> {
    let mut signals = Signals::new().map_err(|error| {
        Failure::new(format!("cannot install signal handlers: {error}"), "run it again")
    })?;
    let program = command.as_std().get_program().to_string_lossy().into_owned();
    let mut child = command.spawn().map_err(|error| not_started(&program, &error))?;
    let ended = signals.wait_for(&mut child).await;
    let status =
        ended.map_err(|error| Failure::new(format!("{program}: {error}"), "run it again"))?;
    match status.code().unwrap_or_else(|| SIGNAL_EXIT_BASE + status.signal().unwrap_or(0)) {
        0 => Ok(()),
        code => Err(Failure::new("", "").with_code(u8::try_from(code).unwrap_or(1))),
    }
}

pub(crate) fn not_started(program: &str, error: &std::io::Error) -> Failure {
    match error.kind() {
        std::io::ErrorKind::NotFound => {
            Failure::new(format!("program {program:?} not found"), "install it, or give its path")
                .with_code(NOT_FOUND)
        }
        _ => {
            Failure::new(format!("cannot run {program}: {error}"), "give another program after --")
        }
    }
}

/// Returns the last line that a process has written to its log, for an error message.
#[must_use]
pub fn last_line(log: &Path) -> String {
    last_line_of(std::fs::read(log))
}

/// As [`last_line`], for a log that was read earlier.
pub(crate) fn last_line_of(log: std::io::Result<Vec<u8>>) -> String {
    let bytes = match log {
        Ok(bytes) => bytes,
        Err(error) => return format!("its log cannot be read: {error}"),
    };
    let text = String::from_utf8_lossy(&bytes);
    text.lines().rev().find(|line| !line.trim().is_empty()).unwrap_or("its log is empty").to_owned()
}

/// Handlers for the signals that would terminate this process.
struct Signals {
    /// The terminal sends these signals to the command too, so this process only has to survive
    /// them.
    #[expect(dead_code, reason = "the signals are caught as long as this is held")]
    from_terminal: [SignalStream; 3],
    terminate: SignalStream,
}

impl Signals {
    fn new() -> std::io::Result<Self> {
        let caught =
            [SignalKind::interrupt(), SignalKind::quit(), SignalKind::hangup()].map(signal);
        let [interrupt, quit, hangup] = caught;
        Ok(Self {
            from_terminal: [interrupt?, quit?, hangup?],
            terminate: signal(SignalKind::terminate())?,
        })
    }

    /// Waits for the command to exit, and forwards SIGTERM to it.
    async fn wait_for(&mut self, child: &mut Child) -> std::io::Result<ExitStatus> {
        let pid = child.id().and_then(|id| i32::try_from(id).ok()).map(Pid::from_raw);
        loop {
            match select(pin!(child.wait()), pin!(self.terminate.recv())).await {
                Either::Left((status, _)) => return status,
                Either::Right(_) => {
                    if let Some(pid) = pid {
                        kill(pid, Signal::SIGTERM).ignore_error("the command may have exited");
                    }
                }
            }
        }
    }
}
