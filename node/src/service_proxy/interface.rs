//! The interface of a Service proxy. An implementation changes only its own rules, never exposes a
//! half-written state, and does not take a load balancer's port from a process of the machine.
//!
//! The table already accounts for readiness, terminating endpoints and claimed ports. If a call
//! fails, the agent records the Event `ServicesImpaired`, and retries with growing pauses.
//!
//! To add a proxy, implement `ServiceProxy` as `userspace.rs` does. Call `remove_taken_ports`
//! unless you bind the ports, and reuse `HealthChecks`. For rules in the kernel, implement only
//! `PacketFilter`, as `nftables.rs` does. Add the proxy to
//! `node/linux/src/service_proxy/choice.rs`, and call `check_contract` for it in
//! `node/linux/tests/services.rs`.
use super::port::{Endpoint, Protocol, UnservedPort};
use super::table::{PortTable, ServicePort};
use crate::network::nft::NftError;
use crate::system_error::SystemError;
use api::pod_range::Cidr;
use std::future::Future;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::pin::Pin;

pub type ProxyFuture<'a, T = ()> =
    Pin<Box<dyn Future<Output = Result<T, ServiceProxyError>> + Send + 'a>>;

/// Why the rules for Services cannot be written or removed.
#[derive(Debug, thiserror::Error)]
pub enum ServiceProxyError {
    #[error(transparent)]
    Nft(#[from] NftError),
    #[error("cannot run {program} ({source}); check that iptables is installed")]
    IptablesNotRun { program: String, source: std::io::Error },
    #[error("{program}: {output}")]
    IptablesFailed { program: String, output: String },
    #[error(transparent)]
    System(#[from] SystemError),
}

/// Makes Services reachable on this node.
pub trait ServiceProxy: Send + Sync {
    /// Replaces the whole table, and returns the ports that cannot be opened. All others are
    /// served. Idempotent. After an error the previous table stays in use, and the caller should
    /// retry.
    fn apply<'a>(&'a self, table: &'a [ServicePort]) -> ProxyFuture<'a, Vec<UnservedPort>>;

    /// Replaces the ports of some Services, and returns those among them that cannot be opened. An
    /// entry without ports removes its Service. The result equals that of [`Self::apply`] with the
    /// whole table. Call `apply` first, and again after an error.
    fn update<'a>(&'a self, changed: &'a PortTable) -> ProxyFuture<'a, Vec<UnservedPort>>;

    /// Restores rules that another program deleted, as a reload of the host's nftables rules does.
    fn restore(&self) -> ProxyFuture<'_> {
        Box::pin(async { Ok(()) })
    }

    /// Removes all Services. Idempotent.
    fn remove<'a>(&'a self) -> ProxyFuture<'a>;

    /// Sets the pod CIDRs of all agents on this host. Takes effect with the next `apply`.
    fn set_pod_ranges(&self, ranges: &[Cidr]);

    /// Returns whether the agent of another node runs on this machine. Its Node object cannot tell:
    /// it may be stale or forged.
    fn shares_machine_with(&self, _node: &str) -> bool {
        false
    }
    /// Returns whether endpoints see the node as the client, so that NetworkPolicies cannot tell
    /// clients apart.
    fn hides_clients(&self) -> bool {
        false
    }

    fn name(&self) -> &'static str;
}

/// Removes the load balancer addresses whose port a process of the machine holds, and returns them.
/// An endpoint on the host network may hold the port of its own Service.
pub fn remove_taken_ports(
    table: &mut [ServicePort],
    is_taken: impl Fn(Protocol, SocketAddr) -> bool,
) -> Vec<UnservedPort> {
    let mut unserved = Vec::new();
    for ServicePort { service, protocol, port, balancer_addresses, endpoints, .. } in table {
        balancer_addresses.retain(|&ip| {
            let address = SocketAddr::new(ip, *port);
            let taken =
                !endpoints.contains(&Endpoint { ip, port: *port }) && is_taken(*protocol, address);
            unserved.extend(taken.then(|| {
                UnservedPort::new(service, *protocol, address, &ErrorKind::AddrInUse.into())
            }));
            !taken
        });
    }
    unserved
}
