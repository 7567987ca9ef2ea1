//! The log files of a container. They are removed with the container, so that a crash loop cannot
//! fill the disk.
use super::RuntimeError;
use crate::system_error::SystemError;
use std::path::{Path, PathBuf};

/// Returns the older file of a log that was rotated.
#[must_use]
pub fn rotated(log: &Path) -> PathBuf {
    log.with_extension("log.1")
}

/// Removes the log at `log` and its rotated file.
///
/// # Errors
/// If an existing file cannot be removed.
pub fn remove(log: &Path) -> Result<(), RuntimeError> {
    for file in [log.to_owned(), rotated(log)] {
        match std::fs::remove_file(&file) {
            Err(source) if source.kind() != std::io::ErrorKind::NotFound => {
                return Err(
                    SystemError::File { operation: "remove the log", path: file, source }.into()
                );
            }
            _ => {}
        }
    }
    Ok(())
}
