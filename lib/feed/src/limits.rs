//! Limits of the feed.

/// The deleted Services, EndpointSlices and Nodes that are remembered. A node that has missed more
/// gets all objects.
pub const SHARED_DELETIONS_MAX: usize = 32_768;
/// CSI drivers of one node.
pub const CSI_DRIVERS_MAX: usize = 64;
/// Topology keys of one CSI driver.
pub const CSI_TOPOLOGY_KEYS_MAX: usize = 32;
