//! Copies bytes in both directions between a member's stream and a pod's. Exec frames pass through
//! unparsed.
use crate::limits::{STREAM_IDLE_MAX, STREAM_LINGER};
use crate::runtime::BoxDuplex;
use futures::future::{Either, select};
use link::session::{Receiver, Sender};
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

const BUFFER_BYTES: usize = 16 * 1024;

#[derive(PartialEq, Eq)]
enum CopyResult {
    /// All bytes and the end of stream were copied.
    Complete,
    ReadFailed,
    WriteFailed,
}

/// Copies until the pod's side ends. With `half_close`, the client's input is forwarded for a while
/// longer, as TCP allows.
pub(super) async fn bidirectional(
    mut sender: Sender,
    mut receiver: Receiver,
    pod: BoxDuplex,
    half_close: bool,
) {
    let (mut from_pod, mut to_pod) = tokio::io::split(pod);
    let last_activity = AtomicU64::new(rt::now().0);
    let both = async {
        let inward = std::pin::pin!(copy(&mut receiver, &mut to_pod, &last_activity));
        let outward = std::pin::pin!(copy(&mut from_pod, &mut sender, &last_activity));
        match select(outward, inward).await {
            Either::Left((CopyResult::Complete, inward)) if half_close => {
                rt::timeout(STREAM_LINGER, inward).await;
            }
            // The pod's side ended, or the client's stream failed.
            Either::Left(_) | Either::Right((CopyResult::ReadFailed, _)) => {}
            // Input has ended, but the pod may still send output.
            Either::Right((CopyResult::Complete | CopyResult::WriteFailed, outward)) => {
                _ = outward.await
            }
        }
    };
    select(std::pin::pin!(both), std::pin::pin!(idle(&last_activity))).await;
}

async fn copy(
    from: &mut (impl AsyncRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
    last_activity: &AtomicU64,
) -> CopyResult {
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let count = match from.read(&mut buffer).await {
            Ok(0) => {
                return if to.shutdown().await.is_ok() {
                    CopyResult::Complete
                } else {
                    CopyResult::WriteFailed
                };
            }
            Ok(count) => count,
            Err(_) => return CopyResult::ReadFailed,
        };
        last_activity.store(rt::now().0, Ordering::Relaxed);
        if to.write_all(&buffer[..count]).await.is_err() || to.flush().await.is_err() {
            return CopyResult::WriteFailed;
        }
    }
}

/// Returns after the idle timeout.
async fn idle(last_activity: &AtomicU64) {
    loop {
        let until = rt::Instant(last_activity.load(Ordering::Relaxed)).after(STREAM_IDLE_MAX);
        if rt::now() >= until {
            return;
        }
        rt::sleep_until(until).await;
    }
}
