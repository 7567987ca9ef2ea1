//! The counts and waits of `rutter test`.
use std::time::Duration;

/// The nodes of one cluster. They all run in this process.
pub const NODES_MAX: i64 = 1_000;
/// How often a condition is checked.
pub(crate) const POLL: Duration = Duration::from_millis(100);
/// How long nodes may take to become ready, and a controller to open its first watch.
pub(crate) const START_MAX: Duration = Duration::from_secs(120);
/// A controller has started when it has opened no further watch for so long.
pub(crate) const START_QUIET: Duration = Duration::from_secs(1);
/// The first and the longest pause before a controller that has exited starts again.
pub(crate) const RESTART_FIRST: Duration = Duration::from_secs(1);
pub(crate) const RESTART_MAX: Duration = Duration::from_secs(30);
/// How long a command may take to end after SIGTERM.
pub(crate) const GRACE_SECONDS: u32 = 5;
/// How long a write or a watch is delayed.
pub(crate) const DELAY: Duration = Duration::from_secs(3);
/// Pieces of a watch's response that are this close count as one burst of changes.
pub(crate) const BURST_PAUSE: Duration = Duration::from_millis(300);
/// The pieces that a delayed watch holds. Further ones wait in the server.
pub(crate) const HELD_PIECES_MAX: usize = 1_024;
/// The runs without faults, and the runs in which a finding must appear.
pub const REPEATS: usize = 3;
/// The further runs without faults, if the first ones disagree.
pub(crate) const FURTHER_REPEATS: usize = 4;
/// The pause between the starts of those runs.
pub(crate) const STAGGER: Duration = Duration::from_secs(2);
/// Only so many of the requests with one verb and resource get faults.
pub(crate) const OCCURRENCES_MAX: u32 = 8;
/// How often the progress is reported.
pub(crate) const PROGRESS_EVERY: Duration = Duration::from_secs(10);
/// The writes that a finding shows for each difference, and the letters of a value.
pub(crate) const WRITES_MAX: usize = 4;
pub(crate) const VALUE_CHARS_MAX: usize = 60;
/// The newest changes of a run that are searched for those writes.
pub(crate) const CHANGES_MAX: usize = 20_000;
