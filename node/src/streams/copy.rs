//! Copies bytes in both directions between a member's stream and a pod's. Exec frames pass through
//! unparsed.
use crate::limits::{STREAM_IDLE_MAX, STREAM_LINGER, STREAM_RESET_DELAY};
use crate::runtime::BoxDuplex;
use futures::future::{Either, select};
use link::copy::{CopyError, copy};
use link::session::{Receiver, Sender};
use std::io;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::io::AsyncWriteExt as _;

/// What a pod's stream carries.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Payload {
    /// The frames of an exec or attach. Only their exit message shows that they are complete, so
    /// they need no reset, which could discard that message.
    Frames,
    /// The bytes of a TCP connection. The client may still send after the pod's side has ended.
    Connection { reset_is_end: bool },
}

/// Copies until the pod's side ends. If the member's stream breaks, `pod` is dropped without a
/// shutdown, which kills a command and resets a connection.
pub(super) async fn bidirectional(
    mut sender: Sender,
    receiver: Receiver,
    pod: BoxDuplex,
    payload: Payload,
) {
    if payload != Payload::Frames {
        sender.reset_unless_finished();
    }
    let last_activity = AtomicU64::new(rt::now().0);
    let note_activity = || last_activity.store(rt::now().0, Ordering::Relaxed);
    let copying = async {
        let (from_pod, to_pod) = tokio::io::split(pod);
        let inward = pin!(copy(receiver, to_pod, note_activity));
        let outward = pin!(send_output(from_pod, &mut sender, payload, note_activity));
        match select(outward, inward).await {
            Either::Left((Ok(()), inward)) if payload != Payload::Frames => {
                rt::timeout(STREAM_LINGER, inward).await.unwrap_or_else(timed_out)
            }
            Either::Left((result, _)) => result,
            Either::Right((Err(error @ CopyError::Read(_)), _)) => Err(error),
            // The pod takes no more input, and its output shows whether that is an error.
            Either::Right((Ok(()) | Err(CopyError::Write(_)), outward)) => outward.await,
        }
    };
    let expiring = async {
        idle(&last_activity).await;
        timed_out()
    };
    let result = rt::race(copying, expiring).await;
    if let Err(error) = result {
        tracing::debug!(%error, "a stream to a pod broke; aborting both of its sides");
    }
}

/// Copies the pod's output and its end.
async fn send_output(
    pod: impl tokio::io::AsyncRead + Unpin,
    sender: &mut Sender,
    payload: Payload,
    on_progress: impl Fn(),
) -> Result<(), CopyError> {
    let result = copy(pod, &mut *sender, on_progress).await;
    if let Err(CopyError::Read(error)) = &result
        && error.kind() == io::ErrorKind::ConnectionReset
        && payload == (Payload::Connection { reset_is_end: true })
    {
        return sender.shutdown().await.map_err(CopyError::Write);
    }
    if matches!(result, Err(CopyError::Read(_))) {
        // A server that refuses an upload often sends its answer, and then resets the connection.
        rt::sleep(STREAM_RESET_DELAY).await;
    }
    result
}

fn timed_out() -> Result<(), CopyError> {
    Err(CopyError::Read(io::ErrorKind::TimedOut.into()))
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
