//! Unix sockets whose path may be longer than the address of a socket.
use nix::fcntl::{OFlag, open};
use nix::sys::stat::Mode;
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::{Path, PathBuf};
use tokio::net::{UnixListener, UnixStream};

/// Listens at `path`, in place of the socket of an earlier process.
///
/// # Errors
/// If the directory is missing or not writable.
pub fn listen(path: &Path) -> io::Result<UnixListener> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let (directory, _handle) = short_name(&path.with_file_name("."))?;
    UnixListener::bind(directory.join(path.file_name().unwrap_or_default()))
}

pub(crate) async fn connect(path: &Path) -> io::Result<UnixStream> {
    let failed = |error: io::Error| {
        io::Error::new(error.kind(), format!("cannot connect to {}: {error}", path.display()))
    };
    let (address, _handle) = short_name(path).map_err(failed)?;
    UnixStream::connect(address).await.map_err(failed)
}

/// The name is valid while the handle is open.
fn short_name(path: &Path) -> io::Result<(PathBuf, OwnedFd)> {
    let handle = open(path, OFlag::O_PATH | OFlag::O_CLOEXEC, Mode::empty())?;
    Ok((format!("/proc/self/fd/{}", handle.as_raw_fd()).into(), handle))
}
