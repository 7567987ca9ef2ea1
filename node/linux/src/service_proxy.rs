//! The Service proxies: nftables, and a userspace proxy for nodes without root.
mod listeners;
pub mod nftables;
pub(crate) mod presence;
pub mod userspace;
