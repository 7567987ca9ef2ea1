//! The Service proxy (kube-proxy's task): forwards cluster IPs, node ports and load balancer
//! addresses to pods.
mod conntrack;
mod interface;
mod listeners;
pub mod nftables;
pub(crate) mod presence;
pub mod table;
pub mod userspace;

pub use interface::{ProxyFuture, ServiceProxy, UnservedPort, remove_taken_ports};
