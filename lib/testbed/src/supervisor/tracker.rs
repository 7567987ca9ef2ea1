//! The steps of the supervisor that depend on the operating system.
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use std::path::PathBuf;

/// Makes the supervisor kill everything at once.
pub(crate) const KILL: Signal = Signal::SIGALRM;

pub(super) trait ProcessTracker {
    /// Returns the path of this program.
    fn own_program(&self) -> std::io::Result<PathBuf>;

    /// Prepares to find all that `command` will start. From now on, the end of `parent` sends this
    /// process `KILL`.
    fn begin(&self, parent: Pid, command: &mut std::process::Command) -> std::io::Result<()>;

    /// Kills the command and all that it has started. A process of another user stays.
    fn kill_all(&self) -> std::io::Result<()>;
}
