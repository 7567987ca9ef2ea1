//! Reads the channel frames of an exec to its end: output and exit code. For probes, hooks and
//! tests.
use messages::ExecExit;
use tokio::io::{AsyncRead, AsyncReadExt as _};

/// Bytes of output that are kept; the rest is read and dropped.
pub const OUTPUT_MAX: usize = 64 * 1024;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExecOutput {
    pub code: i32,
    pub stdout: Vec<u8>,
    pub stderr: Vec<u8>,
}

/// Reads until the exit frame.
///
/// # Errors
/// If the stream ends early or the command could not be started.
pub async fn collect(mut stream: impl AsyncRead + Unpin) -> Result<ExecOutput, String> {
    let mut collected = ExecOutput::default();
    loop {
        let mut head = [0; 5];
        stream
            .read_exact(&mut head)
            .await
            .map_err(|error| format!("the exec stream ended early: {error}"))?;
        let length = u32::from_be_bytes([head[1], head[2], head[3], head[4]]) as usize;
        if length > crate::limits::STREAM_FRAME_MAX * 16 {
            return Err(format!("an exec frame of {length} bytes is too large"));
        }
        let mut bytes = vec![0; length];
        stream
            .read_exact(&mut bytes)
            .await
            .map_err(|error| format!("the exec stream ended early: {error}"))?;
        let keep = |into: &mut Vec<u8>| {
            let remaining = OUTPUT_MAX.saturating_sub(into.len()).min(bytes.len());
            into.extend_from_slice(&bytes[..remaining]);
        };
        match head[0] {
            1 => keep(&mut collected.stdout),
            2 => keep(&mut collected.stderr),
            3 => {
                let ExecExit(exit) = serde_json::from_slice(&bytes)
                    .map_err(|error| format!("invalid exec exit status: {error}"))?;
                collected.code = exit?;
                return Ok(collected);
            }
            _ => {}
        }
    }
}
