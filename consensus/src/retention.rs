//! Log retention. A background task writes a base snapshot and then deletes the log segments before
//! it. It never deletes entries that Raft, a live follower or a restart still needs.
mod elapsed_time;

use crate::config::RetentionPolicy;
use crate::limits::RETENTION_JUMP_DELAY;
use crate::raft::state_machine::{Raft, SnapshotStore};
use crate::snapshot::StateSnapshot;
use crate::snapshot::rebuild::{io_error, save_base, state_at};
use crate::state::MemberState;
use crate::state::clock::ClockReading;
use elapsed_time::ElapsedTime;
use model::revision::Millis;
use openraft_rt::WatchReceiver as _;
use std::io;
use std::sync::Arc;
use store::history::History;
use store::log::error::LogError;
use store::log::{Log, Retention};

pub(crate) struct RetentionTask {
    pub(crate) shared: Arc<MemberState>,
    pub(crate) raft: Raft,
    pub(crate) log: Log,
    pub(crate) history: History,
    pub(crate) snapshots: SnapshotStore,
    pub(crate) keep: RetentionPolicy,
    /// Entries are kept for a follower that lags by at most this many entries.
    pub(crate) entries_behind: u64,
}

impl RetentionTask {
    /// Applies the retention policy periodically while this member is healthy.
    pub(crate) async fn run(self) {
        let mut elapsed = ElapsedTime::default();
        while self.shared.unhealthy_reason().is_none() {
            rt::sleep(self.keep.every).await;
            if let Err(error) = self.round(self.since(&mut elapsed)).await {
                tracing::warn!(%error, "log retention failed, will retry: old segments are kept");
                if let Some(error) =
                    error.get_ref().and_then(|error| error.downcast_ref::<LogError>())
                {
                    self.shared.check_damage(error);
                }
            }
        }
    }

    /// Returns the time before which entries are too old, if that is known.
    fn since(&self, elapsed: &mut ElapsedTime) -> Option<Millis> {
        let age = self.keep.age?;
        let log = ClockReading { time: self.shared.published.view().time(), at: rt::now() };
        Some(elapsed.confirmed(log, age.min(RETENTION_JUMP_DELAY))? - age)
    }

    async fn round(&self, since: Option<Millis>) -> io::Result<()> {
        let wish = Retention { needed_from: u64::MAX, bytes_max: self.keep.bytes, since };
        let Some((end, _)) = self.log.surplus(&wish) else { return Ok(()) };
        let free = self.log.purged().map_or(0, |purged| purged.index + 1);
        if let Some(upto) = end.checked_sub(1).filter(|_| end > free) {
            self.release(upto).await?;
        }
        let Some((cut, bytes)) = self.log.surplus(&Retention { needed_from: free, ..wish }) else {
            return Ok(());
        };
        let (log, history, newest) =
            (self.log.clone(), self.history.clone(), self.snapshots.newest());
        let retired = rt::blocking("retire", move || {
            // A base snapshot is as large as the state, so write one only if at least as many bytes
            // are freed.
            if bytes < history.base_bytes().map_err(io_error)? {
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
        rt::sleep(self.log.simulated_latency()).await;
        if deleted > 0 {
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
            let there =
                matched.filter(|matched| matched.saturating_add(self.entries_behind) >= last);
            (
                metrics.snapshot.is_some_and(|made| made.index >= upto),
                there.min().unwrap_or(u64::MAX),
            )
        };
        if covered {
            self.raft.trigger().purge_log(upto.min(slowest)).await.map_err(io::Error::other)
        } else {
            self.snapshots.request_checkpoint();
            self.raft.trigger().snapshot().await.map_err(io::Error::other)
        }
    }
}

/// Writes a base snapshot at the new start of the log, then deletes the segments before it.
fn delete_old_segments(
    log: &Log,
    history: &History,
    newest: Option<&StateSnapshot>,
    retention: &Retention,
) -> io::Result<usize> {
    if let Some(last) = retention.needed_from.checked_sub(1) {
        let base = history.base_before(last).map_err(io_error)?;
        if base.is_none_or(|base| base.state.view().index() != last) {
            save_base(history, &state_at(log, history, newest, last)?)?;
        }
    }
    history.delete_old_segments(log, retention).map_err(io_error)
}
