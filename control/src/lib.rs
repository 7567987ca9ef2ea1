//! A control plane member: connects consensus, API server and controllers, and serves nodes. Policy
//! is in the other crates.
mod authentication;
pub mod authority;
pub mod backup;
mod bootstrap;
pub mod cloud;
pub mod config;
pub mod controller_manager;
pub mod directory;
pub mod encryption;
pub mod error;
pub mod kubeconfig;
pub mod limits;
pub mod link_server;
pub mod member;
pub mod member_protocol;
mod metrics;
pub mod nodes;
pub mod offline;
pub mod operator;
pub mod peers;
pub mod recovery;
pub mod stop;
mod submit;
pub mod wiring;
