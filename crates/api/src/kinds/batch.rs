//! Kinds of the API group `batch`.
pub mod cron_job;
pub(crate) mod job;
