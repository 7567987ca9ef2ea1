//! One call of an OCI runtime program, with the command line of runc. The program runs as a child
//! of the shim, so the event loop goes on meanwhile.
use super::child::{reset_signals, send_signal};
use super::error::ShimError;
use super::protocol::RUNTIME_STATE;
use super::stdio::Pipes;
use crate::context::Context as _;
use crate::limits::{RUNTIME_CALL_WAIT, TERMINATION_MESSAGE_BYTES};
use crate::oom;
use crate::runtime::handler::{Handler, SYSTEM_PATH};
use crate::tree;
use node::system_error::SystemError;
use rt::IgnoreError as _;
use serde_json::Value;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const LOG_FILE: &str = "log.json";

/// A directory for the files of a call. Dropping it removes them.
pub(super) struct Scratch(pub(super) PathBuf);

impl Scratch {
    pub(super) fn create(sandbox_dir: &Path) -> Result<Self, SystemError> {
        let dir = sandbox_dir.join(format!("call-{:016x}", rt::random()));
        std::fs::create_dir(&dir).cannot_on("create", &dir)?;
        Ok(Self(dir))
    }

    /// Reads a pid file that the runtime has written.
    pub(super) fn read_pid(&self, name: &str) -> Result<i32, SystemError> {
        let path = self.0.join(name);
        let text = std::fs::read_to_string(&path).cannot_on("read", &path)?;
        let pid = text.trim().parse().ok().filter(|pid| *pid > 0);
        pid.ok_or_else(|| std::io::Error::other("the runtime wrote no pid")).at(&path)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        const REASON: &str = "whatever remains is removed with the sandbox";
        for path in tree::entries(&self.0).unwrap_or_default() {
            std::fs::remove_file(path).ignore_error(REASON);
        }
        std::fs::remove_dir(&self.0).ignore_error(REASON);
    }
}

/// The command line up to `verb`. The runtime logs its errors in the directory `log_dir`.
pub(super) fn command(
    handler: &Handler,
    sandbox_dir: &Path,
    log_dir: &Path,
    verb: &str,
) -> Command {
    let mut command = Command::new(&handler.program);
    command.args(&handler.flags).arg("--root").arg(sandbox_dir.join(RUNTIME_STATE));
    command.arg("--log").arg(log_dir.join(LOG_FILE)).args(["--log-format", "json", verb]);
    command.env("PATH", SYSTEM_PATH).stdin(Stdio::null()).stdout(Stdio::null());
    // SAFETY: the shim has one thread, so the child inherits no lock that is taken.
    unsafe {
        command.pre_exec(|| {
            reset_signals();
            // Whatever the runtime starts must not inherit the shim's protection.
            oom::set_score(oom::score().max(0));
            Ok(())
        });
    }
    command
}

/// Starts the command and returns its pid. The event loop reaps it.
pub(super) fn spawn(command: &mut Command) -> Result<i32, SystemError> {
    let child = command.spawn().cannot_on("run", Path::new(command.get_program()))?;
    Ok(child.id().cast_signed())
}

/// A running call.
pub(super) struct Call {
    pub(super) pid: i32,
    until: rt::Instant,
}

impl Call {
    pub(super) fn start(mut command: Command) -> Result<Self, SystemError> {
        let pid = spawn(&mut command)?;
        Ok(Self { pid, until: rt::now().after(RUNTIME_CALL_WAIT) })
    }

    /// Kills a call that takes too long. A container can make it hang, for example with a named
    /// pipe as `/etc/passwd`.
    pub(super) fn enforce_deadline(&self) {
        if rt::now() >= self.until {
            send_signal(self.pid, nix::libc::SIGKILL);
        }
    }

    /// The error of a call that has exited with `code`.
    pub(super) fn error(&self, code: i32, scratch: &Scratch, pipes: Option<&Pipes>) -> ShimError {
        // A runtime that cannot parse its flags writes no log.
        let log = std::fs::read_to_string(scratch.0.join(LOG_FILE)).unwrap_or_default();
        // The call has failed in any case, and the log only gives a better message.
        let mut records = log.lines().rev().filter_map(|line| serde_json::from_str(line).ok());
        let logged = records.find_map(|record: Value| match record["level"].as_str()? {
            "error" | "fatal" => record["msg"].as_str().map(str::to_owned),
            _ => None,
        });
        match logged.or_else(|| pipes?.errors()) {
            Some(message) => {
                ShimError::Runtime(message.chars().take(TERMINATION_MESSAGE_BYTES).collect())
            }
            None if rt::now() >= self.until => ShimError::RuntimeTimeout,
            None => ShimError::Runtime(format!("it exited with code {code}")),
        }
    }
}
