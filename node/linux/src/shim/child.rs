//! A child process that an engine has started.
use std::os::fd::OwnedFd;

/// A running process and the shim's ends of its standard streams.
pub(super) struct ChildProcess {
    pub(super) pid: i32,
    pub(super) stdin: Option<OwnedFd>,
    /// With a terminal: its master; `stderr` is absent then.
    pub(super) stdout: Option<OwnedFd>,
    pub(super) stderr: Option<OwnedFd>,
    pub(super) tty: bool,
}
