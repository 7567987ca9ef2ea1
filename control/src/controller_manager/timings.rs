//! Keeps the durations of the scheduler's newest decisions, for `/rutter/v1/decisions`.
use crate::limits::DECISION_TIMINGS_KEPT;
use model::revision::Revision;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// One decision of the scheduler.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct DecisionTiming {
    /// The revision of the view.
    pub read: Revision,
    pub commands: usize,
    /// Elapsed time in microseconds. It includes the time in which the thread waited for a core.
    pub micros: u64,
}

/// The scheduler's newest decisions. Clones share their list.
#[derive(Clone, Debug, Default)]
pub struct SchedulerTimings(Arc<Mutex<VecDeque<DecisionTiming>>>);

impl SchedulerTimings {
    pub(super) fn record(&self, read: Revision, commands: usize, took: Duration) {
        let mut timings = self.0.lock();
        if timings.len() == DECISION_TIMINGS_KEPT {
            timings.pop_front();
        }
        timings.push_back(DecisionTiming {
            read,
            commands,
            micros: took.as_micros().try_into().unwrap_or(u64::MAX),
        });
    }

    /// Returns the decisions on views after `revision`, oldest first.
    pub(crate) fn after(&self, revision: Revision) -> Vec<DecisionTiming> {
        let timings = self.0.lock();
        timings.iter().filter(|timing| timing.read > revision).copied().collect()
    }
}
