//! Limits and timeouts that all ingress proxies share.
use api::facts::Thresholds;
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
/// How long an endpoint may answer no request before a new connection tests whether its machine is
/// there. The pause doubles for as long as the request waits.
pub(super) const PRESENCE_CHECK_AFTER: Duration = Duration::from_secs(1);
/// How long other endpoints come before one that was silent. Its node is not Ready by then.
pub(super) const SILENT_ENDPOINT_REST: Duration = Duration::from_secs(15);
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
/// The endpoints that the backends of a namespace's Services with many backends share.
pub(super) const ENDPOINTS_SHARED: usize = 32_768;
/// How often an invalid Secret is reported again, because its Event expires. The Events with facts
/// are listed as often.
pub(super) const REPORT_INTERVAL: Duration = Duration::from_secs(300);

/// How often certificates and requests are compared with their thresholds.
pub(super) const FACT_CHECK_EVERY: Duration = Duration::from_secs(2);
/// The longest pause after a namespace's facts could not be listed or written.
pub(super) const FACT_RETRY_MAX: Duration = Duration::from_secs(30);
/// The age at which the Event of a fact that holds is written again. Events expire after an hour.
pub(super) const FACT_RENEW_AFTER: Duration = Duration::from_secs(50 * 60);
/// Bytes of one Event with a fact, which needs about 2 KB, and of all in one namespace.
pub(super) const FACT_EVENT_BYTES_MAX: usize = 8 * 1024;
pub(super) const FACT_LIST_BYTES_MAX: usize = 8 * 1024 * 1024;
/// A certificate is expiring in this last part of its lifetime, but for no longer than
/// `EXPIRY_WARNING_MAX`. cert-manager renews when a third is left, so its renewal is overdue.
pub(super) const EXPIRY_WARNING_PERCENT: u32 = 10;
pub(super) const EXPIRY_WARNING_MAX: Duration = Duration::from_secs(14 * 24 * 3_600);
/// The time over which the requests to a Service are counted.
pub(super) const REQUEST_WINDOW: Duration = Duration::from_secs(30);
/// The shares of failed requests at which the fact begins and ends.
pub(super) const FAILED_REQUESTS_THRESHOLDS: Thresholds =
    Thresholds { begin_percent: 20, end_percent: 5 };
/// The part of the usually fast requests that must turn slow for a fact.
pub(super) const SLOW_REQUESTS_STEP_PERCENT: u64 = 40;
/// The requests that are needed to know the usual durations, and after which old ones fade.
pub(super) const USUAL_DURATIONS: std::ops::RangeInclusive<u64> = 10..=100_000;
/// Fewer failures begin no fact, because one error is a large share of a rarely used Service.
pub(super) const FAILED_REQUESTS_MIN: u64 = 5;
