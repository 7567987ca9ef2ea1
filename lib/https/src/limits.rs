//! The limits and timeouts of outgoing connections.
use std::time::Duration;

/// The time to resolve a name and to connect to one of its addresses, as in Go's HTTP transport.
pub(crate) const DIAL_TIMEOUT: Duration = Duration::from_secs(30);
/// The head start of the preferred address family (Go: `Dialer.FallbackDelay`).
pub(crate) const OTHER_FAMILY_DELAY: Duration = Duration::from_millis(300);
/// The head start of an address before the next one of its family. It is the smallest share of the
/// deadline that Go gives to an address.
pub(crate) const NEXT_ADDRESS_DELAY: Duration = Duration::from_secs(2);
/// The most idle connections to one server.
pub(crate) const IDLE_CONNECTIONS_MAX: usize = 16;
/// Shorter than the timeouts of common servers and firewalls. A request fails if the server closes
/// its connection at the same moment.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(4);
