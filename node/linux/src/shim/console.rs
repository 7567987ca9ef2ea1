//! Pseudoterminals: opening, resizing, and the OCI console socket.
use crate::context::Context as _;
use nix::libc;
use nix::sys::socket::{ControlMessageOwned, MsgFlags, recvmsg};
use node::system_error::SystemError;
use std::io::IoSliceMut;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

/// A new terminal: (master, slave).
pub(super) fn open() -> Result<(OwnedFd, OwnedFd), SystemError> {
    let pair = nix::pty::openpty(None, None).cannot("open a terminal")?;
    Ok((pair.master, pair.slave))
}

/// Sets the window size from `{"Width":…,"Height":…}`.
pub(super) fn resize(master: &OwnedFd, text: &[u8]) {
    let Ok(size) = serde_json::from_slice::<serde_json::Value>(text) else { return };
    let side = |name: &str| {
        size.get(name).or_else(|| size.get(name.to_lowercase())).and_then(serde_json::Value::as_u64)
    };
    let (Some(width), Some(height)) = (side("Width"), side("Height")) else { return };
    let clip = |number: u64| u16::try_from(number).unwrap_or(u16::MAX);
    let size =
        libc::winsize { ws_row: clip(height), ws_col: clip(width), ws_xpixel: 0, ws_ypixel: 0 };
    // SAFETY: TIOCSWINSZ reads one winsize; the descriptor is open for as long as `master` lives. A
    // failure leaves the old size.
    unsafe {
        libc::ioctl(master.as_raw_fd(), libc::TIOCSWINSZ, &raw const size);
    }
}

/// The console socket, on which the runtime sends the master of the container's terminal.
pub(super) struct ConsoleSocket {
    pub(super) path: PathBuf,
    listener: UnixListener,
    /// A socket's path has at most 107 bytes, so `path` goes through this open directory.
    _dir: std::fs::File,
}

impl ConsoleSocket {
    pub(super) fn open(dir: &Path) -> Result<Self, SystemError> {
        const OPERATION: &str = "listen on the console socket";
        let dir = std::fs::File::open(dir).cannot(OPERATION)?;
        let path = format!("/proc/{}/fd/{}/console.sock", std::process::id(), dir.as_raw_fd());
        let listener = UnixListener::bind(&path).cannot(OPERATION)?;
        Ok(Self { path: path.into(), listener, _dir: dir })
    }

    pub(super) fn receive(self) -> Result<OwnedFd, SystemError> {
        const OPERATION: &str = "receive a terminal";
        self.listener.set_nonblocking(true).cannot(OPERATION)?;
        // The container has connected before its start returned; if not, it never will.
        let (stream, _) = self.listener.accept().cannot(OPERATION)?;
        stream.set_nonblocking(true).cannot(OPERATION)?;
        let mut bytes = [0; 4096];
        let mut parts = [IoSliceMut::new(&mut bytes)];
        let mut space = nix::cmsg_space!([RawFd; 1]);
        let message = recvmsg::<()>(
            stream.as_raw_fd(),
            &mut parts,
            Some(&mut space),
            MsgFlags::MSG_CMSG_CLOEXEC,
        )
        .cannot(OPERATION)?;
        for control in message.cmsgs().cannot(OPERATION)? {
            if let ControlMessageOwned::ScmRights(fds) = control
                && let Some(fd) = fds.first()
            {
                // SAFETY: the descriptor is new and has no other owner.
                return Ok(unsafe { OwnedFd::from_raw_fd(*fd) });
            }
        }
        Err(std::io::Error::other("the message has no file descriptor")).cannot(OPERATION)
    }
}
