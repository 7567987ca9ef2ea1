//! Adds the operation or the path to the error of a system call.
use nix::errno::Errno;
use node::system_error::SystemError;
use std::fmt::Display;
use std::io;
use std::path::Path;

/// Turns the error of a result into a [`SystemError`].
pub(crate) trait Context<T> {
    /// The error reads `cannot OPERATION: cause`.
    fn cannot(self, operation: impl Display) -> Result<T, SystemError>;

    /// The error reads `cannot OPERATION PATH: cause`.
    fn cannot_on(self, operation: &'static str, path: &Path) -> Result<T, SystemError>;

    /// The error reads `PATH: cause`.
    fn at(self, path: &Path) -> Result<T, SystemError>;
}

impl<T, E: IntoIoError> Context<T> for Result<T, E> {
    fn cannot(self, operation: impl Display) -> Result<T, SystemError> {
        self.map_err(|error| SystemError::Operation {
            operation: operation.to_string(),
            source: error.into_io(),
        })
    }

    fn cannot_on(self, operation: &'static str, path: &Path) -> Result<T, SystemError> {
        self.map_err(|error| SystemError::File {
            operation,
            path: path.to_owned(),
            source: error.into_io(),
        })
    }

    fn at(self, path: &Path) -> Result<T, SystemError> {
        self.map_err(|error| SystemError::Path { path: path.to_owned(), source: error.into_io() })
    }
}

/// A conversion that keeps both the kind and the text of an error.
pub(crate) trait IntoIoError {
    fn into_io(self) -> io::Error;
}

impl IntoIoError for io::Error {
    fn into_io(self) -> io::Error {
        self
    }
}

impl IntoIoError for Errno {
    fn into_io(self) -> io::Error {
        io::Error::new(io::Error::from(self).kind(), self)
    }
}

impl IntoIoError for rtnetlink::Error {
    fn into_io(self) -> io::Error {
        match &self {
            Self::NetlinkError(message) => io::Error::new(message.to_io().kind(), self),
            _ => io::Error::other(self),
        }
    }
}

impl IntoIoError for serde_json::Error {
    fn into_io(self) -> io::Error {
        self.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_system_error_keeps_the_kind_and_the_text_of_its_cause() {
        let error = Err::<(), _>(Errno::ENOSPC).cannot_on("write", Path::new("/a"));
        let error = error.expect_err("the call failed");
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert_eq!(error.to_string(), "cannot write /a: ENOSPC: No space left on device");
    }
}
