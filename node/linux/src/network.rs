//! Pod networks on Linux: the bridge, CNI, and routes to other nodes.
pub mod bridge;
pub mod cni;
mod forward_filter;
mod frame_hook;
mod host_ports;
pub mod kernel;
mod links;
pub(crate) mod neighbours;
pub(crate) mod netns;
pub(crate) mod paths;
mod ping;
pub mod policy;
pub mod private_address;
pub(crate) mod probe_pods;
mod routing_table;
mod source_checks;
mod vxlan;

pub use routing_table::{
    add_private_address, default_gateway, host_networks, remove_private_address,
};
