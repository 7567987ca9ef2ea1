//! Limits of the feed.

/// The deleted Services, EndpointSlices and Nodes that are remembered. A node that has missed more
/// gets all objects.
pub const SHARED_DELETIONS_MAX: usize = 32_768;
/// CSI drivers of one node, and topology keys of each.
pub const CSI_DRIVERS_MAX: usize = 64;
pub const CSI_TOPOLOGY_KEYS_MAX: usize = 32;
