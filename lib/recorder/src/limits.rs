//! The recorder's queues, waits and retries.
use std::time::Duration;

/// How long a change waits for earlier changes of other resources.
pub(crate) const HOLD: Duration = Duration::from_millis(200);
/// The pause between two writes to the log.
pub(crate) const WRITE_PAUSE: Duration = Duration::from_millis(100);
/// The commands, and the bytes of their objects, that are submitted together.
pub(crate) const BATCH_COMMANDS_MAX: usize = 256;
pub(crate) const BATCH_BYTES_MAX: usize = 4 << 20;
/// With so many waiting changes, the watches are no longer read.
pub(crate) const BACKLOG_MAX: usize = 10_000;
/// How long the source keeps a watch open, and the silence after which a response counts as lost.
pub(crate) const WATCH_SECONDS: u64 = 60;
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(WATCH_SECONDS + 15);
/// The first and the longest pause after a failed request, and the longest after a forbidden one.
pub(crate) const RETRY_FIRST: Duration = Duration::from_millis(250);
pub(crate) const RETRY_MAX: Duration = Duration::from_secs(10);
pub(crate) const FORBIDDEN_RETRY_MAX: Duration = Duration::from_secs(600);
/// The longest pause between two readings of discovery, and the pause after a new definition.
pub(crate) const DISCOVERY_EVERY: Duration = Duration::from_secs(60);
pub(crate) const DISCOVERY_DELAY: Duration = Duration::from_millis(500);
/// The lists and discovery documents that are requested at once.
pub(crate) const REQUESTS_MAX: usize = 8;
/// How long a recorder that stops waits for the last changes, and for new kinds.
pub(crate) const LAST_CHANGES_WAIT: Duration = Duration::from_millis(500);
pub(crate) const LAST_DISCOVERY_MAX: Duration = Duration::from_secs(3);
/// The watch of a quiet resource often cannot resume. An equal list within this time is no gap.
pub(crate) const RELIST_MAX: Duration = Duration::from_secs(2);
/// A field manager's time has whole seconds, so its next write within this time may not change it.
pub(crate) const SAME_SECOND: Duration = Duration::from_secs(2);
/// The pause between two checks of a resource against the source, if its watch does not break.
pub(crate) const CHECK_EVERY: Duration = Duration::from_secs(600);
/// A pause also lasts this many times as long as the last check, so that large lists take at most
/// a hundredth of a slow link's time.
pub(crate) const CHECK_REST_FACTOR: u32 = 100;
/// How long a watch may take to deliver a change that a list has shown.
pub(crate) const CATCH_UP_MAX: Duration = Duration::from_secs(10);
