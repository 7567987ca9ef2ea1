//! Pod networks on Linux: the bridge, CNI, and routes to other nodes.
pub mod bridge;
pub mod cni;
pub mod kernel;
mod links;
mod netns;
mod ping;
mod routing_table;
mod vxlan;
