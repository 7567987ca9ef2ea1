//! Tracks a command's processes on Linux, which makes each orphan a child of the supervisor
//! (`PR_SET_CHILD_SUBREAPER` in prctl(2)).
use super::tracker::{KILL, ProcessTracker};
use nix::sys::prctl;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::waitpid;
use nix::unistd::{Pid, getpid};
use std::io;
use std::path::PathBuf;

pub(super) struct Subreaper;

impl ProcessTracker for Subreaper {
    /// This path stays valid when an upgrade replaces the program's file.
    fn own_program(&self) -> io::Result<PathBuf> {
        Ok("/proc/self/exe".into())
    }

    fn begin(&self, _: Pid, _: &mut std::process::Command) -> io::Result<()> {
        prctl::set_child_subreaper(true)?;
        Ok(prctl::set_pdeathsig(KILL)?)
    }

    fn kill_all(&self) -> io::Result<()> {
        // The children of a killed process become this one's.
        while children().filter(|child| kill(*child, Signal::SIGKILL).is_ok()).count() > 0
            && waitpid(None, None).is_ok()
        {}
        Ok(())
    }
}

fn children() -> impl Iterator<Item = Pid> {
    // Other entries are no processes, and a process may exit while the list is read.
    std::fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(|entry| {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        let status = std::fs::read(entry.path().join("status")).ok()?;
        let is_own = String::from_utf8_lossy(&status).contains(&format!("\nPPid:\t{}\n", getpid()));
        is_own.then_some(Pid::from_raw(pid))
    })
}
