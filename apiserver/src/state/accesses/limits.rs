//! The limits of the record of accesses.
use debugger::changes::accesses::stored::LONGEST_WINDOW;
use std::time::Duration;

/// How often the same read of a Secret is recorded before its repetitions are summarized. An
/// operator repeats it all day, and a second read shows nothing new.
pub(super) const EXACT_READS_MAX: usize = 3;
/// The same for an exec or a token, of which each one counts.
pub(super) const EXACT_ACTS_MAX: usize = 32;
/// After that, each record stands for the repetitions during the next of these times.
pub(super) const REPETITION_WINDOWS: [Duration; 5] = [
    Duration::from_mins(1),
    Duration::from_mins(10),
    Duration::from_hours(1),
    Duration::from_hours(6),
    LONGEST_WINDOW,
];
/// An access that was not repeated for this long after its window counts as new again.
pub(super) const REPETITION_MEMORY: Duration = Duration::from_hours(1);
/// The objects that are told apart for one user and one act. Further accesses are recorded for
/// their namespaces, and after as many of those for the whole cluster.
pub(super) const NAMED_OBJECTS_MAX: usize = 256;
/// The accesses of all users whose repetitions are remembered.
pub(super) const REMEMBERED_MAX: usize = 32_768;
/// The accesses that wait for the log. Further ones are dropped, and leave a gap in the record.
pub(super) const WAITING_MAX: usize = 8_192;
/// The accesses of one write.
pub(super) const BATCH_ACCESSES_MAX: usize = 256;
/// The pause after a write. It doubles while accesses keep coming, so that they share writes.
pub(super) const WRITE_PAUSE_MIN: Duration = Duration::from_millis(25);
pub(super) const WRITE_PAUSE_MAX: Duration = Duration::from_secs(2);
/// How long a request waits for the log to have the accesses so far. It then goes on all the same.
pub(super) const FLUSH_WAIT_MAX: Duration = Duration::from_secs(1);
