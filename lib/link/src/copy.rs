//! Copies one direction of a relayed stream. Unlike tokio's functions, it says which side has
//! failed: after a failed write, the other direction may still have the answer that explains it.
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

const BUFFER_BYTES: usize = 16 * 1024;

#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    #[error("the source of a stream broke: {0}")]
    Read(io::Error),
    #[error("the destination of a stream takes no more bytes: {0}")]
    Write(io::Error),
}

/// Copies all bytes of `from`, and then its end. Calls `on_progress` whenever bytes arrive.
///
/// # Errors
/// If either side fails. `to` is not ended then, because its reader would take that for success.
pub async fn copy(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    on_progress: impl Fn(),
) -> Result<(), CopyError> {
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let count = from.read(&mut buffer).await.map_err(CopyError::Read)?;
        if count == 0 {
            return to.shutdown().await.map_err(CopyError::Write);
        }
        on_progress();
        to.write_all(&buffer[..count]).await.map_err(CopyError::Write)?;
        to.flush().await.map_err(CopyError::Write)?;
    }
}
