//! The Service proxy (kube-proxy's task): forwards cluster IPs, node ports and load balancer
//! addresses to pods.
mod interface;
pub mod table;

pub use interface::{
    ProxyFuture, ServiceProxy, ServiceProxyError, UnservedPort, remove_taken_ports,
};
