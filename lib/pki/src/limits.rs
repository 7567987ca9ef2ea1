//! Lifetimes of certificates and tokens, and limits of names.
use std::time::Duration;

/// A CA certificate is extended when less than this is left of it.
pub(crate) const AUTHORITY_LEFT_MIN: Duration = Duration::from_secs(365 * 24 * 3_600);
/// The certificates of earlier CAs that are remembered. A rotation adds two or three.
pub(crate) const RETIRED_CERTIFICATES_MAX: usize = 64;
/// Lifetime of an API server's certificate.
pub const SERVER_DAYS: u64 = 825;
/// Lifetime of a user's certificate.
pub const PERSON_DAYS: u64 = 30;
/// Lifetime of a node's certificate, the days left when it is renewed, and the lifetime of the
/// first certificate after a join.
pub const NODE_DAYS: u64 = 30;
pub const NODE_RENEWAL_DAYS: u64 = 20;
pub const NEW_NODE_DAYS: u64 = 1;
/// How long a join token may be valid at most.
pub const TOKEN_MAX: Duration = Duration::from_secs(30 * 24 * 3_600);
/// Bytes of a node's or member's name.
pub const NAME_BYTES_MAX: usize = 63;
