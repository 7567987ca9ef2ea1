//! A Service proxy that writes rules for the kernel, with nftables or iptables. It remembers the
//! last rules and applies only the difference.
use super::flows::{self, FlowCheck, Frontend, Frontends};
use super::listeners::HealthChecks;
use crate::conntrack;
use node::network::address::Cidr;
use node::service_proxy::table::{Protocol, ServicePort};
use node::service_proxy::{
    ProxyFuture, ServiceProxy, ServiceProxyError, UnservedPort, remove_taken_ports,
};
use node::system_error::SystemError;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::{SocketAddrV4, UdpSocket};
use std::sync::{Mutex, PoisonError};

/// The br_netfilter sysctl (per network namespace) that passes bridged packets through netfilter.
const BRIDGE_NETFILTER: &str = "/proc/sys/net/bridge/bridge-nf-call-iptables";

/// The properties of the host's network that affect the rules.
#[derive(Clone, Debug, Default)]
pub struct NodeNetwork {
    /// The pod CIDR of each agent on this host, once it is known.
    pub pod_ranges: Vec<String>,
    /// Whether bridged traffic between pods passes netfilter. If not, replies would bypass the
    /// reverse NAT.
    pub bridge_netfilter: bool,
}

/// The rules of one agent in a packet filter. Each write is one transaction.
pub trait PacketFilter: Send + Sync {
    const NAME: &'static str;
    type Rules: Default + PartialEq + Send + Sync;

    fn render(&self, table: &[ServicePort], network: &NodeNetwork) -> Self::Rules;
    /// Turns the rules `before` into `after`.
    fn change<'a>(&'a self, before: &'a Self::Rules, after: &'a Self::Rules) -> ProxyFuture<'a>;
    /// Replaces rules that are unknown or missing.
    fn replace<'a>(&'a self, rules: &'a Self::Rules) -> ProxyFuture<'a>;
    /// The UDP frontends of the rules in the kernel.
    fn frontends(&self) -> ProxyFuture<'_, Vec<Frontend>>;
    /// Whether packets still pass the rules.
    fn is_installed(&self) -> ProxyFuture<'_, bool>;
    fn remove(&self) -> ProxyFuture<'_>;
}

pub struct KernelProxy<F: PacketFilter> {
    filter: F,
    health_checks: HealthChecks,
    pod_ranges: Mutex<Vec<Cidr>>,
    /// One transaction at a time.
    written: tokio::sync::Mutex<AppliedRules<F::Rules>>,
}

#[derive(Default)]
struct AppliedRules<R> {
    /// The rules in the kernel; `None` if they are unknown.
    rules: Option<R>,
    frontends: Frontends,
    /// The frontends whose flows have not been checked since their rules changed.
    unchecked: BTreeSet<Frontend>,
}

impl<F: PacketFilter> KernelProxy<F> {
    pub(super) fn with_filter(filter: F) -> Self {
        Self {
            filter,
            health_checks: HealthChecks::default(),
            pod_ranges: Mutex::default(),
            written: tokio::sync::Mutex::default(),
        }
    }

    fn node_network(&self) -> NodeNetwork {
        let ranges = self.pod_ranges.lock().unwrap_or_else(PoisonError::into_inner);
        let pod_ranges = ranges.iter().map(Cidr::to_string).collect();
        let seen = std::fs::read_to_string(BRIDGE_NETFILTER).is_ok_and(|text| text.trim() == "1");
        NodeNetwork { pod_ranges, bridge_netfilter: seen }
    }

    async fn write(&self, table: &[ServicePort]) -> Result<(), ServiceProxyError> {
        let rules = self.filter.render(table, &self.node_network());
        let mut written = self.written.lock().await;
        let frontends = flows::frontends(table);
        let changed = flows::changed(&written.frontends, &frontends);
        written.unchecked.extend(changed);
        written.frontends = frontends;

        // Take the rules out, so that they count as unknown if this call fails or is cancelled.
        match written.rules.take() {
            Some(before) if before == rules => {}
            Some(before) => {
                if let Err(error) = self.filter.change(&before, &rules).await {
                    tracing::warn!(%error,
                        "incremental update of the Service rules failed; rewriting all of them"
                    );
                    self.replace(&rules, &mut written).await?;
                }
            }
            None => self.replace(&rules, &mut written).await?,
        }
        written.rules = Some(rules);
        self.delete_stale_flows(&mut written).await;
        Ok(())
    }

    /// Replaces unknown rules, such as those of the agent's last run. Any flow may be stale
    /// afterwards, also that of a Service that only the old rules had.
    async fn replace(
        &self,
        rules: &F::Rules,
        written: &mut AppliedRules<F::Rules>,
    ) -> Result<(), ServiceProxyError> {
        written.unchecked.extend(written.frontends.keys());
        written.unchecked.extend(self.filter.frontends().await?);
        self.filter.replace(rules).await
    }

    /// After a failure, the next update checks the same flows again.
    async fn delete_stale_flows(&self, written: &mut AppliedRules<F::Rules>) {
        if written.unchecked.is_empty() {
            return;
        }
        let pod_ranges = self.pod_ranges.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let deleted: Result<(), SystemError> = async {
            let check = FlowCheck {
                frontends: written.frontends.clone(),
                changed: written.unchecked.clone(),
                local_addresses: conntrack::local_addresses()?,
                pod_ranges,
            };
            conntrack::delete_flows(move |flow| check.is_stale(flow)).await
        }
        .await;
        match deleted {
            Ok(()) => written.unchecked.clear(),
            Err(error) => tracing::warn!(%error, "UDP flows may miss their Service; will retry"),
        }
    }

    async fn restore_rules(&self) -> Result<(), ServiceProxyError> {
        let written = &mut *self.written.lock().await;
        let Some(rules) = &written.rules else { return Ok(()) };
        if self.filter.is_installed().await? {
            return Ok(());
        }
        tracing::warn!("another program deleted the rules of Services; restoring them");
        self.filter.replace(rules).await?;
        written.unchecked.extend(written.frontends.keys());
        self.delete_stale_flows(written).await;
        Ok(())
    }

    async fn clear(&self) -> Result<(), ServiceProxyError> {
        self.health_checks.apply(&[]).await;
        let mut written = self.written.lock().await;
        *written = AppliedRules::default();
        self.replace(&F::Rules::default(), &mut written).await?;
        self.delete_stale_flows(&mut written).await;
        self.filter.remove().await
    }
}

/// Whether a process of this machine is bound to the address. The probe never listens, so it
/// accepts no connection.
fn is_taken(protocol: Protocol, address: SocketAddrV4) -> bool {
    let bound = match protocol {
        // With SO_REUSEADDR, connections in TIME_WAIT do not count.
        Protocol::Tcp => tokio::net::TcpSocket::new_v4()
            .and_then(|socket| socket.set_reuseaddr(true).and(socket.bind(address.into()))),
        Protocol::Udp => UdpSocket::bind(address).map(drop),
        Protocol::Sctp => Ok(()),
    };
    bound.is_err_and(|error| error.kind() == ErrorKind::AddrInUse)
}

impl<F: PacketFilter> ServiceProxy for KernelProxy<F> {
    fn apply<'a>(&'a self, table: &'a [ServicePort]) -> ProxyFuture<'a, Vec<UnservedPort>> {
        Box::pin(async move {
            let mut served = table.to_vec();
            let mut unserved = remove_taken_ports(&mut served, is_taken);
            self.write(&served).await?;
            unserved.extend(self.health_checks.apply(table).await);
            Ok(unserved)
        })
    }

    fn restore(&self) -> ProxyFuture<'_> {
        Box::pin(self.restore_rules())
    }

    fn remove<'a>(&'a self) -> ProxyFuture<'a> {
        Box::pin(self.clear())
    }

    fn set_pod_ranges(&self, ranges: &[Cidr]) {
        *self.pod_ranges.lock().unwrap_or_else(PoisonError::into_inner) = ranges.to_vec();
    }

    fn shares_machine_with(&self, node: &str) -> bool {
        super::presence::is_announced(node)
    }

    fn name(&self) -> &'static str {
        F::NAME
    }
}
