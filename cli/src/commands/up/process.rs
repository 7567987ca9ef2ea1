//! A child process of `rutter up`, with its own log file, restart backoff and graceful stop.
use crate::child::last_line;
use crate::failure::Failure;
use crate::flags::join_token::TOKEN_VARIABLE;
use node_linux::volume::layout::PRIVATE_KUBELET_DIR;
use rt::IgnoreError as _;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::LazyLock;
use std::time::Duration;
use tokio::process::{Child, Command};

/// The initial restart backoff. It doubles up to `RESTART_MAX`.
const RESTART_MIN: Duration = Duration::from_secs(1);
const RESTART_MAX: Duration = Duration::from_secs(30);
/// The backoff is reset after a child has run this long.
const BACKOFF_RESET: Duration = Duration::from_secs(60);
/// How long children may take to stop before they are killed.
const STOP_WAIT: Duration = Duration::from_secs(10);
/// A child's log is rotated at this size. One older file is kept.
const LOG_BYTES_MAX: u64 = 10 * 1024 * 1024;

/// The command line and log file of a child.
pub struct ProcessSpec {
    pub name: String,
    pub log: PathBuf,
    /// `None` runs this program.
    pub program: Option<PathBuf>,
    pub arguments: Vec<String>,
    /// A join token. Others can read a process's arguments, but not its environment.
    pub token: Option<String>,
}

impl ProcessSpec {
    /// A node in `dir/nodes` that shares this machine with all others. `join` lists the members.
    pub fn node(dir: &Path, name: &str, join: &str, flags: &[String], token: String) -> Self {
        let home = dir.join("nodes").join(name).display().to_string();
        let words = ["node", "--name", name, "--dir", &home, "--join", join, "--with-parent"];
        let mut arguments = words.map(str::to_owned).to_vec();
        arguments.extend(["--pod-routes".into(), "none".into()]);
        arguments.extend(["--kubelet-dir".into(), PRIVATE_KUBELET_DIR.into()]);
        arguments.extend_from_slice(flags);
        let log = dir.join(format!("{name}.log"));
        Self { name: name.into(), log, program: None, arguments, token: Some(token) }
    }
}

/// Waits while the agent of an earlier `rutter up` has the node's directory. After a kill, it may
/// still be stopping, or be waiting for its disk.
pub(super) async fn await_former_agent(dir: &Path, name: &str) {
    const POLL: Duration = Duration::from_millis(50);
    let home = dir.join("nodes").join(name);
    let started = rt::now();
    while node_linux::agent::is_running(&home) && rt::now().since(started) < STOP_WAIT {
        rt::sleep(POLL).await;
    }
}

/// A started child.
pub struct ChildProcess {
    pub process: ProcessSpec,
    pub child: Child,
    started: rt::Instant,
    wait: Duration,
}

impl ChildProcess {
    pub fn start(process: ProcessSpec) -> Result<Self, Failure> {
        let child = spawn(&process)?;
        Ok(Self { process, child, started: rt::now(), wait: RESTART_MIN })
    }

    /// If the child has exited: its status and the last line of its log.
    pub fn exit_message(&mut self) -> Option<String> {
        let status = self.child.try_wait().ok().flatten()?;
        let name = &self.process.name;
        Some(match status.code() {
            Some(_) => format!("{name} exited ({status}); {}", last_line(&self.process.log)),
            // The last line of the log does not explain a signal.
            None => format!("{name} was killed ({status})"),
        })
    }

    /// The exit code; `None` if the child is running or was killed by a signal.
    pub(crate) fn exit_code(&mut self) -> Option<u8> {
        u8::try_from(self.child.try_wait().ok().flatten()?.code()?).ok()
    }

    /// Fails if the child has exited.
    pub fn check(&mut self) -> Result<(), Failure> {
        match self.exit_message() {
            None => Ok(()),
            Some(ended) => Err(Failure::new(ended, format!("see {}", self.process.log.display()))),
        }
    }

    /// Restarts the child without backoff.
    pub fn restart(&mut self) -> Result<(), Failure> {
        self.child = spawn(&self.process)?;
        self.started = rt::now();
        Ok(())
    }

    /// Restarts an exited child once its backoff has passed, and describes the exit.
    /// It also keeps the child's log short.
    pub(crate) fn restart_if_due(&mut self) -> Option<String> {
        rotate_log(&self.process.log).ignore_error("the next call tries again");
        let ended = self.exit_message()?;
        let uptime = rt::now().since(self.started);
        if uptime > BACKOFF_RESET {
            self.wait = RESTART_MIN;
        }
        if uptime < self.wait {
            return None;
        }
        let again = self.restart();
        self.wait = model::backoff::doubling(self.wait, 1, RESTART_MAX);
        match again {
            Ok(()) => Some(format!("{ended}; restarted it")),
            Err(error) => {
                // Keep the other children running, and retry after the backoff.
                self.started = rt::now();
                Some(format!("{ended}; {error}"))
            }
        }
    }

    /// Sends SIGTERM and waits. Kills the child after `STOP_WAIT`, unless the machine shuts down: a
    /// node then stops its pods first, and systemd limits the time.
    pub async fn stop(&mut self) {
        if let Some(pid) = self.child.id().and_then(|pid| i32::try_from(pid).ok()) {
            nix::sys::signal::kill(
                nix::unistd::Pid::from_raw(pid),
                nix::sys::signal::Signal::SIGTERM,
            )
            .ignore_error("the child may have exited already");
        }
        if rt::timeout(STOP_WAIT, self.child.wait()).await.is_none() {
            if node_linux::host::is_shutting_down().await && self.child.wait().await.is_ok() {
                return;
            }
            self.kill().await;
        }
    }

    /// Sends SIGKILL.
    pub async fn kill(&mut self) {
        self.child.kill().await.ignore_error("the child may have exited already");
    }
}

/// The path of this binary, resolved once. If the file is replaced by an upgrade, new children run
/// the new version.
static BINARY: LazyLock<std::io::Result<PathBuf>> = LazyLock::new(std::env::current_exe);

fn spawn(process: &ProcessSpec) -> Result<Child, Failure> {
    let bad = |error: std::io::Error| {
        Failure::new(
            format!("cannot start {}: {error}", process.name),
            "check that the directory is writable",
        )
    };
    let binary = BINARY
        .as_ref()
        .map_err(|error| bad(std::io::Error::new(error.kind(), error.to_string())))?;
    let log =
        std::fs::OpenOptions::new().create(true).append(true).open(&process.log).map_err(bad)?;
    let mut command = Command::new(process.program.as_ref().unwrap_or(binary));
    match &process.token {
        Some(token) => command.env(TOKEN_VARIABLE, token),
        None => command.env_remove(TOKEN_VARIABLE),
    };
    // The shell may have the runtime of another cluster, or of an earlier start.
    command.env_remove("RUTTER_RUNTIME");
    command.env(crate::log_format::VARIABLE, crate::log_format::current().name());
    command
        .args(&process.arguments)
        .stdin(Stdio::null())
        .stdout(log.try_clone().map_err(bad)?)
        .stderr(log);
    // A separate process group, so that Ctrl-C reaches only `up`, which stops its children in
    // order.
    command.process_group(0).kill_on_drop(true).spawn().map_err(bad)
}

/// Copies the end of a large log to `NAME.log.1`, and empties the log. The child keeps the file
/// open, so it cannot be renamed.
fn rotate_log(path: &Path) -> std::io::Result<()> {
    if std::fs::metadata(path)?.len() < LOG_BYTES_MAX {
        return Ok(());
    }
    let mut log = std::fs::OpenOptions::new().read(true).write(true).open(path)?;
    log.seek(SeekFrom::End(-LOG_BYTES_MAX.cast_signed()))?;
    let copied = std::fs::File::create(path.with_extension("log.1"))
        .and_then(|mut older| std::io::copy(&mut (&log).take(2 * LOG_BYTES_MAX), &mut older));
    // The log is emptied even if the disk has no space for the copy.
    log.set_len(0).and(copied.map(|_| ()))
}

/// Called by the child: asks the kernel for SIGTERM when the parent process exits.
pub(crate) fn follow_parent(asked: bool) {
    if asked {
        nix::sys::prctl::set_pdeathsig(nix::sys::signal::Signal::SIGTERM)
            .ignore_error("this fails only for an invalid signal");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write as _;

    #[test]
    fn a_large_log_is_emptied_and_its_end_is_kept() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("m1.log");
        let older = dir.path().join("m1.log.1");
        let log = std::fs::OpenOptions::new().create(true).append(true).open(&path);
        let mut log = log.expect("opens");
        for length in [LOG_BYTES_MAX - 100, 3 * LOG_BYTES_MAX] {
            assert!(!older.exists());
            log.set_len(length).and_then(|()| log.write_all(b"\nold\n")).expect("writes");
            rotate_log(&path).expect("rotates");
        }

        log.write_all(b"new\n").expect("writes");
        assert_eq!(std::fs::read_to_string(&path).expect("reads"), "new\n");
        assert_eq!(older.metadata().expect("it exists").len(), LOG_BYTES_MAX);
        assert_eq!(last_line(&older), "old");
    }

    #[test]
    fn a_log_with_invalid_utf8_has_a_last_line() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("m1.log");
        std::fs::write(&path, b"\xff\nthe reason\n").expect("writes");
        assert_eq!(last_line(&path), "the reason");
    }
}
