//! The names in the Node's conditions about its network.

/// Kubernetes' own condition, whose taint keeps new pods off the node.
pub(crate) const NETWORK_UNAVAILABLE: &str = "NetworkUnavailable";

/// The reason after an update without a problem.
pub(crate) const WRITTEN: &str = "Written";
/// The reason after an update that has failed.
pub(crate) const NOT_WRITTEN: &str = "NotWritten";
/// The reason after an update with a warning.
pub(crate) const IMPAIRED: &str = "Impaired";
