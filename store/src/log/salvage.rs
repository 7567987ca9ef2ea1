//! Reads what is left of a damaged log, for a recovery. It skips the bytes that are no frame, and
//! accepts an entry only if it continues the hash chain. It writes nothing.
use crate::base_snapshot::{self, BaseSnapshot};
use crate::disk::compressed_file::{content_length, read_content};
use crate::disk::compressing::CompressingDisk;
use crate::disk::{Disk, DiskError};
use crate::limits::READ_BYTES;
use crate::log::error::LogError;
use crate::log::frame::{self, ALIGN, ChainHash, Frame};
use crate::log::segment::{SegmentHeader, name, sequence};
use model::revision::Millis;
use std::sync::Arc;

/// Bytes of a segment that contain its header.
const HEADER_BYTES_MAX: usize = 4096;

/// The usable part of a damaged log.
#[derive(Debug, Default)]
pub struct Salvaged {
    /// Consecutive entries, each with the hash after it. The last ones may be uncommitted.
    pub entries: Vec<(Frame, ChainHash)>,
    /// The highest index of any readable entry, also beyond the damage.
    pub last_index: u64,
    /// The latest timestamp of any readable entry.
    pub last_time: Millis,
}

/// Checks that no segment is missing between the first and the last.
///
/// # Errors
/// `Hole` if one is.
pub fn check_complete(disk: &dyn Disk) -> Result<(), LogError> {
    match sequences(disk)?.windows(2).find(|pair| pair[1] != pair[0] + 1) {
        Some(pair) => Err(LogError::Hole { before: name(pair[1]) }),
        None => Ok(()),
    }
}

/// Returns the newest base snapshot that can be read.
///
/// # Errors
/// If the directory cannot be listed.
pub fn newest_base(disk: &Arc<dyn Disk>) -> Result<Option<BaseSnapshot>, DiskError> {
    let disk = &Arc::new(CompressingDisk::new(disk.clone()));
    let mut positions = base_snapshot::list(&**disk)?.into_iter().rev();
    // An older snapshot takes the place of a damaged one.
    Ok(positions.find_map(|position| base_snapshot::read(disk, position).ok()))
}

/// Returns the entries from the index `next` on that continue the hash `chain`.
///
/// # Errors
/// If the disk fails for another reason than damage.
pub fn entries(disk: &dyn Disk, next: u64, chain: ChainHash) -> Result<Salvaged, DiskError> {
    let sequences = sequences(disk)?;
    let first =
        sequences.iter().rposition(|sequence| begins_by(disk, *sequence, next)).unwrap_or(0);

    let mut salvaged = Salvaged::default();
    for sequence in &sequences[first..] {
        let bytes = readable_bytes(disk, &name(*sequence))?;
        let mut offset = 0;
        while offset < bytes.len() {
            let Ok(head) = frame::read(&bytes[offset..]) else {
                offset += ALIGN;
                continue;
            };
            if head.kind.is_entry() {
                let entry = head.frame(frame::payload(&head, &bytes[offset..]));
                salvaged.add(entry, head.chain, (next, chain));
            }
            offset += head.size();
        }
    }
    Ok(salvaged)
}

impl Salvaged {
    /// Keeps `entry` if its hash `after` follows from the entries before it. An entry replaces
    /// earlier ones from its index on, because the log was truncated there.
    fn add(&mut self, entry: Frame, after: ChainHash, (next, chain): (u64, ChainHash)) {
        self.last_index = self.last_index.max(entry.index);
        self.last_time = self.last_time.max(entry.time);

        let kept = entry.index.checked_sub(next).and_then(|kept| usize::try_from(kept).ok());
        let Some(kept) = kept.filter(|kept| *kept <= self.entries.len()) else { return };
        let before = kept.checked_sub(1).map_or(chain, |last| self.entries[last].1);
        if before.then(&entry) == after {
            self.entries.truncate(kept);
            self.entries.push((entry, after));
        }
    }
}

fn sequences(disk: &dyn Disk) -> Result<Vec<u64>, DiskError> {
    // The order of the names is that of the log.
    Ok(disk.list()?.iter().filter_map(|name| sequence(name)).collect())
}

/// Whether the segment's header is readable, and says that it begins at or before entry `index`.
fn begins_by(disk: &dyn Disk, sequence: u64, index: u64) -> bool {
    // Without this header the scan begins earlier, and reads the file again.
    let bytes = read_content(disk, &name(sequence), 0, HEADER_BYTES_MAX).unwrap_or_default();
    let header = SegmentHeader::read(&name(sequence), &bytes);
    matches!(header, Ok(Some((header, _))) if header.next <= index)
}

/// Reads a file, with zeros for the parts that the device cannot read.
fn readable_bytes(disk: &dyn Disk, name: &str) -> Result<Vec<u8>, DiskError> {
    let mut bytes = Vec::new();
    for offset in (0..content_length(disk, name)?).step_by(READ_BYTES) {
        match read_content(disk, name, offset, READ_BYTES) {
            Ok(part) => bytes.extend(part),
            Err(DiskError::Damaged(_)) => bytes.resize(bytes.len() + READ_BYTES, 0),
            Err(error) => return Err(error),
        }
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::memory::MemoryDisk;
    use crate::log::frame::Kind;
    use crate::log::{Log, Options};

    #[test]
    fn entries_are_salvaged_up_to_the_damage_or_from_behind_it() {
        let disk = MemoryDisk::default();
        let options = Options { segment_bytes: 1_024, ..Options::default() };
        let log = Log::open(Arc::new(disk.clone()), options).expect("opens");
        let append = |index: u64, term: u64| {
            let payload = format!("entry {index} of term {term};").into();
            let time = Millis(index);
            let kind = Kind::Normal;
            let entry = Frame { index, term, leader: 0, time, kind, flags: 0, payload };
            log.append(&[entry]).and_then(|()| log.flush()).expect("appends");
        };
        (0..5).for_each(|index| append(index, 1));
        log.truncate_after(Some(2)).expect("truncates");
        (3..20).for_each(|index| append(index, 2));
        let mut files = disk.contents();
        for bytes in files.values_mut() {
            if let Some(at) = bytes.windows(8).position(|bytes| bytes == b"entry 9 ") {
                bytes[at] ^= 1;
            }
        }
        let damaged = MemoryDisk::from(files);

        let before = entries(&damaged, 0, ChainHash::default()).expect("reads");
        let terms: Vec<u64> = before.entries.iter().map(|(entry, _)| entry.term).collect();
        assert_eq!(terms, [1, 1, 1, 2, 2, 2, 2, 2, 2]);
        assert_eq!((before.last_index, before.last_time), (19, Millis(19)));

        let chain = log.reader().chain_at(9).expect("reads").expect("it exists");
        assert_eq!(entries(&damaged, 10, chain).expect("reads").entries.len(), 10);
        assert!(entries(&damaged, 10, ChainHash::default()).expect("reads").entries.is_empty());
    }
}
