//! The versioned and checksummed format of a whole state. Transfers to new members and base
//! snapshots use it.
//!
//! `RUTTERSN`, version u32, zeros u32, then blocks: length u32, crc32c u32, payload. The first
//! block is the summary (index, revision, time, state hash, chain, and the numbers of objects,
//! outcomes and expired outcomes). Blocks of objects follow, then blocks of outcomes.
use crate::encoding::{self, Decoder, Malformed};
use crate::limits::SNAPSHOT_BLOCK_BYTES_MAX;
use crate::log::frame::ChainHash;
use crate::state::State;
use crate::view::{StateHash, View};
use model::command::CommandId;
use model::object::key::Key;
use model::revision::{Millis, Revision};
use std::io::{self, BufRead, Read, Write};
use std::sync::Arc;

const MAGIC: [u8; 8] = *b"RUTTERSN";
/// Version 1 has no timestamps for outcomes. They get the snapshot's time.
const VERSION: u32 = 2;
const FIRST_VERSION: u32 = 1;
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
    #[error("the snapshot's format is later than version 2: use a later Rutter")]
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
    out.write_all(&[0; 4])?;
    let view = &state.view;
    let objects: usize = view.kinds.values().map(|kind| kind.objects.len()).sum();
    let mut summary = Vec::new();
    for number in [view.index, view.revision.0, view.time.0] {
        summary.extend_from_slice(&number.to_le_bytes());
    }
    summary.extend_from_slice(&view.hash.0.to_le_bytes());
    summary.extend_from_slice(&chain.0);
    for number in [objects as u64, state.outcomes.order.len() as u64, state.outcomes.dropped] {
        summary.extend_from_slice(&number.to_le_bytes());
    }
    write_block(out, &summary)?;
    let mut block = Vec::with_capacity(BLOCK_BYTES * 2);
    for object in view.all() {
        encoding::put_object(&mut block, object);
        flush_block(out, &mut block, BLOCK_BYTES)?;
    }
    flush_block(out, &mut block, 1)?;
    for (id, time) in &state.outcomes.order {
        block.extend_from_slice(&id.0.to_le_bytes());
        block.extend_from_slice(&time.0.to_le_bytes());
        let kept = state.outcomes.by_id.get(id).expect("each id in order has its outcome");
        encoding::put_outcome(&mut block, kept);
        flush_block(out, &mut block, BLOCK_BYTES)?;
    }
    flush_block(out, &mut block, 1)
}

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
    let timed = read_lead(input)?;
    let summary = read_block(input)?;
    let mut parts = Decoder(&summary);
    let (index, revision, time) = (parts.u64()?, Revision(parts.u64()?), Millis(parts.u64()?));
    let wanted = StateHash(parts.u128()?);
    let chain = ChainHash(parts.u128()?.to_le_bytes());
    let (objects, outcomes, dropped) = (parts.u64()?, parts.u64()?, parts.u64()?);
    parts.end()?;
    let mut state = State::default();
    read_items(input, objects, &mut |parts| {
        let object = encoding::object(parts)?;
        let key = state.shared(&object.key);
        state.insert(Arc::new(model::object::Object { key, ..object }), None);
        Ok(())
    })?;
    if state.view.all().count() as u64 != objects {
        return Err(SnapshotError::Damaged("an object appears twice"));
    }
    read_items(input, outcomes, &mut |parts| {
        let id = CommandId(parts.u128()?);
        let kept_at = if timed { Millis(parts.u64()?) } else { time };
        state.outcomes.restore(id, encoding::outcome(parts)?, kept_at);
        Ok(())
    })?;
    state.outcomes.dropped = dropped;
    state.view.restored(index, revision, time);
    let found = state.view.hash;
    if found != wanted {
        return Err(SnapshotError::Hash { wanted, found });
    }
    Ok((state, chain))
}

/// Reads only the summary. The view has the snapshot's index, revision and time, but no objects.
pub(crate) fn read_position(input: &mut dyn Read) -> Result<View, SnapshotError> {
    read_lead(input)?;
    let summary = read_block(input)?;
    let mut parts = Decoder(&summary);
    let mut view = View::default();
    view.restored(parts.u64()?, Revision(parts.u64()?), Millis(parts.u64()?));
    Ok(view)
}

/// Calls `visit` with the key, the offset and the encoded bytes of each object.
pub(crate) fn locate_objects(
    input: &mut dyn Read,
    visit: &mut dyn FnMut(&Key, u64, &[u8]),
) -> Result<(), SnapshotError> {
    read_lead(input)?;
    let summary = read_block(input)?;
    let mut parts = Decoder(&summary);
    // The position and two hashes precede the number of objects.
    parts.take(3 * size_of::<u64>() + 2 * size_of::<u128>())?;
    let mut left = parts.u64()?;

    let mut end = LEAD_BYTES + BLOCK_HEAD_BYTES + summary.len();
    while left > 0 {
        let block = read_block(input)?;
        end += BLOCK_HEAD_BYTES + block.len();
        let mut parts = Decoder(&block);
        while !parts.0.is_empty() {
            let rest = parts.0;
            let object = encoding::object(&mut parts)?;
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

/// Checks the magic number and the version. Returns whether outcomes have timestamps.
fn read_lead(input: &mut dyn Read) -> Result<bool, SnapshotError> {
    let mut lead = [0; LEAD_BYTES];
    input.read_exact(&mut lead)?;
    let timed = lead[8..12] == VERSION.to_le_bytes();
    if lead[..8] == MAGIC && encoding::is_confirmed_version(&lead[8..]) {
        return Err(SnapshotError::Version);
    }
    if lead[..8] != MAGIC
        || !timed && lead[8..12] != FIRST_VERSION.to_le_bytes()
        || lead[12..] != [0; 4]
    {
        return Err(SnapshotError::Damaged(
            "it does not begin with a snapshot's magic number and version",
        ));
    }
    Ok(timed)
}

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

    #[test]
    fn a_flipped_bit_is_not_taken_for_a_later_version() {
        let mut bytes = Vec::new();
        write(&State::default(), ChainHash::default(), &mut bytes).expect("writes");
        for bit in 0..128 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(matches!(read(&mut &flipped[..]), Err(SnapshotError::Damaged(_))), "bit {bit}");
        }
        bytes[8..16].copy_from_slice(&[3u32, !3].map(u32::to_le_bytes).concat());
        assert!(matches!(read(&mut &bytes[..]), Err(SnapshotError::Version)));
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
        // The last block holds the one outcome: its id, then its time, which is taken out.
        let item = bytes.len() - (16 + 8 + 1 + 4 + 8 + 8 + 4);
        let mut old = bytes[..item - 8].to_vec();
        old[8..12].copy_from_slice(&FIRST_VERSION.to_le_bytes());
        let outcome = [&bytes[item..item + 16], &bytes[item + 24..]].concat();
        write_block(&mut old, &outcome).expect("writes");
        same(read(&mut &old[..]).expect("reads"));
    }
}
