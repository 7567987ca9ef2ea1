//! The Service proxy (kube-proxy's task): forwards cluster IPs, node ports and load balancer
//! addresses to pods.
mod endpoints;
mod interface;
pub(crate) mod members;
mod port;
pub mod protected;
mod slice;
pub mod table;

pub use interface::{ProxyFuture, ServiceProxy, ServiceProxyError, remove_taken_ports};
pub use port::UnservedPort;
