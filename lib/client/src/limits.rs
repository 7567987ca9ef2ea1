//! The client's limits and timeouts.
use https::retry::Policy;
use std::time::Duration;

/// The wait for the start of a member's response, for each piece of it, and for a ping's answer.
pub(crate) const API_TIMEOUT: Duration = Duration::from_secs(10);
/// The same waits for any other server. kube-apiserver ends a request itself after 60 seconds, and
/// the rest is time for the connection and for that answer.
pub const FOREIGN_SILENCE_MAX: Duration = Duration::from_secs(75);
/// client-go repeats a request ten times, and pauses for a second unless the server names a time.
pub(crate) const FOREIGN_RETRIES: Policy = Policy {
    retries_max: 10,
    pause_first: Duration::from_millis(250),
    pause_max: Duration::from_secs(1),
    retry_after_max: Duration::from_secs(600),
};
/// Bytes of a response that asks for a retry: a Status, or the page of a proxy.
pub(crate) const BUSY_BODY_BYTES_MAX: usize = 1024 * 1024;
/// The objects of one page, as in client-go.
pub(crate) const PAGE_ITEMS_MAX: usize = 500;
/// After a page has broken off, the next is so many times smaller. Three steps reach one object.
pub(crate) const PAGE_SHRINK_FACTOR: usize = 8;
/// Bytes of one response. A full page of the largest objects has about 800 MiB.
pub const RESPONSE_BYTES_MAX: usize = 1024 * 1024 * 1024;
/// Bytes of one watch event. Its object has at most 1.5 MiB in the server's storage, and JSON may
/// need six bytes for each of them.
pub(crate) const EVENT_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The first and the longest pause after a watch has ended.
pub(crate) const RETRY_FIRST: Duration = Duration::from_millis(100);
pub(crate) const RETRY_MAX: Duration = Duration::from_secs(5);
/// How often a token file is read, as in client-go.
pub(crate) const TOKEN_FILE_INTERVAL: Duration = Duration::from_secs(60);
/// The pause between two runs of a plug-in, which doubles with each failure in a row.
pub(crate) const PLUGIN_PAUSE_FIRST: Duration = Duration::from_secs(1);
pub(crate) const PLUGIN_PAUSE_MAX: Duration = Duration::from_secs(60);
/// Refused credentials do not make a plug-in run more often.
pub(crate) const LOGIN_INTERVAL_MIN: Duration = Duration::from_secs(10);
