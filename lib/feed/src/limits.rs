//! Limits of the feed.

/// The deleted Services, EndpointSlices and Nodes that are remembered. A node that has missed more
/// gets all objects.
pub const SHARED_DELETIONS_MAX: usize = 32_768;
