//! The kind CronJob.
pub mod schedule;
