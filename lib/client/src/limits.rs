//! The client's limits and timeouts.
use std::time::Duration;

/// The wait for the start of a response, for each piece of a page, and for the answer to a ping.
pub(crate) const API_TIMEOUT: Duration = Duration::from_secs(10);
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
/// Refused credentials do not make a plug-in run more often.
pub(crate) const LOGIN_INTERVAL_MIN: Duration = Duration::from_secs(10);
