//! The read path: get, list and watch.
pub mod get;
pub mod list;
pub mod selection;
pub mod watch;
