//! Unix sockets whose path may be longer than the address of a socket.
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};
use tokio::net::{UnixListener, UnixStream};

/// The longest path in a `sockaddr_un`.
const ADDRESS_BYTES_MAX: usize = 107;

/// Listens at `path`, in place of the socket of an earlier process.
///
/// # Errors
/// If the directory is missing or not writable.
pub fn listen(path: &Path) -> io::Result<UnixListener> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let (address, _directory) = address(path)?;
    UnixListener::bind(address)
}

pub(super) async fn connect(path: &Path) -> io::Result<UnixStream> {
    let (address, _directory) = address(path)?;
    UnixStream::connect(address).await
}

/// Returns a short name for `path`, which is valid while the file is open.
fn address(path: &Path) -> io::Result<(PathBuf, Option<File>)> {
    match (path.parent(), path.file_name()) {
        (Some(parent), Some(name)) if path.as_os_str().len() > ADDRESS_BYTES_MAX => {
            let directory = File::open(parent)?;
            let short = PathBuf::from(format!("/proc/self/fd/{}", directory.as_raw_fd()));
            Ok((short.join(name), Some(directory)))
        }
        _ => Ok((path.to_owned(), None)),
    }
}
