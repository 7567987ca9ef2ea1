//! Compresses the messages that all nodes receive. A batch is one frame: a zero byte, then messages
//! of one line each, compressed with deflate (RFC 1951).
use crate::frame::FrameError;
use crate::limits::{BATCH_BYTES, BATCH_BYTES_MIN, FRAME_BYTES_MAX};
use bytes::Bytes;
use flate2::Compression;
use flate2::bufread::DeflateDecoder;
use flate2::write::DeflateEncoder;
use std::io::{Read as _, Write as _};

/// No JSON text begins with this byte.
const MARK: u8 = 0;

/// Turns the frames of `messages` into fewer and smaller frames, which `ToNode::decode` reads. Each
/// step of the iterator compresses about `BATCH_BYTES`.
pub fn pack(messages: impl IntoIterator<Item = Bytes>) -> impl Iterator<Item = Vec<Bytes>> {
    let mut messages = messages.into_iter();
    std::iter::from_fn(move || {
        let mut group = Vec::new();
        let mut bytes = 0;
        while bytes < BATCH_BYTES
            && let Some(message) = messages.next()
        {
            bytes += message.len();
            group.push(message);
        }
        match bytes {
            0 => None,
            1..BATCH_BYTES_MIN => Some(group),
            _ => Some(vec![compress(&group)]),
        }
    })
}

fn compress(messages: &[Bytes]) -> Bytes {
    let mut lines = messages.join(&b'\n');
    lines.push(b'\n');
    let mut encoder = DeflateEncoder::new(vec![MARK], Compression::new(4));
    let frame = encoder.write_all(&lines).and_then(|()| encoder.finish());
    frame.expect("a vector accepts every write").into()
}

/// The lines of a batch; `None` for any other frame.
pub(super) fn unpack(frame: &[u8]) -> Result<Option<Vec<u8>>, FrameError> {
    let Some(compressed) = frame.strip_prefix(&[MARK]) else { return Ok(None) };
    let mut lines = Vec::new();
    let mut decoder = DeflateDecoder::new(compressed).take(FRAME_BYTES_MAX as u64 + 1);
    match decoder.read_to_end(&mut lines) {
        Ok(..=FRAME_BYTES_MAX) => Ok(Some(lines)),
        Ok(_) => Err(FrameError::Malformed("a batch is too long".into())),
        Err(error) => Err(FrameError::Malformed(error.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ToNode;

    #[test]
    fn packed_messages_arrive_in_order() {
        for (count, frames_expected) in [(0, 0), (3, 3), (100, 1), (7_000, 3)] {
            let pong = |sent| serde_json::to_vec(&ToNode::Pong { sent }).expect("encodes").into();
            let frames: Vec<Bytes> = pack((0..count).map(pong)).flatten().collect();
            assert_eq!(frames.len(), frames_expected);

            let messages = frames.iter().flat_map(|frame| match ToNode::decode(frame) {
                Ok(ToNode::Batch(messages)) => messages,
                other => vec![other.expect("decodes")],
            });
            let sent = messages.map(|message| match message {
                ToNode::Pong { sent } => sent,
                other => panic!("{other:?}"),
            });
            assert!(sent.eq(0..count));
        }
    }

    #[test]
    fn a_damaged_or_too_long_batch_is_refused() {
        let too_long = compress(&[vec![b' '; FRAME_BYTES_MAX].into()]);
        assert!(unpack(&too_long).is_err());
        assert!(ToNode::decode(&[MARK, 0xff, 0xff]).is_err());
    }
}
