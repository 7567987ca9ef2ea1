//! The parent of a test's command. When the command ends, or `rutter test` does, it kills every
//! process that the command has started, also a daemon.
//!
//! Linux has calls for that (`subreaper`). Other systems list their processes instead (`portable`).
mod portable;
#[cfg(target_os = "linux")]
mod subreaper;
mod tracker;

use crate::error::TestError;
use crate::limits::GRACE_SECONDS;
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{Pid, getpid, getppid, setpgid};
use rt::IgnoreError as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
pub(crate) use tracker::KILL;
use tracker::ProcessTracker;

/// The internal command. Its arguments are the pid of its parent, and the test's command.
pub const COMMAND: &str = "test-supervisor";
/// Shells report a command killed by a signal as this plus the signal number.
pub const SIGNAL_EXIT_BASE: i32 = 128;

/// How a supervised command has ended.
pub struct CommandEnd {
    /// Its exit code, or why it did not start.
    pub code: std::io::Result<i32>,
    /// An error if the processes that it has started could not be found.
    pub cleanup: std::io::Result<()>,
}

fn tracker() -> &'static dyn ProcessTracker {
    #[cfg(target_os = "linux")]
    if rt::os::is_linux() {
        return &subreaper::Subreaper;
    }
    &portable::ProcessList
}

/// Runs `words` below a supervisor. The main thread must start it, because the kernel signals the
/// end of the thread that did.
pub fn command(words: &[String], kubeconfig: &Path) -> Result<tokio::process::Command, TestError> {
    let program = tracker().own_program().map_err(TestError::OwnProgram)?;
    let mut command = tokio::process::Command::new(program);
    command.arg0("rutter").arg(COMMAND).arg(getpid().to_string()).args(words);
    // In a pod, some clients would prefer that pod's cluster.
    command.env("KUBECONFIG", kubeconfig).env_remove("KUBERNETES_SERVICE_HOST");
    Ok(command)
}

/// Runs the command in the supervisor's process. Returns `None`, and starts nothing, if `parent` is
/// not the pid of this process's parent, as when that has ended already.
pub fn supervise(parent: &str, program: &str, arguments: &[String]) -> Option<CommandEnd> {
    let signals =
        [Signal::SIGCHLD, Signal::SIGTERM, Signal::SIGHUP, Signal::SIGINT, Signal::SIGQUIT, KILL];
    let signals = SigSet::from_iter(signals);
    let parent = Pid::from_raw(parent.parse().ok()?);
    let mut command = std::process::Command::new(program);
    let blocked = signals.thread_block().map_err(Into::into);
    let prepared = blocked.and_then(|()| tracker().begin(parent, &mut command));
    if getppid() != parent {
        return None;
    }

    // SAFETY: the closure makes one system call, and allocates nothing.
    unsafe { command.args(arguments).pre_exec(move || Ok(signals.thread_unblock()?)) };
    let code = prepared.and_then(|()| command.spawn()).map(|child| {
        // In its own group, it survives a SIGKILL of the job.
        setpgid(getpid(), getpid()).ignore_error("only a group's leader fails here");
        wait_for(Pid::from_raw(child.id().cast_signed()), signals)
    });
    Some(CommandEnd { code, cleanup: tracker().kill_all() })
}

/// The terminal sends SIGINT and SIGQUIT to the command itself.
fn wait_for(child: Pid, signals: SigSet) -> i32 {
    loop {
        match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::Exited(pid, code)) if pid == child => return code,
            Ok(WaitStatus::Signaled(pid, signal, _)) if pid == child => {
                return SIGNAL_EXIT_BASE + signal as i32;
            }
            Ok(WaitStatus::StillAlive) | Err(_) => match signals.wait() {
                Ok(KILL) => return SIGNAL_EXIT_BASE + Signal::SIGKILL as i32,
                Ok(signal @ (Signal::SIGTERM | Signal::SIGHUP)) => {
                    kill(child, signal).ignore_error("the command may have exited");
                    nix::unistd::alarm::set(GRACE_SECONDS);
                }
                _ => {}
            },
            Ok(_) => {}
        }
    }
}
