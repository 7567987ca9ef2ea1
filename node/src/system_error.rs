//! A failed system call with its context. The errors of the node's interfaces have it as a source.
use std::io;
use std::path::PathBuf;

/// A failed call to the file system or the kernel.
#[derive(Debug, thiserror::Error)]
pub enum SystemError {
    /// `operation` is a verb with its object, such as `create the bridge`.
    #[error("cannot {operation}: {source}")]
    Operation { operation: String, source: io::Error },
    /// `operation` is a verb, such as `remove`.
    #[error("cannot {operation} {path}: {source}")]
    File { operation: &'static str, path: PathBuf, source: io::Error },
    #[error("{path}: {source}")]
    Path { path: PathBuf, source: io::Error },
    /// The error that contains this one gives the context.
    #[error(transparent)]
    Other(#[from] io::Error),
}

impl SystemError {
    /// Returns the cause, such as a missing file or a full disk.
    #[must_use]
    pub fn kind(&self) -> io::ErrorKind {
        let (Self::Operation { source, .. }
        | Self::File { source, .. }
        | Self::Path { source, .. }
        | Self::Other(source)) = self;
        source.kind()
    }
}
