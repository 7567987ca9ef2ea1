//! Decides which objects a node receives, and turns its reports into writes. This crate is pure:
//! `control` owns the sessions, and submits the writes.
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
pub mod frames;
mod limits;
pub mod newest_services;
pub mod policies;
pub mod rejection;
pub mod report;
pub mod shared;
pub mod updates;
mod validation;
pub mod volumes;
