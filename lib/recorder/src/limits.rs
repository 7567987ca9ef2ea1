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
/// A resource that has no watch for so long has a gap, even while its request is still waiting.
/// This exceeds the 15 seconds for which kube-apiserver may queue a request.
pub(crate) const WATCH_DELAY_MAX: Duration = Duration::from_secs(30);
/// The first and the longest pause after a failed request, and the longest after a forbidden one.
pub(crate) const RETRY_FIRST: Duration = Duration::from_millis(250);
pub(crate) const RETRY_MAX: Duration = Duration::from_secs(10);
pub(crate) const FORBIDDEN_RETRY_MAX: Duration = Duration::from_secs(600);
/// The longest pause between two readings of discovery, and the pause after a new definition.
pub(crate) const DISCOVERY_EVERY: Duration = Duration::from_secs(60);
pub(crate) const DISCOVERY_DELAY: Duration = Duration::from_millis(500);
/// The lists and discovery documents that are requested at once.
pub(crate) const REQUESTS_MAX: usize = 8;
/// How long a recorder that stops waits for a slow or busy source: longer than kube-apiserver may
/// queue a request, and shorter than the grace period of a pod.
pub(crate) const LAST_ANSWER_MAX: Duration = Duration::from_secs(20);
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
/// After so many failed lists in a row, a resource that cannot be checked has a gap.
pub(crate) const CHECK_FAILURES_MAX: u32 = 3;
/// How often the recorded pods are searched for failed containers.
pub(crate) const LOG_SEARCH_EVERY: Duration = Duration::from_millis(100);
/// A running container counts as failed when it has not been ready for this long. Most starts are
/// shorter.
pub(crate) const UNREADY_MIN: Duration = Duration::from_secs(5);
/// The bytes of a log's response, of each line that is kept, and of all lines that are kept.
pub(crate) const LOG_RESPONSE_BYTES_MAX: usize = 8 << 20;
pub(crate) const LOG_LINE_BYTES_MAX: usize = 2 << 10;
pub(crate) const LOG_BYTES_MAX: usize = 128 << 10;
/// How long a recorder that stops waits for the logs that it still lacks.
pub(crate) const LAST_LOGS_MAX: Duration = Duration::from_secs(15);
/// How long before and after the time of its change in the log a request may have ended. A change
/// reaches the log after [`HOLD`], and later if the link is slow.
pub(crate) const REQUEST_AGE_MAX: Duration = Duration::from_secs(3);
pub(crate) const REQUEST_LEAD_MAX: Duration = Duration::from_secs(1);
/// The bytes of one line of an audit log, which may have a request and its response.
pub(crate) const AUDIT_LINE_BYTES_MAX: u64 = 64 << 20;
/// The shortest values that an export searches for in messages: a credential, another setting, and
/// a number or a part of a setting. Shorter ones are there by chance.
pub(crate) const QUOTED_CREDENTIAL_BYTES_MIN: usize = 3;
pub(crate) const QUOTED_SETTING_BYTES_MIN: usize = 4;
pub(crate) const QUOTED_PART_BYTES_MIN: usize = 6;
/// A value of this length is replaced even if a word goes on after it.
pub(crate) const UNMISTAKABLE_BYTES_MIN: usize = 8;
/// Of a longer value, only the lines and words are searched for. An Event's message has 1 KiB.
pub(crate) const QUOTED_BYTES_MAX: usize = 1 << 10;
/// A word of this length with letters and digits counts as a token. The parts of a uid and of a
/// pod's name are shorter.
pub(crate) const RANDOM_BYTES_MIN: usize = 16;
/// The objects of one page, when a rule is compared with the present objects.
pub(crate) const RULE_PAGE_ITEMS: usize = 500;
