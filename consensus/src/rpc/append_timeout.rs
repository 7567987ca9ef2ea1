//! Computes the timeout of an append from the bytes in flight before it. With a fixed timeout,
//! large appends over a slow network would be repeated without end, and a lagging follower would
//! never catch up.
use crate::limits::{APPEND_BYTES_A_SECOND_MIN, APPEND_WAIT_MAX};
use crate::types::{Entry, Payload};
use model::injected_bugs::{Bug, injected};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Counts the bytes of the appends in flight to one member. Clones share the counter.
#[derive(Clone, Default)]
pub(crate) struct InFlightAppends(Arc<AtomicU64>);

/// One append. It counts as in flight until it is dropped.
pub(crate) struct InFlightAppend {
    in_flight: InFlightAppends,
    bytes: u64,
    /// The timeout, for the network and the follower's disk.
    pub(crate) limit: Duration,
}

impl InFlightAppends {
    /// Counts an append of these entries as in flight, and computes its timeout.
    pub(crate) fn load(&self, entries: &[Entry]) -> InFlightAppend {
        let bytes = entries.iter().map(record_bytes).sum();
        let before = self.0.fetch_add(bytes, Ordering::Relaxed);
        let limit = APPEND_WAIT_MAX
            + Duration::from_millis((before + bytes) * 1_000 / APPEND_BYTES_A_SECOND_MIN);
        model::mark!("append-timeout-doubled-by-size", if limit > 2 * APPEND_WAIT_MAX);
        let limit = if injected(Bug::AppendTimeoutFixed) { APPEND_WAIT_MAX } else { limit };
        InFlightAppend { in_flight: self.clone(), bytes, limit }
    }
}

impl Drop for InFlightAppend {
    fn drop(&mut self) {
        self.in_flight.0.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// Returns the size of an entry's commands. Raft's own entries are too small to count.
fn record_bytes(entry: &Entry) -> u64 {
    match &entry.payload {
        Payload::Normal(record) => record.bytes.len() as u64,
        Payload::Blank | Payload::Membership(_) => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Record, log_id};
    use model::revision::Millis;

    #[test]
    fn the_append_timeout_grows_with_the_bytes_in_flight() {
        let entry = |bytes: usize| Entry {
            log_id: log_id(1, 1),
            payload: Payload::Normal(Record { time: Millis(0), bytes: vec![0; bytes].into() }),
        };
        let in_flight = InFlightAppends::default();
        let second = usize::try_from(APPEND_BYTES_A_SECOND_MIN).expect("it fits");
        assert_eq!(in_flight.load(&[]).limit, APPEND_WAIT_MAX);
        let first = in_flight.load(&[entry(second), entry(second)]);
        assert_eq!(first.limit, APPEND_WAIT_MAX + Duration::from_secs(2));
        let second = in_flight.load(&[entry(second)]);
        assert_eq!(second.limit, APPEND_WAIT_MAX + Duration::from_secs(3));
        drop((first, second));
        assert_eq!(in_flight.load(&[]).limit, APPEND_WAIT_MAX, "nothing is in flight");
    }
}
