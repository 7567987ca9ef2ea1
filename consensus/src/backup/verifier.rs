//! Verifies the files of a backup's log again and again, and repairs them from the members.
//!
//! Each step reads one file, so that the caller can copy new entries in between. The caller also
//! chooses the transport: while `wanted` names something, it asks a member for that, and then calls
//! `receive` or `give_up`. A file that cannot be repaired stays as it is, and is tried again later.
//!
//! A backup that follows records its end every ten seconds, so only a shorter loss goes unnoticed.
use super::files::{BackupFile, Files};
use super::log::BackupLog;
use super::recovery::RecoveryError;
use super::rewrite::{SegmentRewrite, restore_base};
use crate::limits::{BACKUP_REPAIR_EVERY, BACKUP_VERIFY_EVERY, BACKUP_VERIFY_LAST_EVERY};
use crate::snapshot::LogEnd;
use bytes::Bytes;
use model::injected_bugs::{Bug, injected};
use std::collections::BTreeMap;
use std::sync::Arc;
use store::disk::Disk;
use store::log::Options;

/// What is known about a backup's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Integrity {
    /// Some files have not been read yet.
    Unknown,
    /// Each file was intact when it was last read.
    Intact,
    /// Damage was found. That lasts until it is repaired, and all files have been read again.
    Damaged,
}

/// What a repair needs from a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairRequest {
    /// The result of `Member::export_base`.
    Base,
    /// The result of `Member::export_entries` after this end.
    Entries(LogEnd),
}

/// The progress of the verification. Its calls block.
pub struct BackupVerifier {
    /// The backup's log, open for writing.
    disk: Arc<dyn Disk>,
    options: Options,
    /// When each file is read next. A file without an entry is due.
    due: BTreeMap<BackupFile, rt::Instant>,
    /// The description of each damaged file. It stays until the file has been read as intact.
    damage: BTreeMap<BackupFile, String>,
    /// The repair that waits for a member.
    repair: Option<(BackupFile, Repair)>,
    integrity: Integrity,
}

enum Repair {
    Base,
    Segment(Box<SegmentRewrite>, LogEnd),
}

impl BackupVerifier {
    /// Creates a verifier for which all files are due.
    #[must_use]
    pub fn new(disk: Arc<dyn Disk>, options: Options) -> Self {
        Self {
            disk,
            options,
            due: BTreeMap::new(),
            damage: BTreeMap::new(),
            repair: None,
            integrity: Integrity::Unknown,
        }
    }

    /// The result of the steps so far.
    #[must_use]
    pub fn integrity(&self) -> Integrity {
        self.integrity
    }

    /// Describes the first file that is still damaged.
    #[must_use]
    pub fn damage(&self) -> Option<&str> {
        self.damage.values().next().map(String::as_str)
    }

    /// Verifies the next file that is due, and begins its repair if it is damaged. Returns false if
    /// no file was due.
    ///
    /// `reading` is the log's directory, newly opened: an old handle could still read a file that
    /// was deleted or replaced. `log` is `None` if the damage keeps the log from being opened.
    /// Otherwise its entries must be committed, and it must not be saving a snapshot.
    ///
    /// # Errors
    /// If the disk fails in another way than by losing data.
    pub fn step(
        &mut self,
        reading: &dyn Disk,
        log: Option<&mut BackupLog>,
    ) -> Result<bool, RecoveryError> {
        assert!(self.repair.is_none(), "a repair ends before the next step");
        let files = Files::list(reading)?;
        let Some(file) = self.next_file(&files)? else {
            if self.damage.is_empty() {
                self.integrity = Integrity::Intact;
            }
            return Ok(false);
        };

        // An intact file only gets the time of its next check. The last segment is read most often,
        // because damage there would cost the newest writes.
        let is_last = file == BackupFile::Segment(files.last_segment());
        let reached = log.as_ref().map_or(0, |log| log.end().next);
        let Some(damage) = files.damage(file, reached)? else {
            self.damage.remove(&file);
            let pause = if is_last { BACKUP_VERIFY_LAST_EVERY } else { BACKUP_VERIFY_EVERY };
            self.due.insert(file, rt::now().after(pause));
            return Ok(true);
        };

        model::mark!("backup-file-found-damaged");
        tracing::warn!(damage, "a file of the backup is damaged; repairing it");
        // Damage seldom comes alone, so the earlier results no longer count.
        if self.integrity == Integrity::Intact {
            self.due.clear();
        }
        self.integrity = Integrity::Damaged;
        let is_new = self.damage.insert(file, damage).is_none();
        if let Some(log) = log {
            // The repair may fail, so the newest state must not depend on this file. New entries go
            // into a new segment, and a checkpoint covers all earlier ones.
            if is_last {
                log.seal()?;
            }
            if is_new {
                log.save_checkpoint()?;
            }
        }

        let begun = self.begin_repair(file, reading);
        self.continue_repair(file, begun);
        Ok(true)
    }

    /// Returns what the current repair needs from a member, or `None` if no repair waits.
    #[must_use]
    pub fn wanted(&self) -> Option<RepairRequest> {
        self.repair.as_ref().map(|(_, repair)| match repair {
            Repair::Base => RepairRequest::Base,
            Repair::Segment(_, end) => RepairRequest::Entries(*end),
        })
    }

    /// Continues the repair with a member's answer to `wanted`.
    pub fn receive(&mut self, bytes: Bytes) {
        let (file, repair) = self.repair.take().expect("a repair has asked for these bytes");
        let progress = match repair {
            Repair::Base => restore_base(file, &bytes, &*self.disk).map(|()| None),
            Repair::Segment(mut rewrite, _) => {
                rewrite.receive(bytes).and_then(|()| self.finish_if_complete(rewrite))
            }
        };
        self.continue_repair(file, progress);
    }

    /// Ends the repair, because no member has answered `wanted`.
    pub fn give_up(&mut self, reason: &str) {
        let (file, _) = self.repair.take().expect("a repair has asked the members");
        self.continue_repair(file, Err(RecoveryError::Other(reason.to_owned())));
    }

    /// Returns the first file that is due, in the order in which files must be repaired.
    fn next_file(&mut self, files: &Files<'_>) -> Result<Option<BackupFile>, RecoveryError> {
        if injected(Bug::BackupNotVerified) {
            return Ok(None);
        }
        let expected = files.expected()?;
        self.damage.retain(|file, _| expected.contains(file));
        // A file that has vanished is due at once, and so is the segment that has become the last.
        self.due.retain(|file, _| files.names.contains_key(file) || self.damage.contains_key(file));
        let now = rt::now();
        let last = BackupFile::Segment(files.last_segment());
        if self.due.get(&last).is_some_and(|at| *at > now.after(BACKUP_REPAIR_EVERY)) {
            self.due.remove(&last);
        }
        Ok(expected.into_iter().find(|file| self.due.get(file).is_none_or(|at| *at <= now)))
    }

    /// Begins to repair `file`. Returns `None` if the repair has needed no member, and is finished.
    fn begin_repair(
        &self,
        file: BackupFile,
        reading: &dyn Disk,
    ) -> Result<Option<Repair>, RecoveryError> {
        let files = Files::list(reading)?;
        if let BackupFile::Segment(number) = file {
            let rewrite = SegmentRewrite::begin(&files, number, self.options)?;
            return self.finish_if_complete(Box::new(rewrite));
        }
        if files.beginning()? == Some(file) {
            return Ok(Some(Repair::Base));
        }

        // Any other snapshot only saves time. The new checkpoint may already have replaced it.
        if let Some(name) = files.names.get(&file)
            && Files::list(&*self.disk)?.damage(file, 0)?.is_some()
        {
            self.disk.remove(name)?;
        }
        Ok(None)
    }

    fn finish_if_complete(
        &self,
        rewrite: Box<SegmentRewrite>,
    ) -> Result<Option<Repair>, RecoveryError> {
        match rewrite.wanted()? {
            Some(end) => Ok(Some(Repair::Segment(rewrite, end))),
            None => rewrite.finish(&*self.disk).map(|()| None),
        }
    }

    /// Keeps a repair that waits for a member, or records its end and plans the file's next check.
    /// A failed repair is only logged, because the backup must go on copying new entries.
    fn continue_repair(
        &mut self,
        file: BackupFile,
        progress: Result<Option<Repair>, RecoveryError>,
    ) {
        let result = match progress {
            Ok(Some(repair)) => {
                self.repair = Some((file, repair));
                return;
            }
            Ok(None) => self.read_back(file),
            Err(error) => Err(error),
        };
        let pause = if result.is_ok() { BACKUP_VERIFY_LAST_EVERY } else { BACKUP_REPAIR_EVERY };
        self.due.insert(file, rt::now().after(pause));
        match result {
            Ok(()) => {
                self.damage.remove(&file);
                tracing::info!(%file, "repaired a file of the backup");
            }
            Err(error) => tracing::error!(
                %file, %error,
                "cannot repair the backup, will retry; if that lasts, start one in a new directory"
            ),
        }
    }

    /// Verifies a file after its repair. A disk that has damaged a file may damage its replacement
    /// too.
    fn read_back(&self, file: BackupFile) -> Result<(), RecoveryError> {
        let files = Files::list(&*self.disk)?;
        if !files.names.contains_key(&file) {
            // It was a snapshot that the log can do without.
            return Ok(());
        }
        files.damage(file, 0)?.map_or(Ok(()), |damage| Err(RecoveryError::Damaged(damage)))
    }
}
