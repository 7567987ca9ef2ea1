//! Splits a byte stream into frames: a length (u32, big endian), then the body. Lengths are limited, and memory grows
//! only with the bytes actually received.
use bytes::{Buf, Bytes, BytesMut};
use std::fmt;

/// Bytes before the body of a frame.
pub const HEAD_BYTES: usize = 4;
/// The buffer grows by this much, regardless of the announced length.
const RESERVE_BYTES: usize = 64 * 1024;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FrameError {
    /// The length exceeds the limit. The rest of the stream cannot be read.
    TooLong { length: usize, max: usize },
    /// The stream ended inside a frame.
    Truncated { have: usize },
    /// The body is not what was expected.
    Malformed(String),
}

impl fmt::Display for FrameError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooLong { length, max } => write!(f, "a frame has {length} bytes; the limit is {max}"),
            Self::Truncated { have } => write!(f, "the stream ended inside a frame, after {have} bytes of it"),
            Self::Malformed(why) => write!(f, "a frame cannot be read: {why}"),
        }
    }
}

impl std::error::Error for FrameError {}

/// Encodes the header for a body of `length` bytes.
///
/// # Errors
/// If `length` exceeds `max`.
pub fn head(length: usize, max: usize) -> Result<[u8; HEAD_BYTES], FrameError> {
    let too_long = FrameError::TooLong { length, max };
    if length > max {
        return Err(too_long);
    }
    u32::try_from(length).map(u32::to_be_bytes).map_err(|_| too_long)
}

/// Buffers received bytes and splits them into frames.
#[derive(Debug, Default)]
pub struct FrameBuffer {
    buffer: BytesMut,
}

impl FrameBuffer {
    /// Returns the buffer, with spare capacity for the next read.
    pub fn reserve(&mut self) -> &mut BytesMut {
        if self.buffer.capacity() - self.buffer.len() < RESERVE_BYTES / 16 {
            self.buffer.reserve(RESERVE_BYTES);
        }
        &mut self.buffer
    }

    /// Returns the next frame's body, or `None` if it is incomplete.
    ///
    /// # Errors
    /// If its length exceeds `max`.
    pub fn next(&mut self, max: usize) -> Result<Option<Bytes>, FrameError> {
        let Some(head) = self.buffer.first_chunk::<HEAD_BYTES>() else { return Ok(None) };
        let length = u32::from_be_bytes(*head) as usize;
        if length > max {
            return Err(FrameError::TooLong { length, max });
        }
        if self.buffer.len() < HEAD_BYTES + length {
            return Ok(None);
        }
        self.buffer.advance(HEAD_BYTES);
        Ok(Some(self.buffer.split_to(length).freeze()))
    }

    /// Checks that the stream may end here.
    ///
    /// # Errors
    /// If a frame has begun.
    pub fn end(&self) -> Result<(), FrameError> {
        if self.buffer.is_empty() { Ok(()) } else { Err(FrameError::Truncated { have: self.buffer.len() }) }
    }

    /// Returns the buffered bytes after the last frame, for a stream that continues without framing.
    pub fn rest(&mut self) -> &mut BytesMut {
        &mut self.buffer
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn encode(bodies: &[Vec<u8>]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for body in bodies {
            bytes.extend_from_slice(&head(body.len(), 1 << 20).expect("short"));
            bytes.extend_from_slice(body);
        }
        bytes
    }

    proptest! {
        /// However the stream is cut into pieces, the same frames come out.
        #[test]
        fn pieces_do_not_matter(bodies in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..300), 0..8), step in 1usize..50) {
            let mut frames = FrameBuffer::default();
            let mut seen = Vec::new();
            for piece in encode(&bodies).chunks(step) {
                frames.reserve().extend_from_slice(piece);
                while let Some(body) = frames.next(300).expect("all are short") {
                    seen.push(body.to_vec());
                }
            }
            prop_assert_eq!(&seen, &bodies);
            prop_assert_eq!(frames.end(), Ok(()));
        }

        /// Arbitrary input causes no panic, and memory stays proportional to the input.
        #[test]
        fn garbage_is_bounded(bytes in prop::collection::vec(any::<u8>(), 0..2_000)) {
            let mut frames = FrameBuffer::default();
            frames.reserve().extend_from_slice(&bytes);
            while let Ok(Some(_)) = frames.next(1_000) {}
            prop_assert!(frames.reserve().capacity() <= 2 * (bytes.len() + RESERVE_BYTES));
        }

        /// A stream that ends inside a frame is an error.
        #[test]
        fn a_cut_is_seen(body in prop::collection::vec(any::<u8>(), 1..100), lost in 1usize..100) {
            let bytes = encode(&[body]);
            let received = bytes.len().saturating_sub(lost).max(1);
            let mut frames = FrameBuffer::default();
            frames.reserve().extend_from_slice(&bytes[..received]);
            prop_assert_eq!(frames.next(100), Ok(None));
            prop_assert_eq!(frames.end(), Err(FrameError::Truncated { have: received }));
        }
    }

    #[test]
    fn too_long_is_refused_on_both_sides() {
        assert_eq!(head(5, 4), Err(FrameError::TooLong { length: 5, max: 4 }));
        let mut frames = FrameBuffer::default();
        frames.reserve().extend_from_slice(&[0xff; 4]);
        assert_eq!(frames.next(4), Err(FrameError::TooLong { length: u32::MAX as usize, max: 4 }));
    }
}
