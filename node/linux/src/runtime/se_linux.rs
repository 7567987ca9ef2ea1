//! Detects SELinux.
use std::path::Path;

/// Whether the machine has SELinux.
pub(super) fn is_enabled() -> bool {
    Path::new("/sys/fs/selinux/enforce").exists()
}
