//! Raft snapshots: the whole state with Raft's metadata. Checkpoint files and transfers to other
//! members use this format.
//!
//! `RUTTERRS`, version u32, then the metadata (length u32, crc32c u32, JSON with log id and
//! members), then `store::snapshot`.
pub(crate) mod checkpoint;
pub(crate) mod rebuild;
pub(crate) mod receive;

use crate::rpc::entry::entry_of;
use crate::types::{Payload, SnapshotMeta, StoredMembership};
use serde::{Deserialize, Serialize};
use std::io::{self, Read, Write};
use store::apply::apply_entry;
use store::log::frame::{ChainHash, Frame};
use store::snapshot;
use store::state::State;

const MAGIC: [u8; 8] = *b"RUTTERRS";
const VERSION: u32 = 1;
/// Limit of the metadata's size. Each member needs a few hundred bytes.
const NOTE_BYTES_MAX: u32 = 1024 * 1024;

/// The end of a copy of the log. The default is the end of an empty copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogEnd {
    /// The index of the first entry that the copy lacks.
    pub next: u64,
    /// The hash of the log before that entry.
    pub chain: ChainHash,
}

impl LogEnd {
    /// The end of `log`.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub fn of(log: &store::log::Log) -> Result<Self, store::log::error::LogError> {
        let next = log.reader().next();
        let chain = next.checked_sub(1).map(|last| log.reader().chain_at(last)).transpose()?;
        Ok(Self { next, chain: chain.flatten().unwrap_or_default() })
    }
}

/// A snapshot in memory. Cloning it is cheap.
#[derive(Clone, Default)]
pub(crate) struct StateSnapshot {
    pub(crate) meta: SnapshotMeta,
    pub(crate) state: State,
    /// The hash of the log up to the last applied entry.
    pub(crate) chain: ChainHash,
    /// The highest member id that was ever given.
    pub(crate) highest_member: u64,
}

#[derive(Serialize, Deserialize)]
struct SnapshotMetadata {
    meta: SnapshotMeta,
    highest_member: u64,
}

fn invalid_data(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

impl StateSnapshot {
    /// Encodes Raft's metadata.
    pub(crate) fn note(&self) -> io::Result<Vec<u8>> {
        let note =
            SnapshotMetadata { meta: self.meta.clone(), highest_member: self.highest_member };
        Ok(serde_json::to_vec(&note)?)
    }

    /// Joins a state with the encoded Raft metadata in `note`.
    ///
    /// # Errors
    /// If the metadata is invalid or belongs to another state.
    pub(crate) fn of(state: State, chain: ChainHash, note: &[u8]) -> io::Result<Self> {
        let note: SnapshotMetadata = serde_json::from_slice(note).map_err(invalid_data)?;
        if note.meta.last_log_id.map_or(0, |last| last.index) != state.view().index() {
            return Err(invalid_data("the snapshot's metadata belongs to another state"));
        }
        Ok(Self { meta: note.meta, state, chain, highest_member: note.highest_member })
    }

    /// Where a log continues after this snapshot.
    pub(crate) fn end(&self) -> LogEnd {
        LogEnd { next: self.meta.last_log_id.map_or(0, |last| last.index + 1), chain: self.chain }
    }

    /// Applies the next entry of the log. `chain` is the log's hash after it.
    ///
    /// # Errors
    /// If the entry cannot be decoded. The snapshot is then unchanged.
    pub(crate) fn apply(&mut self, frame: Frame, chain: ChainHash) -> io::Result<()> {
        let entry = entry_of(frame.clone())?;
        apply_entry(&mut self.state, frame.index, frame.record()).map_err(io::Error::other)?;
        if let Payload::Membership(members) = entry.payload {
            let highest = members.nodes().map(|(id, _)| *id).max().unwrap_or(0);
            self.highest_member = self.highest_member.max(highest);
            self.meta.last_membership = StoredMembership::new(Some(entry.log_id), members);
        }
        self.meta.last_log_id = Some(entry.log_id);
        self.chain = chain;
        Ok(())
    }

    pub(crate) fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        let note = self.note()?;
        out.write_all(&MAGIC)?;
        out.write_all(&VERSION.to_le_bytes())?;
        out.write_all(&u32::try_from(note.len()).map_err(invalid_data)?.to_le_bytes())?;
        out.write_all(&crc32c::crc32c(&note).to_le_bytes())?;
        out.write_all(&note)?;
        snapshot::write(&self.state, self.chain, out)
    }

    /// Decodes a snapshot with its Raft metadata.
    ///
    /// # Errors
    /// If the snapshot is damaged, or a later version of Rutter wrote it.
    pub(crate) fn read(input: &mut dyn Read) -> io::Result<Self> {
        let mut lead = [0; 12];
        input.read_exact(&mut lead)?;
        if lead[..8] != MAGIC || lead[8..] != VERSION.to_le_bytes() {
            return Err(invalid_data(
                "the data is not a snapshot in a format that this binary reads",
            ));
        }
        let mut length = [0; 4];
        let mut sum = [0; 4];
        input.read_exact(&mut length)?;
        input.read_exact(&mut sum)?;
        let length = u32::from_le_bytes(length);
        if length > NOTE_BYTES_MAX {
            return Err(invalid_data("the snapshot's metadata has an invalid length"));
        }
        let mut note = Vec::new();
        input.take(u64::from(length)).read_to_end(&mut note)?;
        if crc32c::crc32c(&note).to_le_bytes() != sum {
            return Err(invalid_data("the snapshot's metadata is damaged"));
        }
        let (state, chain) =
            snapshot::read(input).map_err(|error| invalid_data(error.to_string()))?;
        Self::of(state, chain, &note)
    }
}
