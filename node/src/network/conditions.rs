//! The names in the Node's conditions about its network.

/// Kubernetes' own condition, whose taint keeps new pods off the node.
pub(crate) const NETWORK_UNAVAILABLE: &str = "NetworkUnavailable";
/// True while the machine's firewall closes ports of Services. A Node gets it only when needed.
pub(crate) const FIREWALL_CLOSES_PORTS: &str = "FirewallClosesPorts";

/// The reason while a path of pods fails, although all rules are written.
pub(crate) const PATH_BROKEN: &str = "PathBroken";
/// The reason after an update without a problem.
pub(crate) const WRITTEN: &str = "Written";
/// The reason after an update that has failed.
pub(crate) const NOT_WRITTEN: &str = "NotWritten";
/// The reason after an update with a warning.
pub(crate) const IMPAIRED: &str = "Impaired";
