//! Keeps damage to old files from costing more than their history. It writes regular checkpoints
//! and base snapshots, verifies old files, and fetches what is missing from other members. It also
//! compresses the old files.
//!
//! A member with new entries writes a checkpoint about every ten minutes and seals its segment each
//! hour, and does both when it stops cleanly. So it needs no sealed segment before its checkpoint
//! to start. Damage in such a segment costs the rest of that segment. A base snapshot is also saved
//! after damage was found, so that the lost history ends there.
//!
//! In a cluster with format 3, each round compresses sealed segments, fetched entries and base
//! snapshots, the newest first, and a recording does the same. A member compresses nothing while
//! its disk is full.
use crate::config::Tuning;
use crate::history::fetch::Fetcher;
use crate::limits::{BASE_INTERVAL_FACTOR, VERIFY_ROUND_BYTES};
use crate::raft::state_machine::{Raft, SnapshotStore};
use crate::snapshot::rebuild::{blocking, io_error, save_base};
use crate::state::MemberState;
use crate::state::disk_alarms::DiskLevel;
use openraft_rt::WatchReceiver as _;
use std::io;
use std::sync::Arc;
use store::history::History;
use store::log::Log;

/// The regular work on a member's old files. The retention task runs it, so that no file is deleted
/// meanwhile.
pub(crate) struct Maintenance {
    pub(crate) me: u64,
    pub(crate) shared: Arc<MemberState>,
    pub(crate) raft: Raft,
    pub(crate) log: Log,
    pub(crate) history: History,
    pub(crate) snapshots: SnapshotStore,
    pub(crate) tuning: Tuning,
    pub(crate) fetcher: Fetcher,
    pub(crate) schedule: Schedule,
}

/// What is due next.
pub(crate) struct Schedule {
    seal_at: rt::Instant,
    /// The index of the newest checkpoint, and the time at which it is replaced.
    checkpoint: (u64, rt::Instant),
    verification_at: rt::Instant,
    /// The files that the current verification has not read yet, with their sizes.
    unverified: Vec<(OldFile, u64)>,
}

enum OldFile {
    Entries(String),
    Base(u64),
}

impl Schedule {
    pub(crate) fn new(tuning: &Tuning) -> Self {
        let now = rt::now();
        Self {
            seal_at: now.after(tuning.seal_every),
            checkpoint: (0, now.after(tuning.checkpoint_every)),
            verification_at: now,
            unverified: Vec::new(),
        }
    }
}

impl Maintenance {
    /// Does what is due, and verifies some old files.
    pub(crate) async fn round(&mut self) -> io::Result<()> {
        self.verify().await?;
        if self.shared.disk_alarms.own() != DiskLevel::Available {
            return Ok(());
        }

        // A start needs an intact active segment, and a checkpoint after all damaged entries. So
        // damage makes both due at once.
        let reader = self.log.reader();
        let damaged = reader.last_damaged().map(|(last, _)| last.index);
        let is_due = rt::now() >= self.schedule.seal_at && self.log.has_unsealed_entries();
        if is_due || reader.is_active_segment_damaged() || damaged > Some(self.snapshots.index()) {
            self.schedule.seal_at = rt::now().after(self.tuning.seal_every);
            self.snapshots.seal_and_checkpoint(&self.raft, &self.shared).await?;
        } else if self.is_checkpoint_old() || self.shared.sizes.is_checkpoint_outdated() {
            self.snapshots.request_checkpoint();
            self.raft.trigger().snapshot().await.map_err(io::Error::other)?;
        }

        self.save_base_if_due(damaged).await?;
        // A follower that needs the damaged entries then gets a snapshot.
        if let Some(last) =
            damaged.filter(|last| self.log.purged().is_none_or(|at| at.index < *last))
        {
            self.raft.trigger().purge_log(last).await.map_err(io::Error::other)?;
        }
        Ok(())
    }

    /// Whether the newest checkpoint has reached its age limit, and entries have been applied
    /// since.
    fn is_checkpoint_old(&mut self) -> bool {
        let newest = self.snapshots.index();
        let (index, due) = &mut self.schedule.checkpoint;
        if std::mem::replace(index, newest) != newest {
            *due = rt::now().after(self.tuning.checkpoint_every);
        }
        rt::now() >= *due && self.shared.applied.reached() > newest
    }

    /// Compresses old files until none is left, or the time `until` has come. Returns whether it
    /// has stopped only for lack of time.
    pub(crate) async fn compress(&self, until: rt::Instant) -> io::Result<bool> {
        // A file and its compressed copy exist together for a moment.
        if self.shared.disk_alarms.own() != DiskLevel::Available {
            return Ok(false);
        }
        let format = self.shared.published.view().cluster().format;
        if self.history.next_uncompressed(format).is_none() {
            return Ok(false);
        }
        let history = self.history.clone();
        blocking("compress", move || {
            while let Some(file) = history.next_uncompressed(format) {
                history.compress(file).map_err(io_error)?;
                if rt::now() >= until {
                    return Ok(history.next_uncompressed(format).is_some());
                }
            }
            Ok(false)
        })
        .await
    }

    /// Fetches one missing file. Returns whether there may be more to fetch at once.
    pub(crate) async fn fetch(&mut self, bytes_max: Option<u64>) -> io::Result<bool> {
        if self.shared.disk_alarms.own() != DiskLevel::Available {
            return Ok(false);
        }
        let membership = self.raft.metrics().borrow_watched().membership_config.clone();
        let others: Vec<u64> = membership.voter_ids().filter(|id| *id != self.me).collect();
        self.fetcher.step(&others, bytes_max).await
    }

    /// Verifies the next few old files. A pass over all files takes many rounds, so that each round
    /// reads only about `VERIFY_ROUND_BYTES`.
    async fn verify(&mut self) -> io::Result<()> {
        let schedule = &mut self.schedule;
        if schedule.unverified.is_empty() && rt::now() >= schedule.verification_at {
            schedule.verification_at = rt::now().after(self.tuning.verify_every);
            let base_bytes =
                self.history.base_size().map_or(VERIFY_ROUND_BYTES, |size| size.content_bytes);
            let bases = self.history.base_indexes().into_iter();
            let bases = bases.map(|index| (OldFile::Base(index), base_bytes));
            let files = self.log.reader().sealed_files().into_iter();
            let files = files.map(|(name, bytes)| (OldFile::Entries(name), bytes));
            schedule.unverified = bases.chain(files).rev().collect();
        }
        let mut files = Vec::new();
        let mut bytes = 0;
        let history = self.history.clone();
        while bytes < VERIFY_ROUND_BYTES
            && let Some((file, size)) = schedule.unverified.pop()
        {
            files.push(file);
            bytes += size;
        }
        if files.is_empty() && !history.has_damaged_bases() {
            return Ok(());
        }

        blocking("verify", move || {
            for file in files {
                match file {
                    OldFile::Entries(name) => {
                        history.reader().verify(&name).map_err(io::Error::other)?
                    }
                    OldFile::Base(index) => history.verify_base(index).map_err(io_error)?,
                }
            }
            history.delete_damaged_bases().map_err(io_error)
        })
        .await
    }

    /// Saves the newest checkpoint as a base snapshot, from which history goes on after damage.
    /// `damaged` is the last entry that is known to be damaged.
    async fn save_base_if_due(&self, damaged: Option<u64>) -> io::Result<()> {
        let index = self.snapshots.index();
        let base = self.history.base_indexes().pop();
        if index <= base.unwrap_or(0) {
            return Ok(());
        }

        // Without a new snapshot, no replay could start at all, or pass the damaged entries.
        let lacks_start = base.is_none() && self.log.reader().start() > 0;
        let passes_damage = damaged.is_some_and(|last| base < Some(last) && last <= index);
        let is_needed = lacks_start || passes_damage;

        // Any other snapshot waits until it is small compared with the entries since the last one.
        let since_base = self.log.uncompressed_bytes_from(base.map_or(0, |base| base + 1));
        let log_bytes = since_base.saturating_sub(self.log.uncompressed_bytes_from(index + 1));
        let base_bytes = self.history.base_size().map_err(io_error)?.content_bytes;
        let base_bytes = base_bytes.max(self.shared.sizes.total_bytes()).max(1);
        if !is_needed && log_bytes < BASE_INTERVAL_FACTOR * base_bytes {
            return Ok(());
        }

        let Some(newest) = self.snapshots.newest() else { return Ok(()) };
        let history = self.history.clone();
        blocking("base", move || save_base(&history, &newest)).await
    }
}
