//! A Service proxy that writes rules for the kernel, with nftables or iptables. It remembers the
//! last table and applies only the difference. It serves the ports of one IP family.
use super::flows::{self, FlowCheck, Frontend, Frontends};
use super::index::{PortIndex, TableChange};
use super::listeners::{HealthChecks, TableExtent, bound_socket};
use crate::network::private_address::PrivateAddress;
use crate::{conntrack, nft};
use api::pod_range::Cidr;
use model::ip_family::IpFamily;
use node::service_proxy::table::{PortTable, Protocol, ServicePort, port_table};
use node::service_proxy::{
    ProxyFuture, ServiceProxy, ServiceProxyError, UnservedPort, remove_taken_ports,
};
use node::system_error::SystemError;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;

/// The properties of the host's network that affect the rules.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeNetwork {
    pub family: IpFamily,
    /// The pod CIDR of each agent on this host, once it is known.
    pub pod_ranges: Vec<Cidr>,
    /// Whether bridged traffic between pods passes netfilter. If not, replies would bypass the
    /// reverse NAT.
    pub bridge_netfilter: bool,
    pub private_address: Option<PrivateAddress>,
}

/// The step from one table to the next.
pub struct RuleStep<'a> {
    /// It has all Services if the networks differ.
    pub(super) change: &'a TableChange,
    /// The whole table after the change.
    pub(super) table: &'a PortTable,
    pub(super) network_before: &'a NodeNetwork,
    pub(super) network: &'a NodeNetwork,
}

/// The rules of one agent in a packet filter. Each write is one transaction.
pub trait PacketFilter: Send + Sync {
    const NAME: &'static str;
    /// What the filter remembers about its rules.
    type Rules: Default + Send + Sync;

    /// Turns the rules for one table into those for the next.
    fn change<'a>(&'a self, rules: &'a mut Self::Rules, step: RuleStep<'a>) -> ProxyFuture<'a>;
    /// Replaces rules that are unknown or missing.
    fn replace<'a>(
        &'a self,
        table: &'a PortTable,
        network: &'a NodeNetwork,
    ) -> ProxyFuture<'a, Self::Rules>;
    /// The UDP frontends of the rules in the kernel.
    fn frontends(&self) -> ProxyFuture<'_, Vec<Frontend>>;
    /// Whether packets still pass the rules.
    fn is_installed(&self) -> ProxyFuture<'_, bool>;
    fn remove(&self) -> ProxyFuture<'_>;
}

pub struct KernelProxy<F: PacketFilter> {
    filter: F,
    family: IpFamily,
    private_address: Option<PrivateAddress>,
    health_checks: HealthChecks,
    pod_ranges: Mutex<Vec<Cidr>>,
    /// One transaction at a time.
    written: tokio::sync::Mutex<AppliedRules<F::Rules>>,
}

#[derive(Default)]
struct AppliedRules<R> {
    /// The rules in the kernel; `None` if they are unknown.
    rules: Option<R>,
    index: PortIndex,
    network: NodeNetwork,
    frontends: Arc<Frontends>,
    /// The frontends whose flows have not been checked since their rules changed.
    unchecked: BTreeSet<Frontend>,
}

impl<R> AppliedRules<R> {
    fn update_frontends(&mut self, change: &TableChange) {
        let after = flows::frontends(&change.after);
        let changed = flows::changed(&flows::frontends(&change.before), &after);
        let frontends = Arc::make_mut(&mut self.frontends);
        for frontend in &changed {
            match after.get(frontend) {
                Some(port) => frontends.insert(*frontend, port.clone()),
                None => frontends.remove(frontend),
            };
        }
        self.unchecked.extend(changed);
    }
}

impl<F: PacketFilter> KernelProxy<F> {
    pub(super) fn with_filter(filter: F, family: IpFamily) -> Self {
        Self {
            filter,
            family,
            private_address: None,
            health_checks: HealthChecks::default(),
            pod_ranges: Mutex::default(),
            written: tokio::sync::Mutex::default(),
        }
    }

    /// Keeps the node's ports to its private address, if it has one.
    pub(super) fn at(self, private_address: Option<PrivateAddress>) -> Self {
        Self { private_address, ..self }
    }

    fn node_network(&self) -> NodeNetwork {
        let pod_ranges = self.pod_ranges.lock().clone();
        let bridge_netfilter = nft::filters_bridges(self.family);
        NodeNetwork {
            family: self.family,
            pod_ranges,
            bridge_netfilter,
            private_address: self.private_address,
        }
    }

    async fn serve(
        &self,
        mut table: PortTable,
        extent: TableExtent,
    ) -> Result<Vec<UnservedPort>, ServiceProxyError> {
        for ports in table.values_mut() {
            ports.retain(|port| port.family == self.family);
        }
        let checked = HealthChecks::wanted(&table, self.private_address.map(PrivateAddress::ip));
        let taken = table.values_mut().flat_map(|ports| remove_taken_ports(ports, is_taken));
        let mut unserved: Vec<UnservedPort> = taken.collect();

        let written = &mut *self.written.lock().await;
        if extent == TableExtent::Whole {
            for service in written.index.table().keys() {
                table.entry(service.clone()).or_default();
            }
        }
        self.write(table, written).await?;
        unserved.extend(self.health_checks.set(checked, extent).await);
        Ok(unserved)
    }

    async fn write(
        &self,
        changed: PortTable,
        written: &mut AppliedRules<F::Rules>,
    ) -> Result<(), ServiceProxyError> {
        // Take the rules out, so that they count as unknown if this call fails or is cancelled.
        let mut rules = written.rules.take();
        let network_before = std::mem::replace(&mut written.network, self.node_network());
        let is_new_network = network_before != written.network;
        let whole = is_new_network.then(|| written.index.table().clone());
        let mut change = written.index.update(changed);
        written.update_frontends(&change);

        if let Some(known) = &mut rules {
            let table = written.index.table();
            let network = &written.network;
            if let Some(before) = whole {
                change = TableChange { before, after: table.clone() };
            }
            let step =
                RuleStep { change: &change, table, network_before: &network_before, network };
            if (is_new_network || change.before != change.after)
                && let Err(error) = self.filter.change(known, step).await
            {
                tracing::warn!(%error,
                    "incremental update of the Service rules failed; rewriting all of them"
                );
                rules = None;
            }
        }
        drop(change);
        written.rules = Some(match rules {
            Some(rules) => rules,
            None => self.replace(written).await?,
        });
        self.delete_stale_flows(written).await;
        Ok(())
    }

    /// Replaces unknown rules, such as those of the agent's last run. Any flow may be stale
    /// afterwards, also that of a Service that only the old rules had.
    async fn replace(
        &self,
        written: &mut AppliedRules<F::Rules>,
    ) -> Result<F::Rules, ServiceProxyError> {
        written.unchecked.extend(written.frontends.keys());
        written.unchecked.extend(self.filter.frontends().await?);
        self.filter.replace(written.index.table(), &written.network).await
    }

    /// After a failure, the next update checks the same flows again.
    async fn delete_stale_flows(&self, written: &mut AppliedRules<F::Rules>) {
        if written.unchecked.is_empty() {
            return;
        }
        let pod_ranges = self.pod_ranges.lock().clone();
        let deleted: Result<(), SystemError> = async {
            let check = FlowCheck {
                frontends: written.frontends.clone(),
                changed: written.unchecked.clone(),
                local_addresses: conntrack::local_addresses()?,
                pod_ranges,
            };
            conntrack::delete_flows(self.family, move |flow| check.is_stale(flow)).await
        }
        .await;
        match deleted {
            Ok(()) => written.unchecked.clear(),
            Err(error) => tracing::warn!(%error, "UDP flows may miss their Service; will retry"),
        }
    }

    async fn restore_rules(&self) -> Result<(), ServiceProxyError> {
        let written = &mut *self.written.lock().await;
        if written.rules.is_none() || self.filter.is_installed().await? {
            return Ok(());
        }
        tracing::warn!("another program deleted the rules of Services; restoring them");
        written.rules = Some(self.filter.replace(written.index.table(), &written.network).await?);
        written.unchecked.extend(written.frontends.keys());
        self.delete_stale_flows(written).await;
        Ok(())
    }

    async fn clear(&self) -> Result<(), ServiceProxyError> {
        self.health_checks.set(Default::default(), TableExtent::Whole).await;
        let mut written = self.written.lock().await;
        *written = AppliedRules::default();
        written.network.family = self.family;
        self.replace(&mut written).await?;
        self.delete_stale_flows(&mut written).await;
        self.filter.remove().await
    }
}

/// Whether a process of this machine is bound to the address. The probe never listens, so it
/// accepts no connection.
fn is_taken(protocol: Protocol, address: SocketAddr) -> bool {
    let bound = match protocol {
        Protocol::Tcp => bound_socket(address).map(drop),
        Protocol::Udp => UdpSocket::bind(address).map(drop),
        Protocol::Sctp => Ok(()),
    };
    bound.is_err_and(|error| error.kind() == ErrorKind::AddrInUse)
}

impl<F: PacketFilter> ServiceProxy for KernelProxy<F> {
    fn apply<'a>(&'a self, table: &'a [ServicePort]) -> ProxyFuture<'a, Vec<UnservedPort>> {
        Box::pin(self.serve(port_table(table), TableExtent::Whole))
    }

    fn update<'a>(&'a self, changed: &'a PortTable) -> ProxyFuture<'a, Vec<UnservedPort>> {
        Box::pin(self.serve(changed.clone(), TableExtent::Part))
    }

    fn restore(&self) -> ProxyFuture<'_> {
        Box::pin(self.restore_rules())
    }

    fn remove<'a>(&'a self) -> ProxyFuture<'a> {
        Box::pin(self.clear())
    }

    fn set_pod_ranges(&self, ranges: &[Cidr]) {
        *self.pod_ranges.lock() =
            ranges.iter().copied().filter(|range| range.family() == self.family).collect();
    }

    fn shares_machine_with(&self, node: &str) -> bool {
        super::presence::is_announced(node)
    }

    fn name(&self) -> &'static str {
        F::NAME
    }
}
