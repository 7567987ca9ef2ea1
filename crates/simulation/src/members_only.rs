//! The simulator of members without nodes.
pub mod cluster;
pub mod faults;
pub mod invariants;
pub(crate) mod report;
pub(crate) mod run;
pub mod scenario;
pub(crate) mod shrink;
pub(crate) mod sweep;
pub mod workload;
