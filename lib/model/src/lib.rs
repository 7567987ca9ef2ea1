//! The data that the log holds: objects, commands, records, revisions and watch events. This crate
//! knows no kind, so a change of a kind does not rebuild store, consensus or link. It uses no
//! clock, random numbers or I/O.
#![warn(missing_docs)]
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
pub mod answers;
pub mod backoff;
pub mod cluster;
pub mod command;
pub mod decision;
pub mod duration;
pub mod field_path;
pub mod injected_bugs;
pub mod ip_family;
pub mod json;
pub mod limits;
pub mod marks;
pub mod note;
pub mod object;
pub mod record;
pub mod recording;
pub mod redaction;
pub mod reserved_names;
pub mod revision;
pub mod splice;
pub mod text;
pub mod usage;
pub mod watch_event;
