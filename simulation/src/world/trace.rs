//! The trace of a run: a rolling digest of all events, periodic checkpoints, and the last events.
//!
//! Equal seeds must give equal digests. If they do not, the checkpoints locate the first
//! difference.
use crate::world::clock::Nanos;
use std::collections::VecDeque;
use std::fmt;

/// A simulated host: a member, a worker, a client, or the harness.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Node(pub u16);

/// Events between two checkpoints.
pub const CHECKPOINT_EVENTS: u64 = 1_000;
/// The number of recent events that are kept.
const LINES_KEPT: usize = 400;

/// One event. It is formatted only when it is displayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceEvent {
    pub number: u64,
    pub time: Nanos,
    pub node: Node,
    pub what: &'static str,
    pub a: u64,
    pub b: u64,
}

impl fmt::Display for TraceEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.time / 1_000_000_000;
        let nanos = self.time % 1_000_000_000;
        write!(
            f,
            "#{} {seconds}.{nanos:09} node {} {} {:x} {:x}",
            self.number, self.node.0, self.what, self.a, self.b
        )
    }
}

/// The rolling digest.
#[derive(Clone, Debug, Default)]
pub struct Trace {
    digest: u64,
    count: u64,
    checkpoints: Vec<u64>,
    last: VecDeque<TraceEvent>,
    /// Events after this time do not replace the last ones, so that a report can show those.
    pub last_until: Option<Nanos>,
    /// Keeps up to `CHECKPOINT_EVENTS` events after this event number, to examine a difference in a
    /// second run.
    pub window: Option<u64>,
    windowed: Vec<TraceEvent>,
}

impl Trace {
    /// Adds an event.
    pub fn note(&mut self, time: Nanos, node: Node, what: &'static str, a: u64, b: u64) {
        self.count += 1;
        self.digest = mix(self.digest ^ hash(what.as_bytes()));
        for word in [time, u64::from(node.0), a, b] {
            self.digest = mix(self.digest.rotate_left(23) ^ word);
        }
        if self.count.is_multiple_of(CHECKPOINT_EVENTS) {
            self.checkpoints.push(self.digest);
        }
        let line = TraceEvent { number: self.count, time, node, what, a, b };
        if self.last_until.is_none_or(|end| time <= end) {
            if self.last.len() == LINES_KEPT {
                self.last.pop_front();
            }
            self.last.push_back(line);
        }
        if self.window.is_some_and(|start| self.count > start)
            && (self.windowed.len() as u64) < CHECKPOINT_EVENTS
        {
            self.windowed.push(line);
        }
    }

    /// Returns the digest of everything so far.
    #[must_use]
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// Returns how many events there were.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns the last events of one node, oldest first.
    pub fn last_of(&self, node: Node) -> impl Iterator<Item = &TraceEvent> {
        self.last.iter().filter(move |line| line.node == node)
    }

    /// Returns the events kept for `window`.
    #[must_use]
    pub fn windowed(&self) -> &[TraceEvent] {
        &self.windowed
    }

    /// Returns the event number of the last common checkpoint, or `None` if the traces are equal.
    #[must_use]
    pub fn last_common_checkpoint(&self, other: &Self) -> Option<u64> {
        if self.digest == other.digest && self.count == other.count {
            return None;
        }
        let equal =
            self.checkpoints.iter().zip(&other.checkpoints).take_while(|(a, b)| a == b).count();
        Some(equal as u64 * CHECKPOINT_EVENTS)
    }
}

/// Returns the 64-bit FNV-1a hash, for short texts and message bytes in the trace.
#[must_use]
pub fn hash(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3)
    })
}

fn mix(word: u64) -> u64 {
    let word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ (word >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(change: u64) -> Trace {
        let mut trace = Trace { window: Some(2_000), ..Trace::default() };
        for number in 0..5_000 {
            trace.note(number * 10, Node(1), "event", number, u64::from(number == change));
        }
        trace
    }

    #[test]
    fn the_first_difference_is_found() {
        assert_eq!(run(9_999).last_common_checkpoint(&run(9_999)), None);
        let one = run(9_999);
        let two = run(2_345);
        assert_eq!(one.last_common_checkpoint(&two), Some(2_000));
        let first =
            one.windowed().iter().zip(two.windowed()).find(|(a, b)| a != b).map(|(a, _)| a.number);
        assert_eq!(first, Some(2_346));
        assert_eq!(one.last_of(Node(1)).count(), LINES_KEPT);
    }
}
