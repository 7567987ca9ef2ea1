//! Runs the machine's programs for packet filters, such as `iptables-restore` and `firewall-cmd`.
use std::io::{self, ErrorKind};
use std::process::{Output, Stdio};
use std::time::Duration;
use tokio::io::AsyncWriteExt as _;

/// Passes `input` to the program, and waits for its end. Its messages are in English.
///
/// # Errors
/// If the program cannot be started, or runs for longer than `wait`. It is then killed.
pub(crate) async fn output(
    program: &str,
    arguments: &[&str],
    input: &str,
    wait: Duration,
) -> io::Result<Output> {
    let mut command = tokio::process::Command::new(program);
    command.args(arguments).env("LC_ALL", "C").kill_on_drop(true);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let work = async {
        let mut child = command.spawn()?;
        let mut stdin = child.stdin.take().expect("stdin is piped");
        // If the program exits early, its own message says more than a broken pipe.
        let write = async move { stdin.write_all(input.as_bytes()).await };
        futures::future::join(write, child.wait_with_output()).await.1
    };
    rt::timeout(wait, work).await.unwrap_or(Err(ErrorKind::TimedOut.into()))
}
