//! The standard streams of a process that an OCI runtime starts. None of them is a file of the
//! host, because a container could change that file's mode and owner through `/proc/self/fd`.
use super::child::ChildProcess;
use crate::context::Context as _;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::sys::stat::{Mode, SFlag, fchmod, makedev, mknod};
use node::system_error::SystemError;
use std::fs::File;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::process::Command;

/// Both ends of the streams.
pub(super) struct Pipes {
    /// Its `pid` is 0 until the runtime has reported one.
    pub(super) ours: ChildProcess,
    theirs: [OwnedFd; 3],
}

impl Pipes {
    /// Without `stdin`, the process reads a null device, for which `scratch` is an unused path.
    pub(super) fn open(stdin: bool, scratch: &Path) -> Result<Self, SystemError> {
        let pipe = || nix::unistd::pipe2(OFlag::O_CLOEXEC).cannot("create a pipe");
        let (their_stdin, our_stdin) = pipe()?;
        let (our_stdout, their_stdout) = pipe()?;
        let (our_stderr, their_stderr) = pipe()?;
        // A file system with `nodev` has no devices. A closed pipe gives the same end of file.
        let their_stdin =
            if stdin { their_stdin } else { private_null(scratch).unwrap_or(their_stdin) };

        let ours = ChildProcess {
            stdin: stdin.then_some(our_stdin),
            stdout: Some(our_stdout),
            stderr: Some(our_stderr),
            ..ChildProcess::default()
        };
        Ok(Self { ours, theirs: [their_stdin, their_stdout, their_stderr] })
    }

    /// Lets the root of a user namespace open `/dev/stdout`, or pass it on to the container's user.
    pub(super) fn set_owner(&self, id: u32) -> Result<(), SystemError> {
        let change = |end| std::os::unix::fs::fchown(end, Some(id), Some(id));
        self.theirs.iter().try_for_each(change).cannot("change the owner of a pipe")
    }

    /// Gives the process's ends to a call of the runtime, which passes them on.
    pub(super) fn connect(&self, command: &mut Command) -> Result<(), SystemError> {
        let copy = |stream: usize| self.theirs[stream].try_clone().cannot("share a pipe");
        command.stdin(copy(0)?).stdout(copy(1)?).stderr(copy(2)?);
        Ok(())
    }

    /// The start of the text that the runtime has written to stderr.
    pub(super) fn errors(&self) -> Option<String> {
        let stderr = self.ours.stderr.as_ref()?;
        fcntl(stderr, FcntlArg::F_SETFL(OFlag::O_NONBLOCK)).ok()?;
        let mut buffer = [0; 1_024];
        let count = nix::unistd::read(stderr, &mut buffer).ok()?;
        Some(String::from_utf8_lossy(&buffer[..count]).trim().to_owned())
    }
}

/// Opens a new node of the null device, and unlinks it.
fn private_null(path: &Path) -> std::io::Result<OwnedFd> {
    mknod(path, SFlag::S_IFCHR, Mode::S_IRUSR, makedev(1, 3))?;
    let opened = File::open(path);
    std::fs::remove_file(path)?;
    let null = opened?;
    // Each user may open `/dev/stdin`.
    fchmod(&null, Mode::from_bits_truncate(0o666))?;
    Ok(null.into())
}
