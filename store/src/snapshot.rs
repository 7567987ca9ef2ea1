//! The versioned and checksummed format of a whole state. Transfers to new members and base
//! snapshots use it.
//!
//! `RUTTERSN`, version u32, its complement u32, then blocks: length u32, crc32c u32, items. The
//! first block has the summary. Blocks of objects follow, then blocks of outcomes.
pub(crate) mod items;
mod v2;

use crate::encoding::{self, Decoder, Malformed};
use crate::limits::SNAPSHOT_BLOCK_BYTES_MAX;
use crate::log::frame::ChainHash;
use crate::state::State;
use crate::view::{StateHash, View};
use items::StateSummary;
use model::command::CommandId;
use model::injected_bugs::{Bug, injected};
use model::object::Object;
use model::object::key::Key;
use model::revision::{Millis, Revision};
use std::io::{self, BufRead, Read, Write};

const MAGIC: [u8; 8] = *b"RUTTERSN";
const VERSION: u32 = 3;
const LEAD_BYTES: usize = 16;
const BLOCK_HEAD_BYTES: usize = 8;
/// Bytes after which a block is closed.
const BLOCK_BYTES: usize = 256 * 1024;

/// The reason why a snapshot cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The stream failed. An early end counts as damage instead.
    #[error("the snapshot cannot be read: {0}; ask for it again")]
    Io(io::Error),
    /// A later version of Rutter wrote the data.
    #[error("the snapshot's format is later than version 3: use a later Rutter")]
    Version,
    /// The bytes are truncated, fail a checksum or cannot be decoded.
    #[error("the snapshot is damaged ({0}): ask for it again")]
    Damaged(&'static str),
    /// All checksums are valid, but the state's hash differs from the saved hash.
    #[error(
        "the snapshot's state has hash {found} where {wanted} was written: ask another member for \
         it"
    )]
    Hash {
        /// The hash that was saved with the objects.
        wanted: StateHash,
        /// The hash of the objects that were read.
        found: StateHash,
    },
}

impl From<io::Error> for SnapshotError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => Self::Damaged("it ends too early"),
            _ => Self::Io(error),
        }
    }
}

impl From<Malformed> for SnapshotError {
    fn from(_: Malformed) -> Self {
        Self::Damaged("a block cannot be decoded")
    }
}

/// Writes `state` and the log's hash at its last entry.
///
/// # Errors
/// Any error of `out`.
pub fn write(state: &State, chain: ChainHash, out: &mut dyn Write) -> io::Result<()> {
    out.write_all(&MAGIC)?;
    out.write_all(&VERSION.to_le_bytes())?;
    out.write_all(&(!VERSION).to_le_bytes())?;
    let mut summary = Vec::new();
    items::put(&mut summary, &StateSummary::of(state, chain));
    write_block(out, &summary)?;
    let mut block = Vec::with_capacity(BLOCK_BYTES * 2);
    for object in state.view.all() {
        items::put_object(&mut block, object);
        flush_block(out, &mut block, BLOCK_BYTES)?;
    }
    flush_block(out, &mut block, 1)?;
    for (id, time) in &state.outcomes.order {
        let kept = state.outcomes.by_id.get(id).expect("each id in order has its outcome");
        items::put_outcome(&mut block, *id, *time, kept);
        flush_block(out, &mut block, BLOCK_BYTES)?;
    }
    flush_block(out, &mut block, 1)
}

/// Writes and empties `block` if it has at least `at` bytes.
fn flush_block(out: &mut dyn Write, block: &mut Vec<u8>, at: usize) -> io::Result<()> {
    if block.len() >= at {
        write_block(out, block)?;
        block.clear();
    }
    Ok(())
}

fn write_block(out: &mut dyn Write, block: &[u8]) -> io::Result<()> {
    let length = u32::try_from(block.len()).map_err(io::Error::other)?;
    out.write_all(&length.to_le_bytes())?;
    out.write_all(&crc32c::crc32c(block).to_le_bytes())?;
    out.write_all(block)
}

/// Reads a state and the log's hash at its last entry. Recomputes and verifies the state hash.
///
/// # Errors
/// If the snapshot is damaged.
pub fn read(input: &mut dyn Read) -> Result<(State, ChainHash), SnapshotError> {
    let version = read_lead(input)?;
    let summary = decode_summary(&read_block(input)?, version)?;
    let mut state = State::default();
    let mut newest = Revision(0);
    read_items(input, summary.objects, &mut |parts| {
        let object = read_object(parts)?;
        newest = newest.max(object.revision);
        state.insert(state.shared(object, None), None);
        Ok(())
    })?;
    if state.view.all().count() as u64 != summary.objects {
        return Err(SnapshotError::Damaged("an object appears twice"));
    }
    read_items(input, summary.outcomes, &mut |parts| {
        if version == VERSION {
            return items::restore_outcome(parts, &mut state);
        }
        let id = CommandId(parts.u128()?);
        // Version 1 has no timestamps for outcomes.
        let time = if version == 1 { summary.time } else { parts.u64()? };
        state.outcomes.restore(id, v2::outcome(parts)?, Millis(time));
        Ok(())
    })?;

    let (wanted, chain) = summary.restore(&mut state);
    if newest < state.view.revision && injected(Bug::SnapshotRevisionFromObjects) {
        state.view.revision = newest;
    }
    let found = state.view.hash;
    if found != wanted {
        return Err(SnapshotError::Hash { wanted, found });
    }
    Ok((state, chain))
}

/// Reads only the summary. The view has the snapshot's index, revision and time, but no objects.
pub(crate) fn read_position(input: &mut dyn Read) -> Result<View, SnapshotError> {
    let version = read_lead(input)?;
    let summary = decode_summary(&read_block(input)?, version)?;
    let mut view = View::default();
    view.restored(summary.index, Revision(summary.revision), Millis(summary.time));
    Ok(view)
}

/// Calls `visit` with the key, the offset and the encoded bytes of each object.
pub(crate) fn locate_objects(
    input: &mut dyn Read,
    visit: &mut dyn FnMut(&Key, u64, &[u8]),
) -> Result<(), SnapshotError> {
    let version = read_lead(input)?;
    let summary = read_block(input)?;
    let mut left = decode_summary(&summary, version)?.objects;

    let mut end = LEAD_BYTES + BLOCK_HEAD_BYTES + summary.len();
    while left > 0 {
        let block = read_block(input)?;
        end += BLOCK_HEAD_BYTES + block.len();
        let mut parts = Decoder(&block);
        while !parts.0.is_empty() {
            let rest = parts.0;
            let object = read_object(&mut parts)?;
            visit(&object.key, (end - rest.len()) as u64, &rest[..rest.len() - parts.0.len()]);
            left = left.checked_sub(1).ok_or(Malformed)?;
        }
    }
    Ok(())
}

/// Verifies the checksums of all blocks up to the end of `input`, without building the state.
pub(crate) fn verify(input: &mut dyn BufRead) -> Result<(), SnapshotError> {
    read_lead(input)?;
    while !input.fill_buf()?.is_empty() {
        read_block(input)?;
    }
    Ok(())
}

/// Reads an object of any version.
pub(crate) fn read_object(parts: &mut Decoder<'_>) -> Result<Object, Malformed> {
    if items::is_next(parts) { items::object(parts) } else { v2::object(parts) }
}

fn decode_summary(block: &[u8], version: u32) -> Result<StateSummary, Malformed> {
    let parts = &mut Decoder(block);
    let summary = if version == VERSION { items::take(parts)? } else { v2::summary(parts)? };
    parts.end()?;
    Ok(summary)
}

/// Checks the magic number, and returns the version.
fn read_lead(input: &mut dyn Read) -> Result<u32, SnapshotError> {
    let mut lead = [0; LEAD_BYTES];
    input.read_exact(&mut lead)?;
    let damaged =
        SnapshotError::Damaged("it does not begin with a snapshot's magic number and version");
    let Some(numbers) = lead.strip_prefix(&MAGIC) else { return Err(damaged) };
    match Decoder(numbers).u32()? {
        version @ (1 | 2) if numbers[4..] == [0; 4] => Ok(version),
        _ if !encoding::is_confirmed_version(numbers) => Err(damaged),
        VERSION => Ok(VERSION),
        _ => Err(SnapshotError::Version),
    }
}

/// Reads blocks until `item` has decoded `count` items. No item spans two blocks.
fn read_items(
    input: &mut dyn Read,
    count: u64,
    item: &mut dyn FnMut(&mut Decoder<'_>) -> Result<(), Malformed>,
) -> Result<(), SnapshotError> {
    let mut left = count;
    while left > 0 {
        let block = read_block(input)?;
        let mut parts = Decoder(&block);
        while !parts.0.is_empty() {
            left = left
                .checked_sub(1)
                .ok_or(SnapshotError::Damaged("it has more items than its summary states"))?;
            item(&mut parts)?;
        }
    }
    Ok(())
}

fn read_block(input: &mut dyn Read) -> Result<Vec<u8>, SnapshotError> {
    let mut head = [0; BLOCK_HEAD_BYTES];
    input.read_exact(&mut head)?;
    let (length, sum) = head.split_at(4);
    let length = u32::from_le_bytes(length.try_into().expect("four bytes were taken"));
    if length == 0 || length as usize > SNAPSHOT_BLOCK_BYTES_MAX {
        return Err(SnapshotError::Damaged("a block has an impossible length"));
    }
    let mut block = Vec::new();
    // The buffer grows with the bytes that are read, because the stated length may be false.
    input.take(u64::from(length)).read_to_end(&mut block)?;
    if block.len() != length as usize {
        return Err(SnapshotError::Damaged("it ends too early"));
    }
    if crc32c::crc32c(&block).to_le_bytes() != sum {
        return Err(SnapshotError::Damaged("a checksum does not match"));
    }
    Ok(block)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::StoredOutcome;
    use std::assert_matches;

    #[test]
    fn a_flipped_bit_is_not_taken_for_a_later_version() {
        let mut bytes = Vec::new();
        write(&State::default(), ChainHash::default(), &mut bytes).expect("writes");
        for bit in 0..128 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_matches!(read(&mut &flipped[..]), Err(SnapshotError::Damaged(_)), "bit {bit}");
        }
        bytes[8..16].copy_from_slice(&[4u32, !4].map(u32::to_le_bytes).concat());
        assert_matches!(read(&mut &bytes[..]), Err(SnapshotError::Version));
    }

    /// As version 1 wrote it: outcomes without their times.
    #[test]
    fn the_first_version_is_still_read() {
        let mut state = State::default();
        state.view.restored(5, Revision(3), Millis(70));
        state.outcomes.restore(
            CommandId(9),
            StoredOutcome::Done { first: Revision(1), last: Revision(3) },
            Millis(70),
        );
        let mut bytes = Vec::new();
        write(&state, ChainHash([3; 16]), &mut bytes).expect("writes");
        let same = |(read, _): (State, ChainHash)| assert_eq!(read.outcomes, state.outcomes);
        same(read(&mut &bytes[..]).expect("reads"));
        let mut old = [&MAGIC[..], &1_u64.to_le_bytes()].concat();
        let summary = [5, 3, 70, 0, 0, 0, 0, 0, 1, 0].map(u64::to_le_bytes);
        write_block(&mut old, summary.as_flattened()).expect("writes");
        let revisions = [1, 3].map(u64::to_le_bytes);
        let outcome =
            [&9_u128.to_le_bytes()[..], &[0; 5], revisions.as_flattened(), &[0; 4]].concat();
        write_block(&mut old, &outcome).expect("writes");
        same(read(&mut &old[..]).expect("reads"));
    }
}
