//! Implements the agent's interfaces on Linux: runtimes and their shim, images, the pod network,
//! Service proxies, the DNS server and volumes. It takes no decisions about pods.
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
#[macro_use]
extern crate rt;

mod address;
pub mod agent;
mod command;
mod conntrack;
mod context;
mod devices;
mod disk_usage;
pub mod dns;
mod elf;
pub mod firewall;
pub mod hello_server;
pub mod host;
pub mod image;
mod kubelet_port;
mod limit_meter;
pub mod limits;
mod memory_dir;
pub mod meter;
mod metrics;
pub mod network;
mod nfnetlink;
mod nft;
pub mod oom;
mod overlay;
pub mod privileges;
pub mod runtime;
pub mod service_proxy;
pub mod shim;
mod short_hash;
pub mod state_file;
pub mod tree;
mod user_namespace;
pub mod volume;
