//! The format of a segment file, and a scan that distinguishes complete batches, a torn write and
//! damage. This module does no I/O.
//!
//! A segment has 16 bytes (magic, format version, zeros), a `Segment` frame as its header, then
//! batches: frames closed by a `Footer`. Each batch is written and synced before the next. So a bad
//! frame is a torn write only if no later batch follows it, and if `torn_write` recognises it.
use crate::encoding::is_confirmed_version;
use crate::limits::VOTE_BYTES_MAX;
use crate::log::error::LogError;
use crate::log::frame::{self, ALIGN, ChainHash, FrameError, FrameHeader, HEAD, Kind, Position};
use crate::log::torn_write::unfinished;

const MAGIC: [u8; 8] = *b"RUTTERLG";
const VERSION: u32 = 1;
/// Bytes before the header frame.
const PREAMBLE: usize = 16;

/// The log's state at the start of a segment. With it, the log can be opened from its last segment
/// alone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SegmentHeader {
    pub(crate) cluster: u128,
    pub(crate) sequence: u64,
    /// Number of its first batch.
    pub(crate) batch: u64,
    /// The index of the next entry, 0 in a new log. Entries of earlier segments are invalid from
    /// this index on.
    pub(crate) next: u64,
    /// Entries are missing before this segment, because a snapshot replaced them.
    pub(crate) gap: bool,
    /// The timestamp of the newest earlier entry.
    pub(crate) time: u64,
    /// Term and leader of the entry before `next`.
    pub(crate) term: u64,
    pub(crate) leader: u64,
    /// Chain of the entry before `next`.
    pub(crate) chain: ChainHash,
    pub(crate) vote: Vec<u8>,
    pub(crate) committed: Option<Position>,
    /// Raft no longer needs the entries up to this position.
    pub(crate) purged: Option<Position>,
}

/// The file's name; the order of names is the order of the log.
pub(crate) fn name(sequence: u64) -> String {
    format!("segment-{sequence:016}.log")
}

/// Parses the sequence number from a file name. Returns `None` if the file is not a segment.
pub(crate) fn sequence(name: &str) -> Option<u64> {
    let digits = name.strip_prefix("segment-")?.strip_suffix(".log")?;
    (digits.len() == 16 && digits.bytes().all(|b| b.is_ascii_digit()))
        .then(|| digits.parse().ok())
        .flatten()
}

impl SegmentHeader {
    /// Encodes the beginning of a segment's file: the preamble and the header frame.
    pub(crate) fn write(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(512);
        bytes.extend_from_slice(&MAGIC);
        bytes.extend_from_slice(&VERSION.to_le_bytes());
        bytes.extend_from_slice(&[0; 4]);
        let mut payload = Vec::with_capacity(256);
        payload.extend_from_slice(&self.cluster.to_le_bytes());
        payload.extend_from_slice(&self.sequence.to_le_bytes());
        for mark in [self.committed, self.purged] {
            let Position { index, term, leader } = mark.unwrap_or_default();
            for number in [index, term, leader] {
                payload.extend_from_slice(&number.to_le_bytes());
            }
        }
        payload.extend_from_slice(&self.vote);
        let marks = u8::from(self.committed.is_some()) << 1 | u8::from(self.purged.is_some()) << 2;
        let flags = u8::from(self.gap) | marks;
        let head = FrameHeader {
            length: 0,
            batch: self.batch,
            kind: Kind::Segment,
            flags,
            index: self.next,
            term: self.term,
            leader: self.leader,
            time: self.time,
            chain: self.chain,
        };
        frame::write(&mut bytes, &head, &payload);
        bytes
    }

    /// Reads the header from the start of a file. Returns it with the offset of the first batch, or
    /// `None` if it is incomplete, as after a crash during the file's creation.
    pub(crate) fn read(segment: &str, bytes: &[u8]) -> Result<Option<(Self, usize)>, LogError> {
        if bytes.len() < PREAMBLE || bytes[..8] != MAGIC {
            return Ok(None);
        }
        let found = frame::u32_at(bytes, 8);
        if found > VERSION && is_confirmed_version(&bytes[8..PREAMBLE]) {
            return Err(LogError::Version { segment: segment.to_owned(), found });
        }
        let rest = &bytes[PREAMBLE..];
        let Ok(head) = frame::read(rest) else { return Ok(None) };
        let header = (found == VERSION && bytes[12..16] == [0; 4])
            .then(|| Self::parse(&head, frame::payload(&head, rest)))
            .flatten();
        let damaged = || LogError::Damaged {
            segment: segment.to_owned(),
            offset: 0,
            what: "the segment header cannot be decoded".into(),
        };
        Ok(Some((header.ok_or_else(damaged)?, PREAMBLE + head.size())))
    }

    /// Whether a file without a complete header can result from a crash during its creation.
    pub(crate) fn unfinished(bytes: &[u8]) -> bool {
        let magic = &bytes[..MAGIC.len().min(bytes.len())];
        if MAGIC.starts_with(magic) {
            unfinished(bytes, 0, PREAMBLE)
        } else {
            bytes.iter().take(HEAD).all(|b| *b == 0)
        }
    }

    fn parse(head: &FrameHeader, payload: &[u8]) -> Option<Self> {
        let (fixed, vote) = payload.split_at_checked(72)?;
        if head.kind != Kind::Segment || vote.len() > VOTE_BYTES_MAX {
            return None;
        }
        let position = |at: usize| Position {
            index: frame::u64_at(fixed, at),
            term: frame::u64_at(fixed, at + 8),
            leader: frame::u64_at(fixed, at + 16),
        };
        Some(Self {
            cluster: u128::from_le_bytes(fixed[..16].try_into().ok()?),
            sequence: frame::u64_at(fixed, 16),
            batch: head.batch,
            next: head.index,
            gap: head.flags & 1 != 0,
            time: head.time,
            term: head.term,
            leader: head.leader,
            chain: head.chain,
            vote: vote.to_vec(),
            committed: (head.flags & 2 != 0).then(|| position(24)),
            purged: (head.flags & 4 != 0).then(|| position(48)),
        })
    }

    /// The entry before `next`; `None` at the start of the log.
    pub(crate) fn last(&self) -> Option<Position> {
        self.next.checked_sub(1).map(|index| Position {
            index,
            term: self.term,
            leader: self.leader,
        })
    }
}

/// Where a scan ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ScanEnd {
    /// Bytes of whole batches.
    pub(crate) whole: usize,
    /// Number of the next batch.
    pub(crate) batch: u64,
    /// The bytes after `whole` are a torn write.
    pub(crate) torn: bool,
}

/// Calls `visit` with each frame and its offset, for all complete batches from `start` on.
///
/// `batch` is the number that the first batch must have. The scan ends at the end of `bytes`, or at
/// a torn write, which the result reports.
///
/// # Errors
/// `Damaged` if a bad frame was once durable: a later batch follows it, or none of its bytes are
/// missing. That error names the file `segment`. An error of `visit` also ends the scan.
pub(crate) fn scan(
    segment: &str,
    bytes: &[u8],
    start: usize,
    batch: u64,
    visit: &mut dyn FnMut(&FrameHeader, usize) -> Result<(), LogError>,
) -> Result<ScanEnd, LogError> {
    let mut end = ScanEnd { whole: start, batch, torn: false };
    let mut frames = Vec::new();
    while end.whole < bytes.len() {
        match read_batch(bytes, end.whole, end.batch, &mut frames) {
            Ok(after) => {
                // Frames are visited only after their footer was read, so a batch counts as a whole
                // or not at all.
                for (head, offset) in &frames {
                    visit(head, *offset)?;
                }
                end.whole = after;
                end.batch += 1;
            }
            Err((offset, what)) => {
                // A batch is synced before the next is written. So a later batch proves that this
                // one was complete, and perhaps acknowledged.
                if let Some(later) = later_batch(bytes, offset, end.batch) {
                    let what = format!("{what}, and a later write follows at byte {later}");
                    return Err(LogError::Damaged {
                        segment: segment.to_owned(),
                        offset: offset as u64,
                        what,
                    });
                }
                // This is the last batch. A crash can shorten it or leave sectors of zeros, but
                // cannot give it other wrong bytes.
                if !unfinished(bytes, end.whole, offset) {
                    let what = format!(
                        "{what}, and it is not an unfinished write: none of its bytes are missing"
                    );
                    return Err(LogError::Damaged {
                        segment: segment.to_owned(),
                        offset: offset as u64,
                        what,
                    });
                }
                end.torn = true;
                break;
            }
        }
    }
    Ok(end)
}

/// Reads the batch at `start` into `frames` and returns its end. The error has the offset of the
/// first bad frame and the reason.
fn read_batch(
    bytes: &[u8],
    start: usize,
    batch: u64,
    frames: &mut Vec<(FrameHeader, usize)>,
) -> Result<usize, (usize, &'static str)> {
    frames.clear();
    let mut at = start;
    loop {
        let head = frame::read(&bytes[at..]).map_err(|bad| match bad {
            FrameError::Short(_) => (at, "the file ends within a frame"),
            FrameError::Damaged(what) => (at, what),
        })?;
        if head.batch != batch {
            return Err((at, "a frame of another batch"));
        }
        if head.kind == Kind::Footer {
            let payload = frame::payload(&head, &bytes[at..]);
            let fits = payload.len() == 12
                && frame::u32_at(payload, 0) as usize == frames.len()
                && frame::u64_at(payload, 4) == (at - start) as u64;
            return if fits {
                Ok(at + head.size())
            } else {
                Err((at, "the footer does not match its batch"))
            };
        }
        if head.kind == Kind::Segment {
            return Err((at, "a segment header in the middle of a segment"));
        }
        frames.push((head, at));
        at += head.size();
    }
}

/// Returns the offset, from `from` on, of the first valid frame of a batch later than `batch`.
pub(crate) fn later_batch(bytes: &[u8], from: usize, batch: u64) -> Option<usize> {
    let first = from.next_multiple_of(ALIGN);
    (first..bytes.len().saturating_sub(HEAD - 1)).step_by(ALIGN).find(|&at| {
        // The checksum is computed only where the rest looks like a frame.
        frame::read(&bytes[at..]).is_ok_and(|head| head.batch > batch)
    })
}

/// Appends the footer to a batch of `count` frames.
pub(crate) fn close(bytes: &mut Vec<u8>, head: &FrameHeader, count: u32) {
    let mut payload = [0; 12];
    payload[..4].copy_from_slice(&count.to_le_bytes());
    payload[4..].copy_from_slice(&(bytes.len() as u64).to_le_bytes());
    frame::write(bytes, head, &payload);
}
