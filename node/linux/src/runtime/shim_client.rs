//! Starts a shim, and is the agent's side of its socket.
use crate::context::Context as _;
use crate::limits::{SHIM_RUNTIME_WAIT, SHIM_WAIT};
use crate::shim::protocol::{self, ShimReply, ShimRequest};
use node::runtime::RuntimeError;
use rt::IgnoreError as _;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::process::{Child, Command};

const LOG_FILE: &str = "shim.log";

/// Why a shim did not become ready.
enum StartError {
    /// Its program does not work, for example because it is damaged or its disk has `noexec`.
    Program(RuntimeError),
    /// The shim could not set the sandbox up. Another shim would only fail on the leftovers of this
    /// one, and so hide the cause.
    Sandbox(RuntimeError),
}

/// Starts the shim of the sandbox in `dir`, and waits until it is ready. `binary` is the shim if
/// the small program does not work.
pub(super) async fn start(
    small_program: Option<&Path>,
    binary: &Path,
    dir: &Path,
) -> Result<(), RuntimeError> {
    if let Some(path) = small_program {
        match start_program(path, dir).await {
            Ok(()) => return Ok(()),
            Err(StartError::Sandbox(error)) => return Err(error),
            Err(StartError::Program(error)) => tracing::warn!(
                path = %path.display(), %error,
                "cannot start the small shim; using the whole program, which needs about 3 MiB more"
            ),
        }
    }
    let started = start_program(binary, dir).await;
    started.map_err(|(StartError::Program(error) | StartError::Sandbox(error))| error)
}

async fn start_program(program: &Path, dir: &Path) -> Result<(), StartError> {
    let spawned = spawn(program, dir).cannot("start the pod's shim");
    let mut child = spawned.map_err(|error| StartError::Program(error.into()))?;

    let mut line = String::new();
    let out = child.stdout.take().expect("stdout is piped");
    let read = rt::timeout(SHIM_RUNTIME_WAIT, BufReader::new(out).read_line(&mut line)).await;
    if line.trim() != "ready" {
        child.start_kill().ignore_error("the process may have exited already");
        // The next shim needs the lock that this one may hold.
        let (why, program_works) = match (read, rt::timeout(SHIM_WAIT, child.wait()).await) {
            (None, _) => ("it did not become ready in time".to_owned(), true),
            (_, Some(Ok(status))) => {
                (format!("it exited ({status})"), status.code() == Some(crate::shim::FAILED))
            }
            _ => ("it exited".to_owned(), false),
        };
        let stderr = std::fs::read_to_string(dir.join(LOG_FILE)).unwrap_or_default();
        let error =
            RuntimeError::Failed(format!("cannot start the pod's shim: {why}: {}", stderr.trim()));
        return Err(if program_works {
            StartError::Sandbox(error)
        } else {
            StartError::Program(error)
        });
    }
    // Reap the child when it exits. It keeps running if the agent exits first.
    rt::spawn("shim-wait", async move { child.wait().await });
    Ok(())
}

fn spawn(program: &Path, dir: &Path) -> std::io::Result<Child> {
    let log = std::fs::File::create(dir.join(LOG_FILE))?;
    let mut command = Command::new(program);
    command.arg(crate::shim::COMMAND).arg(dir).env_clear().current_dir("/");
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(log).spawn()
}

/// Sends a request to the shim in `dir`, and returns the connection after the reply.
pub(super) async fn call(
    dir: &Path,
    sandbox: &str,
    request: &ShimRequest,
) -> Result<UnixStream, RuntimeError> {
    let exchange = async {
        let stream = protocol::connect(dir)?;
        stream.set_nonblocking(true)?;
        let mut stream = UnixStream::from_std(stream)?;
        let mut line = serde_json::to_vec(request)?;
        line.push(b'\n');
        stream.write_all(&line).await?;
        let reply: ShimReply = serde_json::from_slice(&read_line(&mut stream).await?)?;
        Ok::<_, std::io::Error>((stream, reply))
    };
    let wait = match request {
        ShimRequest::Start { .. } | ShimRequest::Exec { .. } | ShimRequest::Update { .. } => {
            SHIM_RUNTIME_WAIT
        }
        _ => SHIM_WAIT,
    };
    match rt::timeout(wait, exchange).await {
        None => {
            Err(RuntimeError::Failed(format!("the shim of sandbox {sandbox} does not respond")))
        }
        Some(Err(error)) => {
            Err(RuntimeError::State(format!("cannot reach the shim of sandbox {sandbox}: {error}")))
        }
        Some(Ok((stream, ShimReply::Done))) => Ok(stream),
        Some(Ok((_, ShimReply::NotFound(error)))) => Err(RuntimeError::NotFound(error)),
        Some(Ok((_, ShimReply::State(error)))) => Err(RuntimeError::State(error)),
        Some(Ok((_, ShimReply::Failed(error)))) => Err(RuntimeError::Failed(error)),
    }
}

/// Waits until the shim in `dir` has exited, but at most for `SHIM_WAIT`.
pub(super) async fn wait_for_exit(dir: &Path) {
    const INTERVAL: Duration = Duration::from_millis(4);
    for _ in 0..SHIM_WAIT.as_millis() / INTERVAL.as_millis() {
        // The caller tests the lock again, and handles a lasting error.
        if matches!(protocol::alive(dir), Ok(false)) {
            break;
        }
        rt::sleep(INTERVAL).await;
    }
}

/// Reads one line without buffering, because the caller reads the bytes after it.
pub(super) async fn read_line(stream: &mut UnixStream) -> std::io::Result<Vec<u8>> {
    let mut line = Vec::new();
    loop {
        match stream.read_u8().await? {
            b'\n' => return Ok(line),
            byte if line.len() < crate::limits::SHIM_REQUEST_MAX => line.push(byte),
            _ => return Err(std::io::ErrorKind::InvalidData.into()),
        }
    }
}
