//! Replicates the log with Raft (openraft), so that all members apply the same commands in the same
//! order. `Member` is the entry point.
//!
//! This crate does not interpret commands, and exposes no type of openraft.
//!
//! To follow a write, read `submit.rs`, which batches commands into entries, then
//! `raft/log_storage.rs` and `raft/network.rs`, which store and send them, and then
//! `raft/state_machine.rs`, which applies them. `read_index.rs` has the consistent reads, and
//! `member/start.rs` connects all parts.
//!
//! # Layers
//!
//! The modules are listed here from the top down. A module imports only those that come after it,
//! which `tools/tidy/src/cycles.rs` checks against this list.
//!
//! **The member** uses all other modules.
//! - `member` has `Member`, starts its tasks, and serves the requests of other members.
//!
//! **Services** each do one job with a running Raft, or with its files.
//! - `backup` copies the log, and recovers a cluster from a copy.
//! - `retention` removes the oldest part of the log.
//! - `history` reads and watches the past, and fetches the parts that this member lacks.
//! - `submit` batches commands into entries.
//! - `read_index` has the consistent reads.
//! - `membership` adds and removes members, and transfers the leadership.
//!
//! **Raft** stores, sends and applies the entries.
//! - `raft` implements openraft's log storage, state machine and network.
//! - `snapshot` saves, rebuilds and receives the state at one entry.
//! - `rpc` encodes and carries the requests between members.
//!
//! **Shared definitions** call nothing above.
//! - `state` has what all tasks of a member share, such as the newest view.
//! - `metrics` has the series that those tasks record.
//! - `types` configures openraft's types and its runtime.
//! - `config` has the settings.
//! - `limits` has the constants.
#![warn(missing_docs)]
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
mod backup;
mod config;
mod history;
mod limits;
mod member;
mod membership;
mod metrics;
mod raft;
mod read_index;
mod retention;
mod rpc;
mod snapshot;
mod state;
mod submit;
mod types;

pub use backup::export::ExportError;
pub use backup::files::find_backup_damage;
pub use backup::import::import_log;
pub use backup::log::{AppendError, BackupLog};
pub use backup::period::{CopiedUpdate, LogPeriod, PeriodEdits, PeriodEnd};
pub use backup::verifier::{BackupVerifier, Integrity, RepairRequest};
pub use config::{RetentionPolicy, Tuning, WriteLimits};
pub use history::Watch;
pub use history::entries::{LogLine, Logged};
pub use limits::{ELECTION_TIMEOUT_MAX, ELECTION_TIMEOUT_MIN};
pub use member::raft_node::{Role, Status};
pub use member::start::{Options, StartError};
pub use member::{Leader, LeadershipWatch, Member};
pub use membership::{ChangeError, MembershipEntry, decode_members};
pub use state::clock::ClockReading;
pub use state::freshness::Freshness;
pub use state::sizes::priority::NOTICE_ACTOR;
pub use types::MemberInfo;

pub use backup::recovery::{Damage, Extent, Moment, Recovery, RecoveryError};
pub use member::rpc_server::wrong_member_response;
pub use read_index::Unavailable;
pub use rpc::transport::{NoTransport, RequestClass, Transport, TransportError};
pub use snapshot::LogEnd;
pub use snapshot::checkpoint::{Checkpoint, CheckpointStore};
pub use state::{Health, Leadership};
pub use submit::SubmitError;
