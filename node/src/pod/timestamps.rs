//! Converts between the agent's monotonic time and the wall-clock timestamps of the runtime and of
//! a pod's status. Pure.
//!
//! A timestamp is converted once, when the agent first sees it. So a back-off or a deadline that
//! counts from it keeps its length when the wall clock is set. Only an agent that starts under a
//! wrong clock misjudges how long its pods have run.
use crate::limits::TIMESTAMP_AGE_SLACK;
use model::revision::Millis;
use std::collections::{BTreeMap, BTreeSet};

/// The wall clock minus the monotonic clock, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WallOffset(pub i64);

impl WallOffset {
    /// Returns the timestamp for a monotonic time.
    #[must_use]
    pub fn wall(self, time: Millis) -> Millis {
        Millis(time.0.saturating_add_signed(self.0))
    }
}

/// The timestamps of one pod.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Timestamps {
    pub offset: WallOffset,
    /// The monotonic time of each timestamp.
    known: BTreeMap<Millis, Millis>,
    /// The time of the last complete update. An unknown timestamp cannot be much older.
    updated: Option<Millis>,
}

impl Timestamps {
    /// Returns the monotonic time of a timestamp.
    #[must_use]
    pub fn monotonic(&self, timestamp: Millis) -> Millis {
        let by_offset = || Millis(timestamp.0.saturating_add_signed(-self.offset.0));
        self.known.get(&timestamp).copied().unwrap_or_else(by_offset)
    }

    /// Converts a timestamp unless it is known. `offset` must be current.
    pub fn add(&mut self, timestamp: Millis, now: Millis) {
        let oldest = self.updated.map_or(Millis::EPOCH, |updated| updated - TIMESTAMP_AGE_SLACK);
        let time = self.monotonic(timestamp).max(oldest).min(now);
        self.known.entry(timestamp).or_insert(time);
    }

    /// Converts all timestamps that the pod has now, and forgets the others.
    pub fn update(&mut self, all: &BTreeSet<Millis>, now: Millis) {
        self.known.retain(|timestamp, _| all.contains(timestamp));
        for timestamp in all {
            self.add(*timestamp, now);
        }
        self.updated = Some(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_jump_of_the_wall_clock_moves_no_timestamp_beyond_the_last_update() {
        let old = Millis(1_000_000);
        let new = Millis(1_105_000);
        for (jump, expected) in [(0, 205_000), (-900_000, 210_000), (900_000, 198_000)] {
            let mut times = Timestamps { offset: WallOffset(900_000), ..Timestamps::default() };
            times.update(&[old].into(), Millis(200_000));
            times.offset.0 += jump;
            times.update(&[old, new].into(), Millis(210_000));

            assert_eq!(times.monotonic(old), Millis(100_000));
            assert_eq!(times.monotonic(new), Millis(expected), "{jump}");
        }
    }
}
