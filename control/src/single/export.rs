//! Writes one period of a cluster's log or of a recording as a log of its own.
use super::sole_member::RECORDING;
use crate::directory::recovery::log_options;
use crate::submit::Actor;
pub use consensus::{LogPeriod, PeriodEdits, PeriodEnd, RecoveryError};
use model::recording::{self, RECORDER};
use serde_json::json;
use std::sync::Arc;
use store::disk::memory::MemoryDisk;
use store::log::Log;

/// Returns the files of a log with `period`. The call blocks.
///
/// # Errors
/// If the period cannot be read.
pub fn write(period: &LogPeriod, edits: &mut PeriodEdits<'_>) -> Result<MemoryDisk, RecoveryError> {
    // The recorder may have learned only after the period that it had missed changes within it.
    let last = period.last();
    let known = last.recording().unwrap_or_default();
    let mut complete = known.clone();
    for gap in period.newest().recording().unwrap_or_default().gaps_before(last.time()) {
        if !known.gaps.contains(&gap) && period.newest().index() > last.index() {
            complete.add_gap(gap);
        }
    }
    let mut writes = Vec::new();
    if complete != known {
        let current = last.cluster_object(recording::NAME);
        let write = model::cluster::write(recording::NAME, json!(complete), current);
        writes.push(write.map_err(|error| RecoveryError::Other(error.to_string()))?);
    }

    let closing =
        Actor { actor: RECORDER, agent: "rutter export" }.command(last.revision(), writes);
    let disk = MemoryDisk::default();
    period.write(&Log::open(Arc::new(disk.clone()), log_options(RECORDING))?, edits, closing)?;
    Ok(disk)
}
