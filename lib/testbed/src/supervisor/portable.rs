//! Tracks a command's processes with ps(1).
//!
//! A process belongs to the command if it descends from the supervisor, or if it has inherited a
//! variable that the supervisor has set. The variable finds a daemon, whose parent has exited. So a
//! process escapes only if it both leaves its parent and clears its environment.
use super::tracker::{KILL, ProcessTracker};
use crate::limits::POLL;
use nix::sys::signal::{SigHandler, Signal, kill, signal};
use nix::unistd::{Pid, getpid, getppid};
use rt::IgnoreError as _;
use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::process::Command;

pub(super) struct ProcessList;

impl ProcessTracker for ProcessList {
    fn own_program(&self) -> io::Result<PathBuf> {
        std::env::current_exe()
    }

    fn begin(&self, parent: Pid, command: &mut Command) -> io::Result<()> {
        // A command must not start if nothing could stop it.
        list_processes()?;
        command.env(marker(), "1");

        // Without a handler, POSIX lets a system discard this signal although it is blocked.
        extern "C" fn do_nothing(_: nix::libc::c_int) {}
        // SAFETY: the handler does nothing.
        unsafe { signal(Signal::SIGCHLD, SigHandler::Handler(do_nothing)) }?;

        std::thread::Builder::new().name("parent".into()).spawn(move || {
            while getppid() == parent {
                #[expect(clippy::disallowed_methods, reason = "this process has no runtime")]
                std::thread::sleep(POLL);
            }
            kill(getpid(), KILL).ignore_error("a process may always signal itself");
        })?;
        Ok(())
    }

    fn kill_all(&self) -> io::Result<()> {
        // A stopped process starts no other, and its children keep their parent.
        let mut stopped = BTreeSet::new();
        let result = stop_all(&mut stopped);
        for pid in stopped {
            kill(pid, Signal::SIGKILL).ignore_error("the process may have exited");
        }
        result
    }
}

/// The name of the variable. Each supervisor has its own, because tests may run within a test.
fn marker() -> String {
    format!("RUTTER_SUPERVISOR_{}", getpid())
}

/// Stops the command's processes, until the list has no further one.
fn stop_all(stopped: &mut BTreeSet<Pid>) -> io::Result<()> {
    loop {
        let before = stopped.len();
        for process in list_processes()? {
            let is_own = process.has_marker
                || process.parent == getpid()
                || stopped.contains(&process.parent);
            if is_own && stopped.insert(process.pid) {
                kill(process.pid, Signal::SIGSTOP).ignore_error("the process may have exited");
            }
        }
        if stopped.len() == before {
            return Ok(());
        }
    }
}

struct Process {
    pid: Pid,
    parent: Pid,
    has_marker: bool,
}

/// Returns all processes but ps itself.
fn list_processes() -> io::Result<Vec<Process>> {
    // BSD's options, which Linux has too: all processes, with their whole environment.
    let mut command = Command::new("/bin/ps");
    command.args(["axeww", "-o", "pid=", "-o", "ppid=", "-o", "command="]);
    let failed = |error| io::Error::other(format!("/bin/ps: {error}"));
    let ps = command.stdout(std::process::Stdio::piped()).spawn().map_err(failed)?;
    let own = Pid::from_raw(ps.id().cast_signed());
    let output = ps.wait_with_output().map_err(failed)?;
    if !output.status.success() {
        return Err(failed(io::Error::other(output.status.to_string())));
    }

    let marker = format!("{}=1", marker());
    let parse = |line: &str| {
        let mut words = line.split_whitespace();
        let pid = Pid::from_raw(words.next()?.parse().ok()?);
        let parent = Pid::from_raw(words.next()?.parse().ok()?);
        Some(Process { pid, parent, has_marker: words.any(|word| word == marker) })
    };
    let text = String::from_utf8_lossy(&output.stdout);
    Ok(text.lines().filter_map(parse).filter(|process| process.pid != own).collect())
}
