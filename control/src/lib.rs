//! A control plane member: connects consensus, API server and controllers, and serves nodes. Policy
//! is in the other crates.
mod admin_kubeconfig;
mod audit;
mod authentication;
mod bootstrap;
mod checkpoints;
mod clocks;
pub mod cloud;
pub mod config;
pub mod controller_manager;
mod csr_signer;
pub mod directory;
pub mod error;
mod format;
pub mod kubeconfig;
pub mod limits;
pub mod link_server;
pub mod member;
pub mod member_protocol;
pub mod nodes;
pub mod operator;
mod parts;
pub mod peers;
pub mod stop;
mod submit;
mod wait_for_release;
pub mod wiring;
