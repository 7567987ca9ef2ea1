//! Limits the rate of entries that no client waits for. An entry costs as much CPU time as a dozen
//! commands, so a busy leader collects those of controllers and nodes for a moment.
use crate::limits::{PACED_ENTRIES_BURST, PACED_ENTRY_INTERVAL};

/// A token bucket that never holds a debt.
#[derive(Default)]
pub(super) struct EntryPace {
    /// When the bucket is full again.
    full_at: Option<rt::Instant>,
}

impl EntryPace {
    /// Takes one token for an entry. A client's entry is sent even if the bucket is empty, and then
    /// causes no longer pause for later entries.
    pub(super) fn count_entry(&mut self, now: rt::Instant) {
        let next = self.full_at.map_or(now, |at| at.max(now)).after(PACED_ENTRY_INTERVAL);
        self.full_at = Some(next.min(now.after(PACED_ENTRY_INTERVAL * PACED_ENTRIES_BURST)));
    }

    /// How long the next entry waits.
    pub(super) fn pause(&self, now: rt::Instant) -> std::time::Duration {
        let missing = self.full_at.map(|at| at.since(now)).unwrap_or_default();
        missing.saturating_sub(PACED_ENTRY_INTERVAL * (PACED_ENTRIES_BURST - 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_wait_only_after_a_burst_and_at_most_one_interval() {
        let mut pace = EntryPace::default();
        let now = rt::Instant(0);
        for _ in 0..PACED_ENTRIES_BURST {
            assert!(pace.pause(now).is_zero());
            pace.count_entry(now);
        }
        for _ in 0..1_000 {
            assert_eq!(pace.pause(now), PACED_ENTRY_INTERVAL);
            pace.count_entry(now);
        }
        assert!(pace.pause(now.after(PACED_ENTRY_INTERVAL)).is_zero());
    }
}
