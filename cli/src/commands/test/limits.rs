//! The counts and waits of `rutter test`.
use std::time::Duration;

/// The nodes of one cluster. They all run in this process.
pub(super) const NODES_MAX: i64 = 1_000;
/// How often a condition is checked.
pub(super) const POLL: Duration = Duration::from_millis(100);
/// How long nodes may take to become ready, and a controller to open its first watch.
pub(super) const START_MAX: Duration = Duration::from_secs(120);
/// A controller has started when it has opened no further watch for so long.
pub(super) const START_QUIET: Duration = Duration::from_secs(1);
/// The first and the longest pause before a controller that has exited starts again.
pub(super) const RESTART_FIRST: Duration = Duration::from_secs(1);
pub(super) const RESTART_MAX: Duration = Duration::from_secs(30);
/// How long a command may take to end after SIGTERM.
pub(super) const GRACE_SECONDS: u32 = 5;
/// How long a write or a watch is delayed.
pub(super) const DELAY: Duration = Duration::from_secs(3);
/// Pieces of a watch's response that are this close count as one burst of changes.
pub(super) const BURST_PAUSE: Duration = Duration::from_millis(300);
/// The pieces that a delayed watch holds. Further ones wait in the server.
pub(super) const HELD_PIECES_MAX: usize = 1_024;
/// The runs without faults, and the runs in which a finding must appear.
pub(super) const REPEATS: usize = 3;
/// The further runs without faults, if the first ones disagree.
pub(super) const FURTHER_REPEATS: usize = 4;
/// The pause between the starts of those runs.
pub(super) const STAGGER: Duration = Duration::from_secs(2);
/// Only so many of the requests with one verb and resource get faults.
pub(super) const OCCURRENCES_MAX: u32 = 8;
/// How often the progress is printed.
pub(super) const PROGRESS_EVERY: Duration = Duration::from_secs(10);
/// The differences of one finding that are shown, the writes for each, and the letters of a value.
pub(super) const DIFFERENCES_MAX: usize = 4;
pub(super) const WRITES_MAX: usize = 4;
pub(super) const VALUE_CHARS_MAX: usize = 60;
/// The newest changes of a run that are searched for those writes.
pub(super) const CHANGES_MAX: usize = 20_000;
