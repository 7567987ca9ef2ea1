//! Limits and timeouts that all ingress proxies share.
use std::time::Duration;

/// Open connections of clients, and the length of the kernel's queue of new ones.
pub(super) const CONNECTIONS_MAX: u32 = 8_192;
/// Bytes of the request line and the headers.
pub(super) const HEAD_BYTES_MAX: u32 = 32 * 1024;
/// Idle connections that are kept to one endpoint.
pub(super) const IDLE_CONNECTIONS_MAX: usize = 256;
/// Attempts to deliver one request.
pub(super) const ATTEMPTS_MAX: usize = 4;
/// The wait for a connection to an endpoint. It allows for one lost SYN.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a connection may exist without a complete request head.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The same for NGINX, which cannot close such a connection to admit another client.
pub(super) const NGINX_HEAD_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a request or a WebSocket may transfer nothing.
pub(super) const SILENCE_TIMEOUT: Duration = Duration::from_secs(300);
/// How long the old processes of HAProxy and NGINX may serve their connections after a reload.
pub(super) const OLD_PROCESS_TIMEOUT: Duration = Duration::from_secs(600);
/// The first and the longest pause after a failure. Each further failure doubles the pause.
pub(super) const RETRY_FIRST: Duration = Duration::from_millis(100);
pub(super) const RETRY_MAX: Duration = Duration::from_secs(5);
/// A Service with at most this many backends gets all its endpoints in each of them. The backends
/// of a namespace's other Services share `ENDPOINTS_SHARED` endpoints.
pub(super) const BACKENDS_COMPLETE: usize = 8;
pub(super) const ENDPOINTS_SHARED: usize = 32_768;
/// How often an invalid Secret is reported again, because its Event expires.
pub(super) const REPORT_INTERVAL: Duration = Duration::from_secs(300);
