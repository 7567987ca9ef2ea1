//! The pure logic of one pod: its spec, its observed state, the next actions, and its status. These
//! modules do no I/O.
//!
//! [`spec::Pod`] says what should run, and [`observed::Observed`] says what does. From these two
//! and the time, [`plan::plan`] computes the next actions and [`status::generate`] the status. The
//! other modules each hold one rule that these functions or the agent need.
pub mod action_key;
pub mod admission;
pub mod api_servers;
pub mod backoff;
pub mod budget;
pub mod env;
mod env_file;
pub mod eviction;
#[cfg(test)]
mod field_coverage;
pub mod observed;
pub mod plain_process;
pub mod plan;
pub mod probe;
pub mod resources;
mod round;
pub mod spec;
pub mod status;
pub mod storage;
pub mod sysctl;
pub mod timestamps;
pub mod unsupported;
pub mod volume_files;
