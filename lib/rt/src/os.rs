//! What this crate does differently on Linux and on other operating systems.
//!
//! Members and nodes need Linux. The other commands also build for macOS, where portable code
//! replaces the calls that only Linux has (`docs/CONTRIBUTING.md`).

/// With this variable, a program on Linux behaves as it does elsewhere. So tests can run the
/// portable code.
pub const PORTABLE_VARIABLE: &str = "RUTTER_PORTABLE";

/// Whether the program uses the features of Linux. If not, callers take their portable path.
#[must_use]
pub fn is_linux() -> bool {
    cfg!(target_os = "linux") && std::env::var_os(PORTABLE_VARIABLE).is_none()
}

/// Raises the priority of this thread, but not of those that it creates. Has no effect without
/// `CAP_SYS_NICE` or `RLIMIT_NICE` (sched(7)).
#[cfg(target_os = "linux")]
pub(crate) fn raise_priority() {
    use nix::libc;
    /// This change of the nice value gives the thread nine times the share of a core.
    const NICE_INCREMENT: i32 = -10;

    let policy = libc::SCHED_OTHER | libc::SCHED_RESET_ON_FORK;
    let static_priority: libc::c_int = 0;
    // SAFETY: the kernel's `sched_param` is one integer, which outlives the call. musl has no
    // wrapper for it. `nice` has no preconditions.
    unsafe {
        if libc::syscall(libc::SYS_sched_setscheduler, 0, policy, &raw const static_priority) == 0 {
            libc::nice(NICE_INCREMENT);
        }
    }
}

/// Does nothing, because POSIX has a nice value only for the whole process.
#[cfg(not(target_os = "linux"))]
pub(crate) fn raise_priority() {}

/// Makes all files durable that are on the file system of `directory` (syncfs(2)).
#[cfg(target_os = "linux")]
pub(crate) fn sync_file_system(directory: &std::fs::File) -> std::io::Result<()> {
    Ok(nix::unistd::syncfs(directory)?)
}

/// Fails, because sync(2) need not wait for the disk. Only nodes write whole trees.
#[cfg(not(target_os = "linux"))]
pub(crate) fn sync_file_system(_: &std::fs::File) -> std::io::Result<()> {
    Err(std::io::ErrorKind::Unsupported.into())
}
