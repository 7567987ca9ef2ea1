//! Runs a flex driver or `mount`, with limits on its time and its output.
use crate::limits::VOLUME_PLUGIN_ANSWER_MAX;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use rt::IgnoreError as _;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt as _;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;
use tokio::process::{Child, Command};

/// How often the size of a running program's output is checked.
const CHECK_EVERY: Duration = Duration::from_millis(100);

pub(super) struct Output {
    pub(super) status: ExitStatus,
    pub(super) stdout: String,
    pub(super) stderr: String,
}

/// Kills the program and its children if it exceeds a limit. The output goes to files in memory: a
/// FUSE server that the program starts would keep a pipe open.
pub(super) async fn run(mut command: Command, wait: Duration) -> io::Result<Output> {
    let stdout = memory_file()?;
    let stderr = memory_file()?;
    command.stdin(Stdio::null()).stdout(stdout.try_clone()?).stderr(stderr.try_clone()?);
    let mut guard = start_guard()?;
    let group = guard.id().and_then(|pid| i32::try_from(pid).ok());
    let group = group.ok_or_else(|| io::Error::other("the guard of the program has ended"))?;
    let mut child = command.process_group(group).spawn()?;

    let deadline = rt::now().after(wait);
    let error = loop {
        if let Some(status) = rt::timeout(CHECK_EVERY, child.wait()).await {
            // A server that the program has started may stay. `kill` closes the guard's input only
            // after the signal.
            guard.kill().await?;
            return Ok(Output { status: status?, stdout: read(&stdout)?, stderr: read(&stderr)? });
        }
        if stdout.metadata()?.len() + stderr.metadata()?.len() > VOLUME_PLUGIN_ANSWER_MAX as u64 {
            break io::Error::new(ErrorKind::FileTooLarge, "it prints too much");
        }
        if rt::now() >= deadline {
            break io::Error::new(ErrorKind::TimedOut, format!("no answer within {wait:?}"));
        }
    };
    killpg(Pid::from_raw(group), Signal::SIGKILL)
        .ignore_error("the group may have ended meanwhile");
    // A process in a system call may still mount something, so no other call may start yet.
    child.wait().await?;
    Err(error)
}

/// Starts a process group that is killed when its leader's input closes, as it does when the agent
/// is killed. Otherwise the next agent's call would run beside this one.
fn start_guard() -> io::Result<Child> {
    let mut guard = Command::new("/bin/sh");
    guard.args(["-c", "read line; kill -9 0"]).process_group(0);
    guard.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()
}

fn memory_file() -> io::Result<File> {
    use nix::sys::memfd::{MFdFlags, memfd_create};
    Ok(memfd_create("output", MFdFlags::MFD_CLOEXEC)?.into())
}

fn read(file: &File) -> io::Result<String> {
    let length = usize::try_from(file.metadata()?.len()).unwrap_or(usize::MAX);
    let mut bytes = vec![0; length.min(VOLUME_PLUGIN_ANSWER_MAX)];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_program_that_hangs_or_prints_without_end_is_killed_with_its_children() {
        let shell = async |script: &str, wait| {
            let mut command = Command::new("sh");
            command.args(["-c", script]);
            run(command, wait).await
        };
        let dir = tempfile::tempdir().expect("a directory");
        let lock = dir.path().join("lock");
        let script = format!("exec 9>{}; flock 9; sleep 600 & wait", lock.display());
        let error = shell(&script, Duration::from_millis(300)).await.err().expect("it hangs");
        assert_eq!(error.kind(), ErrorKind::TimedOut);
        File::create(&lock).and_then(|file| file.lock()).expect("the child has ended");

        // Dropping the call closes the guard's input, as the end of the agent does.
        let is_locked = || File::open(&lock).is_ok_and(|file| file.try_lock().is_err());
        let started = async {
            while !is_locked() {
                rt::sleep(CHECK_EVERY).await;
            }
        };
        rt::race(started, async { drop(shell(&script, Duration::from_secs(600)).await) }).await;
        File::open(&lock).and_then(|file| file.lock()).expect("the child has ended");

        let script = format!("exec 9>{}; flock 9; sleep 5 &", lock.display());
        shell(&script, Duration::from_secs(600)).await.expect("it ends");
        assert!(is_locked(), "a server that the program has started stays");

        let script = "head -c 2000000 /dev/zero; sleep 600";
        let error = shell(script, Duration::from_secs(600)).await.err().expect("it prints");
        assert_eq!(error.kind(), ErrorKind::FileTooLarge);
    }
}
