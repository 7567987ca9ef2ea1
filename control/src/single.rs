//! Members without peers, which run inside another command: for a stopped log, for a recording, and
//! for a test.
pub mod export;
pub mod offline;
pub mod origin;
pub mod sole_member;
pub mod test_cluster;
