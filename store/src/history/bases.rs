//! Chooses and verifies the base snapshots of a history. A damaged one counts as missing.
use crate::base_snapshot::{self, BasePosition, BaseSnapshot};
use crate::disk::Disk as _;
use crate::history::History;
use crate::log_replay::{HistoryError, LogReplay};
use std::ops::Range;

impl History {
    /// The log indexes of the base snapshots that the log continues, ascending.
    #[must_use]
    pub fn base_indexes(&self) -> Vec<u64> {
        self.bases().iter().map(|base| base.index).collect()
    }

    /// Returns the oldest base snapshot at or after `index` that the log continues.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn base_after(&self, index: u64) -> Result<Option<BaseSnapshot>, HistoryError> {
        self.first_readable(self.bases().into_iter().filter(|base| base.index >= index))
    }

    /// Returns the base snapshot from which `replay` can go on after `error`, or else that error.
    pub(crate) fn base_after_damage(
        &self,
        replay: &LogReplay,
        error: HistoryError,
    ) -> Result<BaseSnapshot, HistoryError> {
        if !error.damaged() {
            return Err(error);
        }
        self.base_after(replay.next_index())?.ok_or(error)
    }

    /// Reads `length` bytes at `offset` of the newest base snapshot within `indexes`. Returns its
    /// index and these bytes, or `None` if there is no such snapshot.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn base_part(
        &self,
        indexes: Range<u64>,
        offset: u64,
        length: usize,
    ) -> Result<Option<(u64, Vec<u8>)>, HistoryError> {
        let found = self.bases().into_iter().rfind(|base| indexes.contains(&base.index));
        let Some(base) = found else { return Ok(None) };
        Ok(Some((base.index, self.reader.disk.read_at(&base.name(), offset, length)?)))
    }

    /// Verifies the checksums of the base snapshot at `index`, if there is one. The call blocks.
    ///
    /// # Errors
    /// If the disk fails in another way than by losing data.
    pub fn verify_base(&self, index: u64) -> Result<(), HistoryError> {
        for base in self.bases().into_iter().filter(|base| base.index == index) {
            self.unless_damaged(base, base_snapshot::verify(&self.reader.disk, base))?;
        }
        Ok(())
    }

    /// Whether `delete_damaged_bases` has work to do.
    #[must_use]
    pub fn has_damaged_bases(&self) -> bool {
        !self.cache().damaged_bases.is_empty()
    }

    /// Deletes the base snapshots that were found to be damaged.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn delete_damaged_bases(&self) -> Result<(), HistoryError> {
        let damaged = std::mem::take(&mut self.cache().damaged_bases);
        for base in damaged {
            // A new snapshot may have taken its name.
            if !self.cache().bases.contains(&base) {
                base_snapshot::remove(&*self.reader.disk, base)?;
            }
        }
        Ok(())
    }

    /// Returns the base snapshots that the log continues, oldest first.
    pub(super) fn bases(&self) -> Vec<BasePosition> {
        let start = self.reader.start();
        self.cache().bases.iter().copied().filter(|base| base.index + 1 >= start).collect()
    }

    /// Reads the first of `bases` that is not damaged.
    pub(super) fn first_readable(
        &self,
        mut bases: impl Iterator<Item = BasePosition>,
    ) -> Result<Option<BaseSnapshot>, HistoryError> {
        bases.find_map(|base| self.read_base(base).transpose()).transpose()
    }

    pub(super) fn read_base(
        &self,
        base: BasePosition,
    ) -> Result<Option<BaseSnapshot>, HistoryError> {
        self.unless_damaged(base, base_snapshot::read(&self.reader.disk, base))
    }

    /// Returns `None` if `read` has found `base` damaged. That snapshot is then no longer used.
    pub(super) fn unless_damaged<T>(
        &self,
        base: BasePosition,
        read: Result<T, HistoryError>,
    ) -> Result<Option<T>, HistoryError> {
        match read {
            Err(error) if error.damaged() => {
                // Retention may just have deleted it.
                if base.index + 1 >= self.reader.start() {
                    tracing::warn!(%error, "a base snapshot is damaged; using the other ones");
                }
                let mut cache = self.cache();
                cache.bases.retain(|other| *other != base);
                cache.damaged_bases.push(base);
                Ok(None)
            }
            read => read.map(Some),
        }
    }
}
