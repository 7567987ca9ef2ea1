//! The log and the state that results from it: applying entries, views, watches, history and
//! replay.
//!
//! This crate is pure, except for the real disk (feature `files`) and RocksDB (feature `disk`). It
//! does not know Raft, HTTP or users.
//!
//! Start with [`apply`], which turns a log entry into changes of a [`state::State`]. Readers get an
//! immutable [`view::View`] of that state from [`publish`], and its changes from [`watch`]. [`log`]
//! keeps the entries in files, and [`history`] rebuilds earlier views from them.
#![warn(missing_docs)]
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
pub mod apply;
pub mod base_snapshot;
#[cfg(feature = "disk")]
pub mod checkpoint;
pub mod context;
pub mod disk;
mod encoding;
pub mod history;
pub mod limits;
pub mod log;
pub mod log_replay;
pub mod publish;
pub mod replay;
pub mod snapshot;
pub mod splicing;
pub mod state;
mod sync;
pub mod testing;
pub mod time_jumps;
mod timeline;
pub mod view;
pub mod watch;
pub mod work_queue;
