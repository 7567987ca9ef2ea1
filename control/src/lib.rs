//! A control plane member: connects consensus, API server and controllers, and serves nodes. Policy
//! is in the other crates.
//!
//! Start in `member`, which opens the files and ports of a process, and in `wiring`, which connects
//! the parts. A running member then does three kinds of work:
//!
//! - It answers other machines. `link_server` accepts their sessions, `nodes` serves the agents,
//!   and `operator` answers commands such as `rutter status`.
//! - It follows the log, for example to save a new CA (`authority`) or to fetch a new key for
//!   Secrets (`encryption`).
//! - While it leads, it decides. `controller_manager`, `bootstrap` and `cloud_manager` run in the
//!   loop of `leader`, which starts them afresh in each term.
//!
//! `backup` and `recovery` also hold the code of the commands that work on directories outside a
//! running member.
// To prove that a session's task is `Send`, the compiler follows it into the calls of webhooks.
#![recursion_limit = "256"]
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
mod admin_kubeconfig;
mod authentication;
pub mod authority;
pub mod backup;
mod bootstrap;
pub mod cloud_manager;
pub mod config;
pub mod controller_manager;
pub mod directory;
pub mod encryption;
pub mod error;
mod format;
mod join_tokens;
pub mod kubeconfig;
mod leader;
pub mod limits;
pub mod link_server;
pub mod member;
pub mod member_protocol;
mod metrics;
pub mod nodes;
pub mod operator;
pub mod peers;
pub mod recovery;
mod serving_certificate;
pub mod single;
pub mod stop;
mod submit;
pub mod wiring;
