//! Charges a response to its connection until the last byte of it is sent. A client that does not
//! read loses its connections before the member runs out of memory.
use crate::filters::holder::Holder;
use crate::http::request::{Content, Response};
use crate::limits::{CHARGED_BYTES_MIN, UNSENT_BYTES_MAX};
use bytes::Bytes;
use futures::StreamExt as _;
use rt::fair::{Charge, Slot};

pub(crate) fn charge(response: Response, connection: &Slot<Holder>) -> Response {
    let content = match response.content {
        Content::Whole(bytes) => Content::Whole(charged(bytes, connection)),
        Content::Chunks(chunks) => {
            let connection = connection.clone();
            Content::Chunks(chunks.map(move |bytes| charged(bytes, &connection)).boxed())
        }
        upgrade @ Content::Upgrade(_) => upgrade,
    };
    Response { content, ..response }
}

fn charged(bytes: Bytes, connection: &Slot<Holder>) -> Bytes {
    // The bytes of a stored object or of a cached document are in memory anyway.
    if bytes.len() < CHARGED_BYTES_MIN || !bytes.is_unique() {
        return bytes;
    }
    // One response must be able to pass, whatever its size.
    let _charge = connection.charge(bytes.len().min(UNSENT_BYTES_MAX / 8), UNSENT_BYTES_MAX);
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

    #[test]
    fn a_response_counts_until_its_last_piece_is_dropped() {
        let connection =
            rt::fair::Slots::new(1).acquire(Holder::Address(None)).expect("it is free");
        let last_piece = |_| charged(vec![0; UNSENT_BYTES_MAX / 8].into(), &connection).slice(..1);
        for (responses, is_closed) in [(8, false), (8, false), (9, true)] {
            let _unread: Vec<Bytes> = (0..responses).map(last_piece).collect();
            assert_eq!(connection.is_evicted(), is_closed);
        }
    }
}
