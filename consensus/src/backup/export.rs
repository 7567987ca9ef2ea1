//! Hands out a member's committed log, for a copy on another machine: first the base snapshot from
//! which the log begins, then batches of entries. The caller chooses the transport.
//!
//! An entry is sent as index, term, leader and time (u64), kind and flags (u8), the chain hash
//! after it, the payload's length (u32) and the payload. Numbers are little endian.
use crate::limits::APPEND_BYTES_MAX;
use crate::snapshot::{LogEnd, StateSnapshot};
use bytes::{Buf as _, BufMut as _, Bytes};
use model::revision::Millis;
use store::history::History;
use store::log::error::LogError;
use store::log::frame::{ChainHash, Frame, Kind};
use store::log::reader::Reader;

/// Bytes of an entry before its payload.
const HEAD_BYTES: usize = 4 * 8 + 2 + 16 + 4;

/// The reason why a log does not continue a copy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExportError {
    /// Retention has deleted the next entry.
    #[error("the copy needs log entry {next}, but the member's log begins at {start}")]
    Gap {
        /// The first entry that the copy lacks.
        next: u64,
        /// The first entry that the member has.
        start: u64,
    },
    /// The member's copy of the next entry is damaged.
    #[error("{0}")]
    Lost(String),
    /// The member has not applied the copy's last entry.
    #[error("the copy ends at log entry {}, but the member's log ends before it", next - 1)]
    Ahead {
        /// The first entry that the copy lacks.
        next: u64,
    },
    /// The hashes differ, so the copy has entries that the log does not have.
    #[error("the copy and the log differ at or before entry {index}")]
    Differs {
        /// The entry at which the hashes were compared.
        index: u64,
    },
    /// The member's files cannot be read, or the received bytes cannot be decoded.
    #[error("the log cannot be read: {0}")]
    Unreadable(String),
}

/// Encodes the oldest base snapshot that the log continues without known damage. The result is
/// empty if the log can be read from its first entry. The call blocks.
pub(crate) fn base(history: &History, reader: &Reader) -> Result<Bytes, ExportError> {
    let base = match reader.missing().last() {
        Some(damaged) => history.base_after(damaged.end.saturating_sub(1)).map_err(unreadable)?,
        None => Some(history.beginning().map_err(unreadable)?),
    };
    let base =
        base.ok_or_else(|| unreadable("no base snapshot follows its damaged entries yet"))?;
    let mut bytes = Vec::new();
    if !base.note.is_empty() {
        let snapshot = StateSnapshot::of(base.state, base.chain, &base.note).map_err(unreadable)?;
        snapshot.write(&mut bytes).map_err(unreadable)?;
    }
    Ok(bytes.into())
}

/// Encodes the entries after `end` up to the index `last`, which must be committed. They have about
/// `APPEND_BYTES_MAX` at most. The call blocks.
pub(crate) fn entries(reader: &Reader, end: LogEnd, last: u64) -> Result<Bytes, ExportError> {
    let LogEnd { next, chain } = end;
    if next > last.saturating_add(1) {
        return Err(ExportError::Ahead { next });
    }
    let failed = |error: LogError| match error {
        LogError::NotRetained { .. } => ExportError::Gap { next, start: reader.start() },
        error if error.lost() => ExportError::Lost(error.to_string()),
        error => unreadable(error),
    };
    let found = reader.entries(next, last.saturating_add(1), APPEND_BYTES_MAX).map_err(failed)?;
    // The next entry proves the hash too, and retention may have deleted the one before it.
    let continues = match (found.first(), next.checked_sub(1)) {
        (Some((frame, after)), _) => chain.then(frame) == *after,
        (None, Some(index)) => reader.chain_at(index).map_err(failed)? == Some(chain),
        (None, None) => true,
    };
    if !continues {
        return Err(ExportError::Differs { index: next.saturating_sub(1) });
    }

    let mut bytes = Vec::new();
    for (frame, chain) in found {
        for number in [frame.index, frame.term, frame.leader, frame.time.0] {
            bytes.put_u64_le(number);
        }
        bytes.put_slice(&[frame.kind as u8, frame.flags]);
        bytes.put_slice(&chain.0);
        bytes.put_u32_le(u32::try_from(frame.payload.len()).map_err(unreadable)?);
        bytes.put_slice(&frame.payload);
    }
    Ok(bytes.into())
}

/// Decodes the result of `entries`, and verifies that each entry continues the hash chain from
/// `end`. Returns each entry with the hash after it.
pub(crate) fn decode_entries(
    mut bytes: Bytes,
    mut end: LogEnd,
) -> Result<Vec<(Frame, ChainHash)>, ExportError> {
    let mut entries = Vec::new();
    while !bytes.is_empty() {
        if bytes.len() < HEAD_BYTES {
            return Err(unreadable("an entry is incomplete"));
        }
        let [index, term, leader, time] = [(); 4].map(|()| bytes.get_u64_le());
        let [kind, flags] = [(); 2].map(|()| bytes.get_u8());
        let mut kinds = [Kind::Normal, Kind::Blank, Kind::Membership].into_iter();
        let kind = kinds.find(|known| *known as u8 == kind);
        let kind = kind.ok_or_else(|| unreadable("an entry has an unknown kind"))?;
        let chain = ChainHash(bytes.get_u128().to_be_bytes());
        let length = bytes.get_u32_le() as usize;
        if bytes.len() < length {
            return Err(unreadable("an entry is incomplete"));
        }

        let payload = bytes.split_to(length);
        let frame = Frame { index, term, leader, time: Millis(time), kind, flags, payload };
        if index != end.next || end.chain.then(&frame) != chain {
            return Err(ExportError::Differs { index: end.next });
        }
        end = LogEnd { next: index.saturating_add(1), chain };
        entries.push((frame, chain));
    }
    Ok(entries)
}

pub(crate) fn unreadable(error: impl std::fmt::Display) -> ExportError {
    ExportError::Unreadable(error.to_string())
}
