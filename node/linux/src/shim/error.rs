//! The error of the shim. Its text goes to the agent in a reply, or to the shim's log.
use nix::errno::Errno;
use node::system_error::SystemError;
use std::io;

/// Why the shim cannot serve its pod or start a process.
#[derive(Debug, thiserror::Error)]
pub(super) enum ShimError {
    #[error("another shim serves this pod: {0}")]
    Locked(#[source] io::Error),
    #[error("poll failed: {0}")]
    Poll(#[source] Errno),
    #[error("there is no command to run")]
    NoCommand,
    #[error("exec: {program:?}: executable file not found")]
    ExecutableNotFound { program: String },
    #[error("exec {program:?} failed: {source}")]
    Exec { program: String, source: io::Error },
    /// The message of the code that drives libcontainer.
    #[error("{0}")]
    Oci(String),
    #[error(transparent)]
    System(#[from] SystemError),
}
