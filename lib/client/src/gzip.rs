//! Decompresses a body with `Content-Encoding: gzip` as it arrives.
//!
//! A small piece of input can stand for a thousand times as many bytes. So the output comes in
//! small pieces too, and the limit of the body's reader applies before much memory is used.
use crate::error::ApiError;
use bytes::{Buf as _, Bytes};
use flate2::write::MultiGzDecoder;
use futures::TryStreamExt as _;
use futures::stream::BoxStream;
use std::io::{self, Write as _};

type Pieces = BoxStream<'static, Result<Bytes, ApiError>>;

struct Decompressor {
    compressed: Pieces,
    /// The rest of the last compressed piece. `None` before the first one.
    unread: Option<Bytes>,
    decoder: MultiGzDecoder<Vec<u8>>,
}

/// The result ends with an error if the input is damaged or incomplete.
pub(crate) fn decompress(compressed: Pieces) -> Pieces {
    let decoder = MultiGzDecoder::new(Vec::new());
    let decompressor = Decompressor { compressed, unread: None, decoder };
    Box::pin(futures::stream::try_unfold(decompressor, |mut decompressor| async move {
        Ok(decompressor.next_piece().await?.map(|piece| (piece, decompressor)))
    }))
}

impl Decompressor {
    async fn next_piece(&mut self) -> Result<Option<Bytes>, ApiError> {
        while self.decoder.get_ref().is_empty() {
            if let Some(unread) = self.unread.as_mut().filter(|unread| !unread.is_empty()) {
                // One call decodes no more than the decoder's own buffer holds. The flush delivers
                // an event of a watch without waiting for the next.
                unread.advance(self.decoder.write(unread).map_err(damaged)?);
                self.decoder.flush().map_err(damaged)?;
            } else if let Some(piece) = self.compressed.try_next().await? {
                self.unread = Some(piece);
            } else {
                // An empty body has no checksum.
                if self.unread.is_some() {
                    self.decoder.try_finish().map_err(damaged)?;
                }
                return Ok(None);
            }
        }
        Ok(Some(std::mem::take(self.decoder.get_mut()).into()))
    }
}

fn damaged(error: io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("the response is not valid gzip: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::{Compression, write::GzEncoder};
    use futures::StreamExt as _;
    use futures::stream::{iter, pending};
    use https::body::{ReadError, read_alone};

    fn compress(text: &[u8]) -> GzEncoder<Vec<u8>> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(text).and_then(|()| encoder.flush()).expect("memory takes it");
        encoder
    }

    fn pieces(bytes: &[u8], size: usize) -> Pieces {
        iter(Vec::from_iter(bytes.chunks(size).map(Bytes::copy_from_slice))).map(Ok).boxed()
    }

    #[tokio::test]
    async fn members_are_joined_for_any_chunking_and_a_cut_or_damaged_body_is_an_error() {
        let text = "list ".repeat(20_000);
        let member = compress(text.as_bytes()).finish().expect("memory takes it");
        let read = async |bytes: &[u8], size| {
            read_alone(decompress(pieces(bytes, size)), usize::MAX).await.ok()
        };
        for size in [1, 7, usize::MAX] {
            assert_eq!(read(&member.repeat(2), size).await, Some(text.repeat(2).into()));
            assert_eq!(read(&[&member[..], b"trailing garbage"].concat(), size).await, None);
        }
        for length in 1..member.len() {
            assert_eq!(read(&member[..length], 7).await, None, "{length}");
        }
        assert_eq!(read(b"", 1).await, Some(Vec::new()));
        assert_eq!(read(b"this is plain text", 7).await, None);
    }

    #[tokio::test]
    async fn output_comes_at_once_in_small_pieces_and_counts_against_the_limit() {
        let open = |text: &[u8]| {
            decompress(pieces(compress(text).get_ref(), usize::MAX).chain(pending()).boxed())
        };
        assert_eq!(open(b"event\n").try_next().await.expect("valid"), Some("event\n".into()));

        let mut zeros = open(&vec![0; 16 << 20]);
        let first = zeros.try_next().await.expect("valid").expect("a piece");
        assert!(first.len() <= 256 << 10, "{}", first.len());
        assert!(matches!(read_alone(zeros, 1 << 20).await, Err(ReadError::TooLarge(_))));
    }
}
