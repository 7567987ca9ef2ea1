//! One order on every member: commands in, outcomes and views out, by Raft (openraft) over the store's log.
//! It has no opinion on what a command means. No type of openraft leaves this crate.
mod config;
mod divergence;
mod history;
mod import;
mod limits;
mod member;
mod membership;
mod raft;
mod read_index;
mod retention;
mod rpc;
mod snapshot;
mod state;
mod submit;

pub use config::{RetentionPolicy, Tuning};
pub use history::Watch;
pub use history::entries::{LogLine, Logged};
pub use import::import_log;
pub use member::{LeadershipWatch, Member};
pub use membership::{ChangeError, MembershipEntry, standings_in};
pub use raft::types::MemberInfo;
pub use raft::{Options, Role, StartError, Status};
pub use read_index::Unavailable;
pub use rpc::server::not_here;
pub use rpc::transport::{NoTransport, Transport, TransportError};
pub use snapshot::checkpoint::{CheckpointStore, Kept};
pub use state::{Health, Leadership};
pub use submit::SubmitError;
