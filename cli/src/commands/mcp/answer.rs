//! Runs the command of a tool, and makes a bounded answer of all that it prints.
use super::tools::Invocation;
use crate::failure::{EXIT_DEGRADED, EXIT_INCOMPLETE, Failure};
use futures::future::{join, try_join};
use rt::IgnoreError as _;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};

/// About 6,000 tokens of a language model.
const ANSWER_BYTES_MAX: usize = 24_000;
/// A command that prints more to one stream is ended.
const PRINTED_BYTES_MAX: u64 = 16 << 20;
/// A command on a recording first replays it.
const COMMAND_TIME_MAX: Duration = Duration::from_mins(2);

pub(super) struct ToolAnswer {
    pub(super) text: String,
    pub(super) is_error: bool,
}

impl From<Failure> for ToolAnswer {
    fn from(failure: Failure) -> Self {
        Self { text: failure.to_string(), is_error: true }
    }
}

/// `narrowing` tells the assistant how to get a shorter answer.
///
/// # Errors
/// If the command cannot be run, or exceeds a limit. A command that fails has an `ToolAnswer`.
pub(super) async fn of(invocation: Invocation, narrowing: &str) -> Result<ToolAnswer, Failure> {
    let Some(ended) = rt::timeout(COMMAND_TIME_MAX, run(invocation)).await else {
        let what = format!("there is no answer after {} s", COMMAND_TIME_MAX.as_secs());
        return Err(Failure::new(what, format!("check that the cluster is up, or {narrowing}")));
    };
    let (code, printed) = ended.map_err(|error| match error.kind() {
        std::io::ErrorKind::FileTooLarge => Failure::new("the answer is too large", narrowing),
        _ => Failure::new(format!("cannot run rutter: {error}"), "start `rutter mcp` again"),
    })?;

    // An assistant sees no exit code, so a last line has its meaning.
    let (verdict, is_error) = match code.and_then(|code| u8::try_from(code).ok()) {
        Some(0) => ("", false),
        Some(EXIT_DEGRADED) => ("Result: there is a problem, or would be one.\n", false),
        Some(EXIT_INCOMPLETE) => {
            ("Result: incomplete. The lines above say what is missing.\n", false)
        }
        Some(_) => ("", true),
        None => ("The command was killed; repeat the call.\n", true),
    };
    let text = cut(&model::redaction::redact(&printed), narrowing) + verdict;
    Ok(ToolAnswer { text, is_error })
}

/// Returns the exit code, and the standard output followed by the standard error.
async fn run(invocation: Invocation) -> std::io::Result<(Option<i32>, String)> {
    let mut command = tokio::process::Command::new(std::env::current_exe()?);
    // As `kubectl rutter`, the program chooses another cluster.
    if let Some(name) = std::env::args_os().next() {
        command.arg0(name);
    }
    command.args(["--log-format=text", "--output=text"]).args(invocation.words);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.kill_on_drop(true).spawn()?;

    let mut input = child.stdin.take().expect("standard input is a pipe");
    let writing = async move {
        let written = input.write_all(invocation.input.as_bytes()).await;
        written.ignore_error("a command that stops reading says why");
    };
    let output = read(child.stdout.take().expect("standard output is a pipe"));
    let errors = read(child.stderr.take().expect("standard error is a pipe"));
    let (output, errors) = join(writing, try_join(output, errors)).await.1?;
    Ok((child.wait().await?.code(), output + &errors))
}

async fn read(stream: impl AsyncRead + Unpin) -> std::io::Result<String> {
    let mut bytes = Vec::new();
    let mut stream = stream.take(PRINTED_BYTES_MAX);
    stream.read_to_end(&mut bytes).await?;
    if stream.limit() == 0 {
        return Err(std::io::ErrorKind::FileTooLarge.into());
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Leaves out the middle of a long text, because the newest changes, the verdicts and the warnings
/// stand at its end.
fn cut(text: &str, narrowing: &str) -> String {
    if text.len() <= ANSWER_BYTES_MAX {
        return text.into();
    }
    let head = &text[..text.floor_char_boundary(ANSWER_BYTES_MAX / 2)];
    let tail = &text[text.ceil_char_boundary(text.len() - ANSWER_BYTES_MAX / 2)..];
    let head = head.rsplit_once('\n').map_or(head, |(lines, _)| lines);
    let tail = tail.split_once('\n').map_or(tail, |(_, lines)| lines);
    let omitted = text.len() - head.len() - tail.len();
    format!("{head}\n[This answer is cut: {omitted} bytes are left out here; {narrowing}.]\n{tail}")
}

#[cfg(test)]
mod tests {
    use super::{ANSWER_BYTES_MAX, cut};

    #[test]
    fn a_long_text_keeps_both_ends_and_says_how_to_narrow_it() {
        let short = "ä".repeat(ANSWER_BYTES_MAX / 2);
        assert_eq!(cut(&short, "ask for less"), short);
        for middle in ["aä\n".repeat(ANSWER_BYTES_MAX), "aä".repeat(ANSWER_BYTES_MAX)] {
            let text = cut(&format!("first\n{middle}\nlast\n"), "ask for less");
            assert!(text.starts_with("first\n") && text.ends_with("\nlast\n"));
            assert!(text.contains("left out here; ask for less.]"));
            assert!(text.len() < ANSWER_BYTES_MAX + 100);
        }
    }
}
