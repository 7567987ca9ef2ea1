//! Base snapshots: states beside the log, from which a replay starts after older segments were
//! deleted. Each is one atomically written file with a snapshot and the caller's metadata. The
//! caller decides when to write and delete them.
use crate::disk::compressing::CompressingDisk;
use crate::disk::stream::Stream;
use crate::disk::{Disk, DiskError, remove_if_present};
use crate::limits::{BASE_NOTE_BYTES_MAX, READ_BYTES};
use crate::log::frame::ChainHash;
use crate::log_replay::HistoryError;
use crate::snapshot::{self, SnapshotError};
use crate::state::State;
use crate::view::View;
use model::object::key::Key;
use model::revision::Revision;
use std::io::{self, Read, Write};
use std::sync::Arc;

/// The name of a snapshot while it is written. Only a complete file gets its final name.
const UNFINISHED: &str = "base.new";

/// The log index and revision of a base snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BasePosition {
    pub(crate) index: u64,
    pub(crate) revision: Revision,
}

impl BasePosition {
    pub(crate) fn name(self) -> String {
        format!("base-{:020}-{:020}.snap", self.index, self.revision.0)
    }

    /// Adds the name of this snapshot to an error. An error of the device counts as damage, and so
    /// does a missing file.
    fn error(self, error: SnapshotError) -> HistoryError {
        let cause = match &error {
            SnapshotError::Io(error) => error.get_ref().and_then(|error| error.downcast_ref()),
            _ => None,
        };
        let error = match cause {
            Some(DiskError::Damaged(_)) => SnapshotError::Damaged("the disk cannot read it"),
            Some(DiskError::Missing(_)) => SnapshotError::Damaged("its file is missing"),
            _ => error,
        };
        HistoryError::Base { name: self.name(), error }
    }

    /// Parses a result of `name`. Returns `None` for any other file.
    fn of(name: &str) -> Option<Self> {
        let (index, revision) =
            name.strip_prefix("base-")?.strip_suffix(".snap")?.split_once('-')?;
        Some(Self { index: index.parse().ok()?, revision: Revision(revision.parse().ok()?) })
    }
}

/// A state from which a replay can start, with the log's hash at its last entry.
#[derive(Clone, Default)]
pub struct BaseSnapshot {
    /// The objects and the stored outcomes after that entry.
    pub state: State,
    /// The hash from which the chain of the later entries continues.
    pub chain: ChainHash,
    /// The caller's metadata.
    pub note: Vec<u8>,
}

impl BaseSnapshot {
    /// Decodes and verifies the bytes of a base snapshot's file.
    ///
    /// # Errors
    /// If they are damaged.
    pub fn decode(input: &mut dyn Read) -> Result<Self, SnapshotError> {
        let (state, chain) = snapshot::read(input)?;
        Ok(Self { state, chain, note: read_note(input)? })
    }
}

/// Lists all base snapshots, oldest first.
pub(crate) fn list(disk: &dyn Disk) -> Result<Vec<BasePosition>, DiskError> {
    let mut positions: Vec<BasePosition> =
        disk.list()?.iter().filter_map(|name| BasePosition::of(name)).collect();
    positions.sort_unstable();
    Ok(positions)
}

/// Writes a base snapshot durably.
pub(crate) fn save(
    disk: &Arc<CompressingDisk>,
    base: &BaseSnapshot,
) -> Result<BasePosition, HistoryError> {
    remove_if_present(&**disk, UNFINISHED)?;
    disk.create(UNFINISHED)?;
    let out = Stream::new(disk.clone(), UNFINISHED);
    if let Err(error) = write_all(base, io::BufWriter::with_capacity(READ_BYTES, out)) {
        // The disk may be full.
        remove_if_present(&**disk, UNFINISHED)?;
        return Err(match error.downcast::<DiskError>() {
            Ok(error) => error.into(),
            Err(error) => HistoryError::Snapshot(error.into()),
        });
    }
    disk.sync(UNFINISHED)?;
    let view = base.state.view();
    let position = BasePosition { index: view.index(), revision: view.revision() };
    disk.rename(UNFINISHED, &position.name())?;
    Ok(position)
}

fn write_all(base: &BaseSnapshot, mut out: impl Write) -> io::Result<()> {
    snapshot::write(&base.state, base.chain, &mut out)?;
    out.write_all(&u32::try_from(base.note.len()).map_err(io::Error::other)?.to_le_bytes())?;
    out.write_all(&crc32c::crc32c(&base.note).to_le_bytes())?;
    out.write_all(&base.note)?;
    out.flush()
}

pub(crate) fn read(
    disk: &Arc<CompressingDisk>,
    position: BasePosition,
) -> Result<BaseSnapshot, HistoryError> {
    let mut stream =
        io::BufReader::with_capacity(READ_BYTES, Stream::new(disk.clone(), position.name()));
    BaseSnapshot::decode(&mut stream).map_err(|error| position.error(error))
}

/// Returns a view without objects that has the snapshot's index, revision and time.
pub(crate) fn read_position(
    disk: &Arc<CompressingDisk>,
    position: BasePosition,
) -> Result<View, HistoryError> {
    let mut stream = Stream::new(disk.clone(), position.name());
    snapshot::read_position(&mut stream).map_err(|error| position.error(error))
}

/// Calls `visit` with the key, the offset in the file and the encoded bytes of each object.
pub(crate) fn locate_objects(
    disk: &Arc<CompressingDisk>,
    position: BasePosition,
    visit: &mut dyn FnMut(&Key, u64, &[u8]),
) -> Result<(), HistoryError> {
    let mut stream =
        io::BufReader::with_capacity(READ_BYTES, Stream::new(disk.clone(), position.name()));
    snapshot::locate_objects(&mut stream, visit).map_err(|error| position.error(error))
}

/// Verifies all checksums of the file. The caller's metadata has the format of a block.
pub(crate) fn verify(
    disk: &Arc<CompressingDisk>,
    position: BasePosition,
) -> Result<(), HistoryError> {
    disk.forget(&position.name());
    let mut stream =
        io::BufReader::with_capacity(READ_BYTES, Stream::new(disk.clone(), position.name()));
    snapshot::verify(&mut stream).map_err(|error| position.error(error))
}

/// Reads the caller's metadata, which follows the snapshot as length, checksum and bytes.
fn read_note(input: &mut dyn Read) -> Result<Vec<u8>, SnapshotError> {
    let mut head = [0; 8];
    input.read_exact(&mut head)?;
    let (length, sum) = head.split_at(4);
    let length = u32::from_le_bytes(length.try_into().expect("four bytes were taken"));
    if length > BASE_NOTE_BYTES_MAX {
        return Err(SnapshotError::Damaged("the metadata has an invalid length"));
    }
    let mut note = Vec::new();
    input.take(u64::from(length)).read_to_end(&mut note)?;
    if note.len() != length as usize || crc32c::crc32c(&note).to_le_bytes() != sum {
        return Err(SnapshotError::Damaged("the metadata's checksum does not match"));
    }
    Ok(note)
}

pub(crate) fn remove(disk: &dyn Disk, position: BasePosition) -> Result<(), DiskError> {
    remove_if_present(disk, &position.name())
}

/// The size of a base snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BaseSize {
    /// Its bytes before any compression.
    pub content_bytes: u64,
    /// The bytes that it takes on the disk.
    pub stored_bytes: u64,
}

pub(crate) fn size(
    disk: &CompressingDisk,
    position: BasePosition,
) -> Result<BaseSize, HistoryError> {
    let name = position.name();
    let with_name = |error| position.error(io::Error::from(error).into());
    let content_bytes = disk.len(&name).map_err(with_name)?;
    let compressed_bytes = disk.compressed_bytes(&name).map_err(with_name)?;
    Ok(BaseSize { content_bytes, stored_bytes: compressed_bytes.unwrap_or(content_bytes) })
}
