//! The file `end` names a position that the log has reached durably. Segments alone cannot show
//! that the newest one was deleted or cut.
//!
//! It is overwritten after each sync, and never synced itself. So after a power loss it may be
//! older than the log or unreadable, but never ahead of it.
//!
//! It may then lack the last half minute. A missing oldest segment is not noticed, because it
//! counts as retention.
use crate::disk::{Disk, DiskError};
use crate::log::error::LogError;
use crate::log::{frame, segment};

const NAME: &str = "end";
/// The two numbers, and their CRC-32C.
const BYTES: usize = 20;

/// A position in the log: the number of a segment, and a length of that file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EndMark {
    pub(super) sequence: u64,
    pub(super) bytes: u64,
}

impl EndMark {
    /// Reads the mark. Returns the beginning of the log if there is no valid mark.
    pub(super) fn read(disk: &dyn Disk) -> Result<Self, DiskError> {
        let bytes = match disk.read_at(NAME, 0, BYTES) {
            Ok(bytes) if bytes.len() == BYTES => bytes,
            Ok(_) | Err(DiskError::Missing(_) | DiskError::Damaged(_)) => {
                return Ok(Self::default());
            }
            Err(error) => return Err(error),
        };
        let mark = Self { sequence: frame::u64_at(&bytes, 0), bytes: frame::u64_at(&bytes, 8) };
        Ok(if bytes == mark.encode() { mark } else { Self::default() })
    }

    pub(super) fn write(self, disk: &dyn Disk) {
        #[expect(
            clippy::let_underscore_must_use,
            reason = "the log must go on with a full disk, and an older mark stays true"
        )]
        let _ = disk.overwrite(NAME, &self.encode());
    }

    /// Checks that a log which ends at `found` has reached this mark.
    pub(super) fn check(self, found: Self) -> Result<(), LogError> {
        if found >= self {
            return Ok(());
        }
        Err(LogError::Damaged {
            segment: segment::name(self.sequence),
            offset: if found.sequence == self.sequence { found.bytes } else { 0 },
            what: format!("it had {} bytes, and was deleted or cut since", self.bytes),
        })
    }

    fn encode(self) -> [u8; BYTES] {
        let mut bytes = [0; BYTES];
        bytes[..8].copy_from_slice(&self.sequence.to_le_bytes());
        bytes[8..16].copy_from_slice(&self.bytes.to_le_bytes());
        let checksum = crc32c::crc32c(&bytes[..16]);
        bytes[16..].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }
}
