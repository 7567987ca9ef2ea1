//! A stream that stays open and carries many of Raft's requests, which saves a stream and a task
//! for each.
//!
//! The server accepts it with an empty frame. Each request is a
//! frame, and requests are numbered from 0. A response is a frame that ends with its request's
//! number (u64, big endian), because responses may overtake each other.
use crate::limits::{STANDING_QUEUE_MAX, STANDING_REQUESTS_MAX};
use bytes::Bytes;
use consensus::TransportError;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use link::error::LinkError;
use link::session::{Receiver, Sender};
use messages::frame::FrameError;
use parking_lot::Mutex;
use rt::IgnoreError as _;
use std::collections::BTreeMap;
use tokio::sync::{mpsc, oneshot};

type Caller = oneshot::Sender<Bytes>;

/// The client's end. Clones share the stream, which ends when the last is dropped.
#[derive(Clone)]
pub(super) struct StandingStream(mpsc::Sender<(Bytes, Caller)>);

impl StandingStream {
    /// Takes a stream that the server has accepted. The future drives it until it ends.
    pub(super) fn new(
        mut sender: Sender,
        mut receiver: Receiver,
    ) -> (Self, impl Future<Output = Result<(), LinkError>>) {
        let (queue, mut requests) = mpsc::channel::<(Bytes, Caller)>(STANDING_QUEUE_MAX);
        let driver = async move {
            let callers = Mutex::new(BTreeMap::<u64, Caller>::new());
            let callers = || callers.lock();

            // Both ends count the requests, so a number is used only if its request is sent.
            let sending = async {
                let mut number = 0;
                while let Some((request, caller)) = requests.recv().await {
                    if caller.is_closed() {
                        continue;
                    }
                    callers().insert(number, caller);
                    number += 1;
                    sender.frame(&request).await?;
                }
                Ok(())
            };
            let receiving = async {
                while let Some(frame) = receiver.frame().await? {
                    let unasked = || FrameError::Malformed("a response has no request".into());
                    let (response, number) = frame.split_last_chunk().ok_or_else(unasked)?;
                    let caller = callers().remove(&u64::from_be_bytes(*number));
                    caller
                        .ok_or_else(unasked)?
                        .send(frame.slice_ref(response))
                        .ignore_error("the caller may have timed out");
                }
                Ok(())
            };
            rt::race(receiving, sending).await
        };
        (Self(queue), driver)
    }

    /// Sends a request and returns its response. If the caller is cancelled, the request is sent
    /// completely or not at all.
    pub(super) async fn call(&self, request: Bytes) -> Result<Bytes, TransportError> {
        const ENDED: &str = "the stream to it has ended";
        let (caller, response) = oneshot::channel();
        let queued = self.0.send((request, caller)).await;
        queued.map_err(|_| TransportError::Unreachable(ENDED.into()))?;
        response.await.map_err(|_| TransportError::Broken(ENDED.into()))
    }
}

/// Accepts a stream and answers its requests until it ends. They begin in the order of their
/// arrival, and none waits for an earlier one to finish.
pub(crate) async fn serve<F: Future<Output = Bytes>>(
    mut sender: Sender,
    mut receiver: Receiver,
    answer: impl Fn(Bytes) -> F,
) -> Result<(), LinkError> {
    enum Progress {
        Answered(Vec<u8>),
        Received(Result<Option<Bytes>, LinkError>),
    }

    sender.frame(&[]).await?;
    let mut running = FuturesUnordered::new();
    let mut received = 0_u64;
    loop {
        // At the limit no further request is read, which makes the client wait.
        let has_capacity = running.len() < STANDING_REQUESTS_MAX;
        let answered = async {
            match running.next().await {
                Some(frame) => Progress::Answered(frame),
                None => std::future::pending().await,
            }
        };
        let request = async { Progress::Received(receiver.frame().await) };
        let progress =
            if has_capacity { rt::race(answered, request).await } else { answered.await };

        match progress {
            Progress::Answered(frame) => sender.frame(&frame).await?,
            Progress::Received(request) => {
                let Some(request) = request? else { return Ok(()) };
                let response = answer(request);
                let number = received.to_be_bytes();
                running.push(async move { [&response.await[..], &number].concat() });
                received += 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use link::peer::Peer;
    use std::assert_matches;
    use std::time::Duration;

    #[tokio::test]
    async fn a_slow_request_delays_no_other_and_fails_with_the_stream() {
        let (ours, theirs) = link::memory::pair(Peer::Member("a".into()), Peer::Member("b".into()));
        let (sender, mut receiver) = ours.open().await.expect("opens");
        let served = theirs.accept().await.expect("accepts");
        let server = serve(served.0, served.1, |request| async move {
            if request == "slow" {
                std::future::pending::<()>().await;
            }
            request
        });
        let (stop, stopped) = oneshot::channel::<()>();
        rt::spawn(
            "server",
            rt::race(async { stopped.await.is_ok() }, async { server.await.is_ok() }),
        );
        assert_eq!(receiver.frame().await.expect("reads"), Some(Bytes::new()));
        let (stream, driver) = StandingStream::new(sender, receiver);
        let driver = rt::spawn("driver", driver);

        let mut slow = Box::pin(stream.call("slow".into()));
        assert_eq!(rt::timeout(Duration::from_millis(10), &mut slow).await, None);
        let both =
            futures::future::join(stream.call("one".into()), stream.call("two".into())).await;
        assert_eq!(both, (Ok("one".into()), Ok("two".into())));

        drop(stop);
        assert_matches!(slow.await, Err(TransportError::Broken(_)));
        assert!(driver.await.expect("no panic").is_ok());
        assert_matches!(stream.call("late".into()).await, Err(TransportError::Unreachable(_)));
    }
}
