//! Log retention. A background task writes a base snapshot and then deletes the log segments before
//! it. It never deletes entries that Raft, a live follower or a restart still needs.
//!
//! Each member decides for its own disk, and a deletion may take three rounds. The first requests a
//! checkpoint that covers the old entries, the second asks Raft to purge them, and the third
//! deletes their segments. The history that remains must have a base snapshot from which a replay
//! can start.
//!
//! While uncompressed files wait for their compression, as after an upgrade, nothing is deleted for
//! the limit on bytes, unless the disk is full or the compression fails.
mod elapsed_time;

use crate::config::RetentionPolicy;
use crate::history::maintenance::Maintenance;
use crate::limits::{
    ALARM_INTERVAL, RETENTION_FREE_BYTES_MAX, RETENTION_FREE_PARTS, RETENTION_JUMP_DELAY,
    RETENTION_SHARE_PARTS, RETENTION_SHORTAGE_ROUNDS,
};
use crate::raft::state_machine::{Raft, SnapshotStore};
use crate::snapshot::StateSnapshot;
use crate::snapshot::rebuild::{io_error, save_base, state_at};
use crate::state::MemberState;
use crate::state::clock::ClockReading;
use crate::state::disk_alarms::DiskLevel;
use elapsed_time::ElapsedTime;
use model::revision::Millis;
use openraft_rt::WatchReceiver as _;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use store::disk::DiskSpace;
use store::history::History;
use store::log::{Log, Retention};

/// The task that keeps a member's log within its limits of age and size.
pub(crate) struct RetentionTask {
    pub(crate) shared: Arc<MemberState>,
    pub(crate) raft: Raft,
    pub(crate) log: Log,
    pub(crate) history: History,
    pub(crate) snapshots: SnapshotStore,
    pub(crate) keep: RetentionPolicy,
    /// Entries are kept for a follower that lags by at most this many entries.
    pub(crate) entries_behind: u64,
    /// What the log could have had in the recent rounds: its own bytes and the free ones.
    usable_bytes: VecDeque<(rt::Instant, u64)>,
}

impl RetentionTask {
    pub(crate) fn new(parts: &Maintenance) -> Self {
        Self {
            shared: parts.shared.clone(),
            raft: parts.raft.clone(),
            log: parts.log.clone(),
            history: parts.history.clone(),
            snapshots: parts.snapshots.clone(),
            keep: parts.tuning.keep,
            entries_behind: parts.tuning.entries_behind,
            usable_bytes: VecDeque::new(),
        }
    }

    /// Applies the retention policy and runs `maintenance` periodically while this member is
    /// healthy.
    pub(crate) async fn run(mut self, mut maintenance: Maintenance) {
        let mut elapsed = ElapsedTime::default();
        loop {
            let is_full = self.shared.disk_alarms.own() != DiskLevel::Available;
            rt::sleep(if is_full { self.keep.every.min(ALARM_INTERVAL) } else { self.keep.every })
                .await;
            if self.shared.unhealthy_reason().is_some() {
                return;
            }

            self.shared.measure_disk(&self.log).await;
            let bytes_max = self.bytes_max();
            if let Err(error) = maintenance.round().await {
                tracing::warn!(%error, "maintaining the log's old files failed, will retry");
            }
            let compressed = maintenance.compress(rt::now().after(self.keep.every)).await;
            if let Err(error) = &compressed {
                tracing::warn!(%error, "compressing an old file of the log failed, will retry");
            }
            // No history is deleted that may fit once it is compressed. A full or failing disk ends
            // the compression, and with it this wait.
            let is_shrinking = matches!(compressed, Ok(true));
            let limit = bytes_max.filter(|_| !is_shrinking);
            if let Err(error) = self.round(limit, self.since(&mut elapsed)).await {
                tracing::warn!(%error, "log retention failed, will retry: old segments are kept");
            }

            // Fetch missing history, but only for one interval, so that retention is not held up.
            let until = rt::now().after(self.keep.every);
            while rt::now() < until && self.shared.unhealthy_reason().is_none() {
                match maintenance.fetch(bytes_max).await {
                    Ok(true) => continue,
                    Ok(false) => {}
                    Err(error) => {
                        tracing::warn!(%error, "saving fetched history failed, will retry")
                    }
                }
                break;
            }
            let latency = self.log.simulated_latency();
            if !latency.is_zero() {
                rt::sleep(latency).await;
            }
        }
    }

    /// Returns the time before which entries are too old, if that is known.
    fn since(&self, elapsed: &mut ElapsedTime) -> Option<Millis> {
        let age = self.keep.age?;
        let log = ClockReading { time: self.shared.published.view().time(), at: rt::now() };
        Some(elapsed.confirmed(log, age.min(RETENTION_JUMP_DELAY))? - age)
    }

    /// The limit of the policy, or of the disk if that is lower. Space that other programs have
    /// taken only recently still counts as the log's.
    fn bytes_max(&mut self) -> Option<u64> {
        let Some(disk) = self.log.space().disk else { return self.keep.bytes };
        let now = rt::now();
        let remembered = self.keep.every * RETENTION_SHORTAGE_ROUNDS;
        self.usable_bytes.retain(|(at, _)| now.since(*at) < remembered);
        self.usable_bytes.push_back((now, self.log.bytes() + disk.free_bytes));

        let usable = self.usable_bytes.iter().map(|(_, bytes)| *bytes).max().unwrap_or(0);
        Some(bytes_on_disk(disk, usable).min(self.keep.bytes.unwrap_or(u64::MAX)))
    }

    /// Deletes old segments while the log exceeds `bytes_max`, and those from before `since`.
    ///
    /// Only entries that Raft has purged may be deleted, and Raft purges in the background. So a
    /// round asks for the purge of all that exceeds the limits, and deletes only what is purged
    /// already. Later rounds delete the rest.
    async fn round(&self, bytes_max: Option<u64>, since: Option<Millis>) -> io::Result<()> {
        // Find where the log would begin if only the limits counted.
        let wish = Retention { needed_from: u64::MAX, bytes_max, since };
        let Some((end, _)) = self.log.surplus(&wish) else { return Ok(()) };
        let first_unpurged = self.log.purged().map_or(0, |purged| purged.index + 1);
        if let Some(upto) = end.checked_sub(1)
            && end > first_unpurged
        {
            self.release(upto).await?;
        }

        // Find where it can begin now. The deletion rebuilds and saves the state there, so it runs
        // on a blocking thread.
        let Some((cut, bytes)) =
            self.log.surplus(&Retention { needed_from: first_unpurged, ..wish })
        else {
            return Ok(());
        };
        let log = self.log.clone();
        let history = self.history.clone();
        let newest = self.snapshots.newest();
        let retired = rt::blocking("retire", move || {
            // A base snapshot is as large as the state, so write one only if at least as many bytes
            // are freed.
            if bytes < history.base_size().map_err(io_error)?.stored_bytes {
                return Ok(0);
            }
            delete_old_segments(
                &log,
                &history,
                newest.as_ref(),
                &Retention { needed_from: cut, ..wish },
            )
        });
        let deleted = retired
            .await
            .map_err(|_| io::Error::other("the task that deletes old segments was stopped"))??;

        if deleted > 0 {
            model::mark!("old-segments-deleted");
            let first = self.history.oldest();
            tracing::info!(
                segments = deleted, %first,
                "deleted old log segments; revisions before `first` can no longer be read"
            );
        }
        Ok(())
    }

    /// Asks Raft to purge the entries up to `upto`. If no checkpoint covers them yet, requests one,
    /// and a later round purges.
    async fn release(&self, upto: u64) -> io::Result<()> {
        let (covered, slowest) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let last = metrics.last_log_index.unwrap_or(0);
            let matched = metrics.replication.iter().flatten().map(|(_, matched)| matched.as_ref());
            let matched = matched.map(|matched| matched.map_or(0, |matched| matched.index));
            // A follower that lags further gets a snapshot, so it cannot hold retention back.
            let near =
                matched.filter(|matched| matched.saturating_add(self.entries_behind) >= last);
            (
                metrics.snapshot.is_some_and(|made| made.index >= upto),
                near.min().unwrap_or(u64::MAX),
            )
        };
        if covered {
            model::mark!("purge-held-back-by-slow-follower", if slowest < upto);
            self.raft.trigger().purge_log(upto.min(slowest)).await.map_err(io::Error::other)
        } else {
            self.snapshots.request_checkpoint();
            self.raft.trigger().snapshot().await.map_err(io::Error::other)
        }
    }
}

/// How large the log may be on a disk of which it could use `usable_bytes`.
fn bytes_on_disk(disk: DiskSpace, usable_bytes: u64) -> u64 {
    let kept_free = RETENTION_FREE_BYTES_MAX.min(disk.total_bytes / RETENTION_FREE_PARTS);
    usable_bytes.saturating_sub(kept_free).max(disk.total_bytes / RETENTION_SHARE_PARTS)
}

/// Writes a base snapshot at the new start of the log, then deletes the segments before it.
fn delete_old_segments(
    log: &Log,
    history: &History,
    newest: Option<&StateSnapshot>,
    retention: &Retention,
) -> io::Result<usize> {
    let bases = history.base_indexes();
    if let Some(last) = retention.needed_from.checked_sub(1).filter(|last| !bases.contains(last)) {
        match state_at(log, history, newest, last).and_then(|state| save_base(history, &state)) {
            Ok(()) => {}
            // The disk may be full, or the entries damaged.
            Err(error) if bases.last() > Some(&last) => tracing::warn!(
                %error,
                "writing a base snapshot failed; the history will begin at the next one"
            ),
            Err(error) => return Err(error),
        }
    }
    history.delete_old_segments(log, retention).map_err(io_error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_leaves_a_part_of_the_disk_free_but_keeps_its_share() {
        let gib = |total: u64, usable: u64| {
            bytes_on_disk(DiskSpace { total_bytes: total << 30, free_bytes: 0 }, usable << 30) >> 30
        };
        assert_eq!([gib(20, 15), gib(20, 1), gib(1_000, 500)], [11, 2, 492]);
    }
}
