//! The error of the shim. Its text goes to the agent in a reply, or to the shim's log.
use nix::errno::Errno;
use node::system_error::SystemError;
use std::io;
use std::path::PathBuf;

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
    #[error("the sandbox's record names no runtime handler")]
    NoHandler,
    /// The runtime's own message.
    #[error("the OCI runtime failed: {0}")]
    Runtime(String),
    #[error("the OCI runtime did not finish in time")]
    RuntimeTimeout,
    #[error(
        "the runtime handler {handler:?} uses no cgroups, so it cannot enforce resource limits: \
         remove the pod's limits, or choose another runtimeClassName"
    )]
    NoCgroup { handler: String },
    #[error("/dev in the image is not a directory: remove it from the image")]
    DevIsNoDirectory,
    #[error(
        "the volume at {path} would replace {target} in the container: choose another mountPath, \
         or set securityContext.privileged"
    )]
    MountReplacesDev { path: String, target: PathBuf },
    /// The pod's sysctls or the container's root cannot be set up.
    #[error("{0}")]
    Oci(String),
    #[error(transparent)]
    System(#[from] SystemError),
}
