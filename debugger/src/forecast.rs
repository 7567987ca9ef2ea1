//! Says what would happen after a change, by making it on a copy of the cluster.
pub mod model;
