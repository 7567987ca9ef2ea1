//! Detects SELinux.
use std::io::ErrorKind;

/// Whether the machine enforces SELinux labels now. `setenforce` changes that at any time.
pub(super) fn is_enforcing() -> bool {
    match std::fs::read_to_string("/sys/fs/selinux/enforce") {
        Ok(mode) => mode.trim() != "0",
        // Only an enforced policy denies this read.
        Err(error) => error.kind() == ErrorKind::PermissionDenied,
    }
}
