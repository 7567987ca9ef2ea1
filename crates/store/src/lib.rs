//! The past and the present: the fold, views, publishing, watch, the log and its history, replay. It thinks: its only
//! touch of the world is the real disk and RocksDB behind the feature `disk`. It knows nothing of Raft, HTTP or who is asking.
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
pub mod state;
mod sync;
mod timeline;
pub mod view;
pub mod watch;
pub mod work_queue;
