//! The Service proxy (kube-proxy's task): forwards cluster IPs, node ports and load balancer
//! addresses to pods.
mod endpoints;
mod interface;
pub(crate) mod members;
pub mod protected;
pub mod table;

pub use interface::{
    ProxyFuture, ServiceProxy, ServiceProxyError, UnservedPort, remove_taken_ports,
};
