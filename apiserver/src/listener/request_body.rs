//! Reads or discards the body of a request, within the limits of size, time and rate.
//!
//! A body counts against the budget of its connection's holder from its first byte until the
//! request drops it, whatever its route and its seat. When the budget is used up, the client with
//! the most bytes loses connections, which ends their requests and frees their bodies.
use crate::http::request::body_too_large;
use crate::limits::holder::Holder;
use crate::limits::{BODY_BYTES_PER_SECOND_MIN, BODY_RATE_GRACE, BODY_READ_TIMEOUT};
use api::status::{Reason, Status};
use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use https::body::{ReadError, Share, pieces};
use hyper::body::{Body as _, Incoming};
use std::time::Duration;

/// Reads a whole body.
///
/// # Errors
/// 413 as soon as it is known to be longer than `bytes_max`, 408 if it is too slow, 400 if the
/// connection fails, and 429 if the budget closes the connection.
pub(super) async fn read(
    body: &mut Incoming,
    bytes_max: usize,
    share: &Share<Holder>,
) -> Result<Bytes, Status> {
    if body.is_end_stream() {
        return Ok(Bytes::new());
    }
    // A declared length allocates nothing. It only keeps the buffer from growing beyond the body.
    let length_max = match body.size_hint().exact().map(usize::try_from) {
        None => bytes_max,
        Some(Ok(declared)) if declared <= bytes_max => declared,
        Some(_) => return Err(body_too_large(bytes_max)),
    };

    share.read(timely_pieces(body), length_max).await.map_err(|error| match error {
        ReadError::TooLarge(_) => body_too_large(bytes_max),
        ReadError::Evicted(error) => Status::new(429, Reason::TooManyRequests, error.to_string()),
        ReadError::Connection(status) => status,
    })
}

/// Discards the unread rest of a body, within limits. A client that is still sending may not read
/// the response.
pub(super) async fn discard(body: Incoming, bytes_max: usize, time_max: Duration) {
    let reading = async {
        let mut rest = pieces(body);
        let mut discarded = 0;
        // After an error the client sends no more, and the response does not depend on the body.
        while discarded < bytes_max
            && let Some(Ok(piece)) = rest.next().await
        {
            discarded += piece.len();
        }
    };
    // After the timeout, respond anyway.
    rt::timeout(time_max, reading).await;
}

/// Returns the pieces of `body`, or an error in place of one that is late.
fn timely_pieces(body: &mut Incoming) -> impl Stream<Item = Result<Bytes, Status>> {
    let began = rt::now();
    futures::stream::try_unfold((pieces(body), 0), move |(mut rest, length)| async move {
        let earned = Duration::from_millis(length * 1_000 / BODY_BYTES_PER_SECOND_MIN);
        let allowed = (BODY_RATE_GRACE + earned).min(BODY_READ_TIMEOUT);
        match rt::timeout(allowed.saturating_sub(rt::now().since(began)), rest.next()).await {
            Some(Some(Ok(piece))) => {
                let length = length + piece.len() as u64;
                Ok(Some((piece, (rest, length))))
            }
            Some(Some(Err(error))) => Err(Status::bad_request(format!(
                "the body of the request could not be read: {error}"
            ))),
            Some(None) => Ok(None),
            None => Err(Status::new(408, Reason::Timeout, "timed out reading the request body")),
        }
    })
}
