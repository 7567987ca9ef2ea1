//! Charges a response to its connection until the last byte of it is sent. A client that does not
//! read loses its connections before the member runs out of memory.
use crate::http::request::{Content, Response};
use crate::limits::holder::Holder;
use crate::limits::{CHARGED_BYTES_MIN, QUEUED_PIECE_BYTES, TINY_PIECE_BYTES};
use bytes::Bytes;
use futures::StreamExt as _;
use rt::fair::{Charge, Slot};

/// All connections together may have `budget_bytes`, including the bodies of their requests.
pub(crate) fn charge(
    response: Response,
    connection: &Slot<Holder>,
    budget_bytes: usize,
) -> Response {
    let content = match response.content {
        Content::Whole(bytes) => Content::Whole(charged(bytes, connection, budget_bytes)),
        Content::Chunks(chunks) => {
            let connection = connection.clone();
            let chunks = chunks.map(move |bytes| charged_piece(bytes, &connection, budget_bytes));
            Content::Chunks(chunks.boxed())
        }
        Content::Relayed(chunks) => {
            let connection = connection.clone();
            let chunks =
                chunks.map(move |bytes| Ok(charged_piece(bytes?, &connection, budget_bytes)));
            Content::Relayed(chunks.boxed())
        }
        upgrade @ Content::Upgrade(_) => upgrade,
    };
    Response { content, ..response }
}

/// A pod can write its log or its answer to a proxy byte by byte. The send queue limits only the
/// bytes of its pieces, so it would take hundreds of thousands of them.
fn charged_piece(bytes: Bytes, connection: &Slot<Holder>, budget_bytes: usize) -> Bytes {
    if bytes.is_empty() || bytes.len() >= TINY_PIECE_BYTES {
        return charged(bytes, connection, budget_bytes);
    }
    let _charge = connection.charge(QUEUED_PIECE_BYTES, budget_bytes);
    Bytes::from_owner(ChargedBytes { bytes, _charge })
}

fn charged(bytes: Bytes, connection: &Slot<Holder>, budget_bytes: usize) -> Bytes {
    // The bytes of a stored object or of a cached document are in memory anyway.
    if bytes.len() < CHARGED_BYTES_MIN || !bytes.is_unique() {
        return bytes;
    }
    // One response must be able to pass, whatever its size.
    let _charge = connection.charge(bytes.len().min(budget_bytes / 8), budget_bytes);
    Bytes::from_owner(ChargedBytes { bytes, _charge })
}

struct ChargedBytes {
    bytes: Bytes,
    _charge: Charge<Holder>,
}

impl AsRef<[u8]> for ChargedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUDGET_BYTES: usize = 1 << 20;

    #[test]
    fn a_response_counts_until_its_last_piece_is_dropped() {
        let connection =
            rt::fair::Slots::new(1).acquire(Holder::Address(None)).expect("it is free");
        let last_piece =
            |_| charged(vec![0; BUDGET_BYTES / 8].into(), &connection, BUDGET_BYTES).slice(..1);
        for (responses, is_closed) in [(8, false), (8, false), (9, true)] {
            let _unread: Vec<Bytes> = (0..responses).map(last_piece).collect();
            assert_eq!(connection.is_evicted(), is_closed);
        }
    }

    #[test]
    fn a_piece_of_one_byte_counts_as_its_entry_in_the_send_queue() {
        let connection =
            rt::fair::Slots::new(1).acquire(Holder::Address(None)).expect("it is free");
        let piece = |_| charged_piece("x".into(), &connection, BUDGET_BYTES);
        let fitting = BUDGET_BYTES / QUEUED_PIECE_BYTES;
        for (pieces, is_closed) in [(fitting, false), (fitting + 1, true)] {
            let _unread: Vec<Bytes> = (0..pieces).map(piece).collect();
            assert_eq!(connection.is_evicted(), is_closed);
        }
    }
}
