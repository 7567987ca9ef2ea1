//! The agent's side of the socket of a shim.
use crate::limits::{SHIM_RUNTIME_WAIT, SHIM_WAIT};
use crate::shim::protocol::{self, ShimReply, ShimRequest};
use node::runtime::RuntimeError;
use std::path::Path;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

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
    const INTERVAL: Duration = Duration::from_millis(20);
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
