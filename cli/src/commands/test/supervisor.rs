//! The parent of a test's command. When the command ends, or `rutter test` does, it kills every
//! process that the command has started, also a daemon (Linux: `PR_SET_CHILD_SUBREAPER`).
use super::limits::GRACE_SECONDS;
use crate::child::{SIGNAL_EXIT_BASE, not_started};
use crate::failure::Output;
use nix::sys::prctl;
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{Pid, getpid, getppid, setpgid};
use rt::IgnoreError as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;

/// The internal command. Its arguments are the pid of its parent, and the test's command.
pub(crate) const COMMAND: &str = "test-supervisor";

/// Makes the supervisor kill everything at once.
pub(super) const KILL: Signal = Signal::SIGALRM;

/// Runs `words` below a supervisor. The main thread must start it, because the kernel signals the
/// end of the thread that did.
pub(super) fn command(words: &[String], kubeconfig: &Path) -> tokio::process::Command {
    let mut command = tokio::process::Command::new("/proc/self/exe");
    command.arg0("rutter").arg(COMMAND).arg(getpid().to_string()).args(words);
    // In a pod, some clients would prefer that pod's cluster.
    command.env("KUBECONFIG", kubeconfig).env_remove("KUBERNETES_SERVICE_HOST");
    command
}

/// Returns the command's exit code.
pub(crate) fn main(arguments: &[String]) -> i32 {
    let [parent, program, arguments @ ..] = arguments else { return 1 };
    let signals =
        [Signal::SIGCHLD, Signal::SIGTERM, Signal::SIGHUP, Signal::SIGINT, Signal::SIGQUIT, KILL];
    let signals = SigSet::from_iter(signals);
    let prepared = signals.thread_block().and_then(|()| prctl::set_child_subreaper(true));
    let prepared = prepared.and_then(|()| prctl::set_pdeathsig(KILL));
    if getppid().to_string() != *parent {
        return 1;
    }

    let mut command = std::process::Command::new(program);
    // SAFETY: this process has one thread, and the closure makes one system call.
    unsafe { command.args(arguments).pre_exec(move || Ok(signals.thread_unblock()?)) };
    let code = match prepared.map_err(Into::into).and_then(|()| command.spawn()) {
        Ok(child) => {
            // In its own group, it survives a SIGKILL of the job.
            setpgid(getpid(), getpid()).ignore_error("only a group's leader fails here");
            wait_for(Pid::from_raw(child.id().cast_signed()), signals)
        }
        Err(error) => {
            let failure = not_started(program, &error);
            failure.print("rutter", Output::Text);
            failure.code.into()
        }
    };
    // The children of a killed process become this one's. A process of another user stays.
    while children().filter(|child| kill(*child, Signal::SIGKILL).is_ok()).count() > 0
        && waitpid(None, None).is_ok()
    {}
    code
}

/// The terminal sends SIGINT and SIGQUIT to the command itself.
fn wait_for(child: Pid, signals: SigSet) -> i32 {
    loop {
        match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::Exited(pid, code)) if pid == child => return code,
            Ok(WaitStatus::Signaled(pid, signal, _)) if pid == child => {
                return SIGNAL_EXIT_BASE + signal as i32;
            }
            Ok(WaitStatus::StillAlive) | Err(_) => match signals.wait() {
                Ok(KILL) => return SIGNAL_EXIT_BASE + Signal::SIGKILL as i32,
                Ok(signal @ (Signal::SIGTERM | Signal::SIGHUP)) => {
                    kill(child, signal).ignore_error("the command may have exited");
                    nix::unistd::alarm::set(GRACE_SECONDS);
                }
                _ => {}
            },
            Ok(_) => {}
        }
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
