//! The process engine: runs each container as a plain child process in its own session. It does not
//! need root.
use super::child::{ChildProcess, reset_signals};
use super::console;
use super::error::ShimError;
use super::protocol::ProcessSpec;
use crate::context::Context as _;
use crate::volume::subpath;
use nix::libc;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

pub(super) fn start(
    run: &ProcessSpec,
    oom_score: i32,
    tty: bool,
    stdin: bool,
) -> Result<ChildProcess, ShimError> {
    let program = run.args.first().ok_or(ShimError::NoCommand)?;
    let path = find_executable(program, run)?;
    let mut command = Command::new(&path);
    command
        .args(&run.args[1..])
        .arg0(program)
        .env_clear()
        .envs(run.env.iter().map(|(name, value)| (name, value)));
    let cwd = if run.cwd.is_empty() { "/" } else { &run.cwd };
    // If the directory is still missing, the start reports the error.
    if let Some(root) = &run.root
        && let Err(error) = subpath::open(root, cwd.trim_start_matches('/'), true)
    {
        eprintln!("cannot create the working directory {cwd}: {error}");
    }
    let root = run.root.clone().filter(|_| run.chroot);
    match (&run.root, run.chroot) {
        (Some(root), false) => {
            command.current_dir(root.join(cwd.trim_start_matches('/')));
        }
        (None, _) => {
            command.current_dir(cwd);
        }
        // The directory is changed later, after the chroot.
        (Some(_), true) => {}
    }
    let mut ours = ChildProcess { tty, ..ChildProcess::default() };
    let mut slave = None;
    if tty {
        let (master, end) = console::open()?;
        let copy = || end.try_clone().cannot("share the terminal");
        command.stdin(copy()?).stdout(copy()?).stderr(copy()?);
        ours.stdout = Some(master);
        slave = Some(end);
    } else {
        command
            .stdin(if stdin { Stdio::piped() } else { Stdio::null() })
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
    }
    let user = run.user;
    let group = run.group;
    let cwd = PathBuf::from(cwd);
    let master = ours.stdout.as_ref().map(AsRawFd::as_raw_fd);
    let change = nix::unistd::geteuid().is_root();
    // SAFETY: the shim has one thread, so the child inherits no lock that is taken, and may even
    // allocate. `master` is the child's own copy of the descriptor, which nothing uses before exec.
    unsafe {
        command.pre_exec(move || {
            reset_signals();
            // The kernel refuses only a score below that of a shim without protection.
            crate::oom::set_score(oom_score);
            nix::unistd::setsid()?;
            if let Some(master) = master {
                libc::close(master);
                if libc::ioctl(0, libc::TIOCSCTTY, 0) < 0 {
                    return Err(std::io::Error::last_os_error());
                }
            }
            if let Some(root) = &root {
                nix::unistd::chroot(root)?;
                nix::unistd::chdir(&cwd)?;
            }
            if change && (user != 0 || group != 0) {
                nix::unistd::setgroups(&[])?;
                nix::unistd::setgid(nix::unistd::Gid::from_raw(group))?;
                nix::unistd::setuid(nix::unistd::Uid::from_raw(user))?;
            }
            Ok(())
        });
    }
    let mut child =
        command.spawn().map_err(|source| ShimError::Exec { program: program.clone(), source })?;
    drop(slave);
    ours.pid = child.id().cast_signed();
    ours.stdin = child.stdin.take().map(OwnedFd::from);
    ours.stdout = ours.stdout.or_else(|| child.stdout.take().map(OwnedFd::from));
    ours.stderr = child.stderr.take().map(OwnedFd::from);
    Ok(ours)
}

/// Finds the executable, using the container's PATH for a bare name. Without chroot the result
/// includes the root directory.
fn find_executable(program: &str, run: &ProcessSpec) -> Result<PathBuf, ShimError> {
    let path = run
        .env
        .iter()
        .find(|(name, _)| name == "PATH")
        .map_or("/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", |(_, value)| value);
    let candidates: Vec<PathBuf> = match program.contains('/') {
        true => vec![PathBuf::from(program)],
        false => path.split(':').map(|dir| Path::new(dir).join(program)).collect(),
    };
    for candidate in &candidates {
        let outside = match &run.root {
            Some(root) => root.join(candidate.strip_prefix("/").unwrap_or(candidate)),
            None => candidate.clone(),
        };
        // Do not follow symlinks: an absolute one is only valid inside the root.
        if std::fs::symlink_metadata(&outside).is_ok() {
            return Ok(if run.chroot { candidate.clone() } else { outside });
        }
    }
    Err(ShimError::ExecutableNotFound { program: program.to_owned() })
}
