//! Services on this worker: the port through which virtual addresses and node ports are made to lead to pods. It must never
//! judge whether an endpoint is ready (it is told), touch rules that are not its own, or show the world a half-written state.
mod conntrack;
pub mod nftables;
pub mod table;
pub mod userspace;

use crate::network::address::Range;
use serde_json::Value;
use std::future::Future;
use std::pin::Pin;

pub type Done<'a> = Pin<Box<dyn Future<Output = Result<(), String>> + Send + 'a>>;

/// Whatever makes services reachable on this machine.
pub trait Services: Send + Sync {
    /// Makes exactly these services reachable, through these endpoint slices: what is not among them is so no longer. Called
    /// with the same objects it does nothing. After an error, whatever stood before stands on, and calling again is right.
    fn apply<'a>(&'a self, services: &'a [Value], slices: &'a [Value]) -> Done<'a>;

    /// Writes again what somebody else took away, as a reload of the machine's own nftables rules does.
    fn restore(&self) -> Done<'_> {
        Box::pin(async { Ok(()) })
    }

    /// Takes everything away. Nothing to take is fine.
    fn remove<'a>(&'a self) -> Done<'a>;

    /// The addresses of the pods on this machine, those of its other agents too: from the next `apply` on.
    fn set_pod_ranges(&self, ranges: &[Range]);

    fn name(&self) -> &'static str;
}
