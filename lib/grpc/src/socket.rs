//! Unix sockets whose path may be longer than the address of a socket.
use std::io;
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
#[cfg(target_os = "linux")]
fn short_name(path: &Path) -> io::Result<(PathBuf, impl Sized + use<>)> {
    use nix::fcntl::{OFlag, open};
    use std::os::fd::AsRawFd as _;
    let handle = open(path, OFlag::O_PATH | OFlag::O_CLOEXEC, nix::sys::stat::Mode::empty())?;
    Ok((format!("/proc/self/fd/{}", handle.as_raw_fd()).into(), handle))
}

/// Other systems have no shorter name, so a long path fails there.
#[cfg(not(target_os = "linux"))]
fn short_name(path: &Path) -> io::Result<(PathBuf, impl Sized + use<>)> {
    Ok((path.to_owned(), ()))
}
