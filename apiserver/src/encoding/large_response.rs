//! Sends a large response in pieces, so that indenting, compressing and encrypting it does not
//! occupy a thread for long.
use crate::encoding::pretty;
use crate::http::request::{Chunks, Content, Request, Response};
use crate::limits::holder::Holder;
use crate::limits::{LARGE_RESPONSE_BYTES_MIN, PIECE_BYTES, PLAIN_PIECE_BYTES};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures::{StreamExt as _, stream};
use hyper::header::{ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_LENGTH, HeaderValue, VARY};
use rt::turns::Pace;
use std::io::Write as _;

/// With this value of `Vary`, a handler allows compression of a response that it streams.
pub const COMPRESSIBLE: HeaderValue = HeaderValue::from_static("Accept-Encoding");

/// How the client wants a response.
#[derive(Clone, Copy)]
pub struct Preferences {
    pub indent: bool,
    pub gzip: bool,
}

impl Preferences {
    pub fn of(request: &Request) -> Self {
        let gzip = request.header(ACCEPT_ENCODING).is_some_and(|text| text.contains("gzip"));
        Self { indent: pretty::is_requested(request), gzip }
    }
}

/// Whether the response of a request that is not long-running should go through `send`.
pub fn applies(response: &Response) -> bool {
    let is_large = match &response.content {
        Content::Whole(bytes) => bytes.len() >= LARGE_RESPONSE_BYTES_MIN,
        Content::Chunks(_) => response.headers.get(VARY).is_some_and(|vary| vary == COMPRESSIBLE),
        Content::Relayed(_) | Content::Upgrade(_) => false,
    };
    is_large && !response.headers.contains_key(CONTENT_ENCODING)
}

/// The response, with a body that takes turns with other large ones.
pub fn send(mut response: Response, preferences: Preferences, pace: Pace<Holder>) -> Response {
    let mut size = PLAIN_PIECE_BYTES;
    if preferences.indent || preferences.gzip {
        size = PIECE_BYTES;
        response.headers.remove(CONTENT_LENGTH);
    } else if let Content::Whole(bytes) = &response.content {
        response.headers.insert(CONTENT_LENGTH, bytes.len().into());
    }
    response.content = match response.content {
        Content::Whole(bytes) => {
            Content::Chunks(pieces(bytes, stream::empty().boxed(), size, pace))
        }
        Content::Chunks(chunks) => Content::Chunks(pieces(Bytes::new(), chunks, size, pace)),
        other @ (Content::Relayed(_) | Content::Upgrade(_)) => other,
    };
    if preferences.indent {
        response = pretty::indent(response);
    }
    response.content = match response.content {
        Content::Chunks(chunks) if preferences.gzip => {
            response.headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
            response.headers.insert(VARY, COMPRESSIBLE);
            Content::Chunks(compress(chunks))
        }
        content => content,
    };
    response
}

/// The bytes of `first` and `rest`. What the consumer does with a piece counts for the same turn.
fn pieces(first: Bytes, rest: Chunks, size: usize, pace: Pace<Holder>) -> Chunks {
    Box::pin(stream::unfold(
        (first, rest, pace),
        move |(mut bytes, mut rest, mut pace)| async move {
            while bytes.is_empty() {
                bytes = rest.next().await?;
            }
            pace.step().await;
            let piece = bytes.split_to(bytes.len().min(size));
            Some((piece, (bytes, rest, pace)))
        },
    ))
}

fn compress(chunks: Chunks) -> Chunks {
    const WRITES: &str = "writing to memory succeeds";
    let encoder = GzEncoder::new(Vec::new(), Compression::new(1));
    Box::pin(stream::unfold(Some((chunks, encoder)), |state| async move {
        let (mut chunks, mut encoder) = state?;
        while encoder.get_ref().len() < PIECE_BYTES {
            let Some(chunk) = chunks.next().await else {
                return Some((encoder.finish().expect(WRITES).into(), None));
            };
            encoder.write_all(&chunk).expect(WRITES);
        }
        let compressed = std::mem::take(encoder.get_mut());
        Some((compressed.into(), Some((chunks, encoder))))
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};
    use std::io::Read as _;
    use std::time::Duration;

    #[tokio::test]
    async fn a_large_response_is_indented_and_then_compressed() {
        let value: Value = (0..40_000_u64).map(|number| json!([number * 7_919])).collect();
        let response = Response::value(200, &value);
        assert!(applies(&response) && !applies(&Response::json(200, "{}")));

        let pace = rt::turns::Turns::new(Duration::ZERO).pace(Holder::Address(None));
        let response = send(response, Preferences { indent: true, gzip: true }, pace);
        assert_eq!(response.headers[CONTENT_ENCODING], "gzip");
        let Content::Chunks(chunks) = response.content else { panic!("the body is not streamed") };
        let chunks: Vec<Bytes> = chunks.collect().await;
        let mut text = Vec::new();
        flate2::read::GzDecoder::new(&chunks.concat()[..]).read_to_end(&mut text).expect("gzip");
        assert!(chunks.len() > 2 && text == pretty::text(&value));
    }
}
