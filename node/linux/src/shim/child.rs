//! A child process that an engine has started.
use nix::libc;
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use rt::IgnoreError as _;
use std::os::fd::OwnedFd;

/// A running process and the shim's ends of its standard streams.
#[derive(Default)]
pub(super) struct ChildProcess {
    pub(super) pid: i32,
    /// The pid of an exec inside a gVisor sandbox. `pid` then only waits for that process.
    pub(super) inner_pid: Option<i32>,
    pub(super) stdin: Option<OwnedFd>,
    /// With a terminal: its master; `stderr` is absent then.
    pub(super) stdout: Option<OwnedFd>,
    pub(super) stderr: Option<OwnedFd>,
    pub(super) tty: bool,
}

/// How a child ended.
#[derive(Clone, Copy, Debug)]
pub(super) struct Exit {
    /// 128 plus the signal if a signal ended it.
    pub(super) code: i32,
    pub(super) signal: i32,
}

/// Reaps one exited child, and returns its pid. `nix` does not support real-time signals.
pub(super) fn reap_one() -> Option<(i32, Exit)> {
    let mut status = 0;
    // SAFETY: waitpid(2) writes one integer.
    let pid = unsafe { libc::waitpid(-1, &raw mut status, libc::WNOHANG) };
    let exit = if libc::WIFSIGNALED(status) {
        Exit { code: 128 + libc::WTERMSIG(status), signal: libc::WTERMSIG(status) }
    } else {
        Exit { code: libc::WEXITSTATUS(status), signal: 0 }
    };
    (pid > 0).then_some((pid, exit))
}

/// Signals a process, or a process group if `pid` is negative. It may have exited already.
pub(super) fn send_signal(pid: i32, signal: i32) {
    // SAFETY: kill(2) takes only integers.
    unsafe { libc::kill(pid, signal) };
}

/// Sends SIGHUP to each process in the session that `leader` leads, as a shell does to its jobs
/// when it loses its terminal. A program that was started with `nohup` or `setsid` goes on.
pub(super) fn hang_up(leader: i32) {
    let entries = match std::fs::read_dir("/proc") {
        Ok(entries) => entries,
        Err(error) => return eprintln!("cannot list the jobs of the shell {leader}: {error}"),
    };
    // An entry that cannot be read is that of a process that has just exited.
    for pid in entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok()) {
        // SAFETY: getsid(2) takes only an integer.
        if unsafe { libc::getsid(pid) } == leader {
            send_signal(pid, libc::SIGHUP);
            // A stopped job handles no signal.
            send_signal(pid, libc::SIGCONT);
        }
    }
}

/// Returns a descriptor that becomes readable when a child exits, so that an idle shim never wakes.
pub(super) fn watch_exits() -> nix::Result<SignalFd> {
    let signals = SigSet::from(Signal::SIGCHLD);
    signals.thread_block()?;
    SignalFd::with_flags(&signals, SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC)
}

/// Restores the default action of each signal, between fork and exec. A container would otherwise
/// ignore the signals that the agent ignores, such as SIGHUP under `nohup`, and never get the
/// SIGCHLD that the shim blocks.
pub(super) fn reset_signals() {
    SigSet::empty().thread_set_mask().ignore_error("only an invalid argument is refused");
    // The kernel's `struct sigaction` with `SIG_DFL`. The C library refuses signals 32 and 33.
    let default = [0_u64; 4];
    for signal in 1..=64 {
        let previous = std::ptr::null_mut::<u64>();
        // SAFETY: the call reads at most 32 bytes. It fails harmlessly for SIGKILL and SIGSTOP.
        unsafe { libc::syscall(libc::SYS_rt_sigaction, signal, default.as_ptr(), previous, 8) };
    }
}
