//! A file beside the log that marks a member as diverged, so that it does not serve after a
//! restart. Rutter never removes the file: an operator must replace the member.
use store::disk::{Disk, DiskError};

const MARKER: &str = "diverged";
/// Bytes of the reason that are read back.
const REASON_BYTES_MAX: usize = 1024;

/// Writes the marker durably.
pub(crate) fn write(disk: &dyn Disk, error: &str) -> Result<(), DiskError> {
    match disk.create(MARKER) {
        // Keep the first reason.
        Err(DiskError::Exists(_)) => Ok(()),
        Err(error) => Err(error),
        Ok(()) => {
            disk.append(MARKER, error.as_bytes())?;
            disk.sync(MARKER)
        }
    }
}

/// Returns the reason in the marker, or `None` if there is no marker.
pub(crate) fn read(disk: &dyn Disk) -> Result<Option<String>, DiskError> {
    match disk.read_at(MARKER, 0, REASON_BYTES_MAX) {
        Ok(error) => Ok(Some(String::from_utf8_lossy(&error).trim().to_owned())),
        Err(DiskError::Missing(_)) => Ok(None),
        Err(error) => Err(error),
    }
}
