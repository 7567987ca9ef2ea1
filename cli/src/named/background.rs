//! Starts, finds and stops the process that serves a directory in the background.
//!
//! Locks say whether it runs, because the kernel releases them also after `kill -9`. Its log is
//! locked from before its start, so that no second one starts meanwhile. The process then locks
//! `up.pid`, and the kernel names the holder of such a lock.
use super::unwritable;
use crate::failure::Failure;
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rt::IgnoreError as _;
use std::fs::File;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

pub(crate) const LOG: &str = "up.log";
const PID: &str = "up.pid";
pub(crate) const POLL: Duration = Duration::from_millis(3);
/// The process stops each of up to five members within ten seconds, after the nodes.
const STOP_WAIT: Duration = Duration::from_secs(70);

/// Lets other commands find this process, until the result is dropped.
pub(crate) fn announce(dir: &Path) -> Result<File, Failure> {
    let file = File::options().create(true).append(true).open(dir.join(PID));
    let file = file.map_err(|error| unwritable(dir, &error))?;
    fcntl(&file, FcntlArg::F_SETLK(&whole_file())).map_err(|_| {
        Failure::new(format!("{} is in use", dir.display()), "stop it with `rutter down`")
    })?;
    Ok(file)
}

pub(crate) fn is_running(dir: &Path) -> bool {
    let is_log_locked = File::open(dir.join(LOG)).is_ok_and(|log| log.try_lock_shared().is_err());
    is_log_locked || holder(dir).is_some()
}

/// Runs this program with `arguments` in a session of its own. It prints to the directory's `LOG`.
pub(crate) fn start(dir: &Path, arguments: &[String], working_dir: &Path) -> Result<(), Failure> {
    let starting = || {
        let log = File::options().create(true).append(true).open(dir.join(LOG))?;
        log.lock()?;
        log.set_len(0)?;
        let mut command = Command::new(std::env::current_exe()?);
        command.args(arguments).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        // Paths that start there will fail with their own message.
        command.current_dir(if working_dir.is_dir() { working_dir } else { dir });
        // SAFETY: `setsid` is safe to call between fork and exec.
        unsafe { command.pre_exec(|| Ok(nix::unistd::setsid().map(drop)?)) };
        command.spawn().map(drop)
    };
    starting().map_err(|error| unwritable(dir, &error))
}

/// Asks the process to stop, and waits for its end.
pub(crate) async fn stop(dir: &Path) -> Result<(), Failure> {
    let started = rt::now();
    let mut asked = None;
    while is_running(dir) {
        if let Some(pid) = holder(dir).filter(|pid| pid.as_raw() > 0 && asked != Some(*pid)) {
            asked = Some(pid);
            if kill(pid, Signal::SIGTERM) == Err(nix::errno::Errno::EPERM) {
                let what = format!("another user runs the cluster in {}", dir.display());
                return Err(Failure::new(what, "stop it as that user, or with sudo"));
            }
        }
        if rt::now().since(started) > STOP_WAIT {
            let what = format!("the cluster in {} does not stop", dir.display());
            return Err(Failure::new(what, "kill its process `rutter up`, and try again"));
        }
        rt::sleep(POLL).await;
    }
    std::fs::remove_file(dir.join(PID)).ignore_error("a file without a lock means nothing");
    Ok(())
}

/// The pid is 0 for a process in another namespace.
fn holder(dir: &Path) -> Option<Pid> {
    let mut found = whole_file();
    fcntl(File::open(dir.join(PID)).ok()?, FcntlArg::F_GETLK(&mut found)).ok()?;
    (found.l_type == whole_file().l_type).then(|| Pid::from_raw(found.l_pid))
}

pub(crate) const fn whole_file() -> libc::flock {
    libc::flock {
        l_type: libc::F_WRLCK as _,
        l_whence: libc::SEEK_SET as _,
        l_start: 0,
        l_len: 0,
        l_pid: 0,
    }
}
