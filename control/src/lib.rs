//! A control plane member: connects consensus, API server and controllers, and serves nodes. Policy
//! is in the other crates.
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
