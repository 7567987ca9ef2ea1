//! Distinguishes a torn write from damage when the last batch of a log is incomplete.
//!
//! A device writes each sector atomically, in any order, and unwritten sectors of a file read as
//! zeros. So a torn write leaves a file that ends too early, or sectors of zeros. A frame that has
//! all its bytes but is wrong was once complete and perhaps acknowledged, so it must not be removed
//! silently. One case cannot be detected: a last batch that lost whole sectors or its end after the
//! sync looks like a torn write.
use crate::log::frame::{self, ALIGN, FrameError, FrameHeader, HEAD, Kind};

/// The smallest unit that a device writes atomically.
const SECTOR_BYTES: usize = 512;
/// Bytes of a footer: its head and 12 bytes of payload, padded.
const FOOTER_BYTES: usize = (HEAD + 12).next_multiple_of(ALIGN);

/// Whether the bad frame at `at` can result from a torn write that began at `start`.
pub(crate) fn unfinished(bytes: &[u8], start: usize, at: usize) -> bool {
    let frame = &bytes[at.min(bytes.len())..];
    if frame.len() < HEAD {
        return true;
    }
    let extent = match frame::read(frame) {
        // The checksum is valid, so the frame was written completely.
        Ok(_) => return false,
        // A footer's length is known; and if the write's own footer is there, the file does not end
        // too early.
        Err(FrameError::Short(_)) if is_footer(frame) => FOOTER_BYTES,
        Err(FrameError::Short(_)) if closed(bytes, at) => HEAD,
        Err(FrameError::Short(_)) => return true,
        Err(FrameError::Damaged(_)) => FrameHeader::claimed(frame).unwrap_or(HEAD).min(frame.len()),
    };
    hole(bytes, start, at, at + extent)
}

fn is_footer(frame: &[u8]) -> bool {
    frame.len() >= FOOTER_BYTES && frame[14] == Kind::Footer as u8
}

/// Whether a whole footer ends the file.
fn closed(bytes: &[u8], from: usize) -> bool {
    let footer = bytes.len().checked_sub(FOOTER_BYTES).filter(|at| *at > from);
    footer.is_some_and(|at| frame::read(&bytes[at..]).is_ok_and(|head| head.kind == Kind::Footer))
}

/// Whether a sector that overlaps `from..to` has only zeros from `start` on.
fn hole(bytes: &[u8], start: usize, from: usize, to: usize) -> bool {
    (from / SECTOR_BYTES..to.div_ceil(SECTOR_BYTES)).any(|sector| {
        let first = sector * SECTOR_BYTES;
        let end = (sector + 1) * SECTOR_BYTES;
        bytes[first.max(start)..end.min(bytes.len())].iter().all(|byte| *byte == 0)
    })
}
