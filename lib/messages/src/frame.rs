//! Splits a byte stream into frames: a length (u32, big endian), then the body. Lengths are
//! limited, and so is the memory for bytes that a peer has only announced.
use bytes::{Buf, Bytes, BytesMut};

/// Bytes before the body of a frame.
pub const HEAD_BYTES: usize = 4;
/// The buffer's size until a longer frame begins.
const RESERVE_BYTES: usize = 4 * 1024;
/// Bytes that are reserved for the part of a frame that has not arrived.
const RESERVE_BYTES_MAX: usize = 512 * 1024;

/// Why a frame cannot be sent or read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The length exceeds the limit. The rest of the stream cannot be read.
    #[error("a frame has {length} bytes; the limit is {max}")]
    TooLong { length: usize, max: usize },
    #[error("the stream ended inside a frame, after {have} bytes of it")]
    Truncated { have: usize },
    /// The body is not what was expected.
    #[error("a frame cannot be read: {0}")]
    Malformed(String),
}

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
        let missing = self
            .announced()
            .map_or(0, |length| length.saturating_sub(self.buffer.len() - HEAD_BYTES));
        if self.buffer.capacity() - self.buffer.len() < missing.clamp(1, RESERVE_BYTES_MAX) {
            self.buffer.reserve(missing.clamp(RESERVE_BYTES, RESERVE_BYTES_MAX));
        }
        &mut self.buffer
    }

    /// Returns the length of the next body, if its header has arrived.
    fn announced(&self) -> Option<usize> {
        self.buffer.first_chunk().map(|head| u32::from_be_bytes(*head) as usize)
    }

    /// Returns the next frame's body, or `None` if it is incomplete.
    ///
    /// # Errors
    /// If its length exceeds `max`.
    pub fn next(&mut self, max: usize) -> Result<Option<Bytes>, FrameError> {
        let Some(length) = self.announced() else { return Ok(None) };
        if length > max {
            return Err(FrameError::TooLong { length, max });
        }
        if self.buffer.len() < HEAD_BYTES + length {
            return Ok(None);
        }
        self.buffer.advance(HEAD_BYTES);
        let body = self.buffer.split_to(length);
        // A buffer that has grown would otherwise stay large for as long as its stream is open.
        if self.buffer.is_empty() {
            self.buffer = BytesMut::new();
        }
        // A follower caches many short entries, and each would keep its whole buffer in memory.
        Ok(Some(if length < RESERVE_BYTES { Bytes::copy_from_slice(&body) } else { body.freeze() }))
    }

    /// Checks that the stream may end here.
    ///
    /// # Errors
    /// If a frame has begun.
    pub fn end(&self) -> Result<(), FrameError> {
        if self.buffer.is_empty() {
            Ok(())
        } else {
            Err(FrameError::Truncated { have: self.buffer.len() })
        }
    }

    /// Returns the buffered bytes after the last frame, for a stream that continues without
    /// framing.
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
        fn frames_do_not_depend_on_chunk_boundaries(
            bodies in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..300), 0..8),
            step in 1usize..50,
        ) {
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

        /// Arbitrary input causes no panic, and a large announced length reserves only limited
        /// memory.
        #[test]
        fn arbitrary_input_reserves_limited_memory(
            bytes in prop::collection::vec(any::<u8>(), 0..2_000),
        ) {
            let mut frames = FrameBuffer::default();
            frames.reserve().extend_from_slice(&bytes);
            while let Ok(Some(_)) = frames.next(1_000) {}
            prop_assert!(frames.reserve().capacity() <= 2 * bytes.len() + RESERVE_BYTES_MAX);
        }

        /// A stream that ends inside a frame is an error.
        #[test]
        fn a_truncated_frame_is_an_error(
            body in prop::collection::vec(any::<u8>(), 1..100),
            lost in 1usize..100,
        ) {
            let bytes = encode(&[body]);
            let received = bytes.len().saturating_sub(lost).max(1);
            let mut frames = FrameBuffer::default();
            frames.reserve().extend_from_slice(&bytes[..received]);
            prop_assert_eq!(frames.next(100), Ok(None));
            prop_assert_eq!(frames.end(), Err(FrameError::Truncated { have: received }));
        }
    }

    #[test]
    fn a_body_keeps_little_more_memory_than_it_needs() {
        for length in [100, 5_000, 300_000, 1 << 20] {
            let bytes = encode(&[vec![7; length]]);
            let mut frames = FrameBuffer::default();
            let mut rest = &bytes[..];
            while !rest.is_empty() {
                let buffer = frames.reserve();
                let fitting = rest.len().min(buffer.capacity() - buffer.len());
                buffer.extend_from_slice(rest.split_off(..fitting).expect("in range"));
            }
            let body = frames.next(length).expect("allowed").expect("complete");
            drop(frames);
            let body = body.try_into_mut().expect("not shared");
            assert_eq!(body, bytes[HEAD_BYTES..]);
            assert!(body.capacity() <= 2 * length, "{} bytes for {length}", body.capacity());
        }
    }

    #[test]
    fn sender_and_receiver_reject_an_oversized_frame() {
        assert_eq!(head(5, 4), Err(FrameError::TooLong { length: 5, max: 4 }));
        let mut frames = FrameBuffer::default();
        frames.reserve().extend_from_slice(&[0xff; 4]);
        assert_eq!(frames.next(4), Err(FrameError::TooLong { length: u32::MAX as usize, max: 4 }));
    }
}
