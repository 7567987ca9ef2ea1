//! Kernel routes to the pods of other nodes, through a VXLAN tunnel or directly. Each `apply` reads
//! the kernel's state and changes only the difference, so a restart of the agent does not disturb
//! traffic. Agents on one host share the tunnel; each has its own routes, rules and address.
use super::forward_filter::{self, Machine};
use super::routing_table::{self, PodRoute, RoutingTable, TUNNEL};
use super::vxlan::{self, Device, PORT};
use super::{links, ping};
use crate::limits::ROUTES_SILENT;
use crate::nft;
use api::pod_range::Cidr;
use model::ip_family::{IpFamilies, IpFamily, next_address};
use node::network::NetworkFuture;
use node::network::plan::{IndexedPlan, RoutePlan, own_cidr_conflict, plan};
use node::network::routes::RoutesError;
use node::network::routes::{DesiredRoutes, ForwardFilter, RouteChanges, Routes};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

/// How many peers each connectivity check samples.
const PEERS_SAMPLED: usize = 3;
/// The default MTU.
const MTU: u32 = 1_500;

/// How packets get to the pods of other machines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RoutingMode {
    /// Through a VXLAN tunnel, over any IP network.
    #[default]
    Vxlan,
    /// Without encapsulation: the network between the nodes must forward pod traffic.
    Direct,
    /// Routes are managed elsewhere, for example in a cloud provider's route table.
    None,
}

impl std::str::FromStr for RoutingMode {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "vxlan" => Ok(Self::Vxlan),
            "direct" => Ok(Self::Direct),
            "none" => Ok(Self::None),
            _ => Err(format!("unknown routing mode {text:?}: choose vxlan, direct or none")),
        }
    }
}

impl fmt::Display for RoutingMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Vxlan => "vxlan",
            Self::Direct => "direct",
            Self::None => "none",
        })
    }
}

/// The routes of one IP family.
pub struct KernelRoutes {
    family: IpFamily,
    mode: RoutingMode,
    /// This machine's address when the agent started.
    ip: Option<IpAddr>,
    /// The pod bridge, if the agent manages it.
    bridge: Option<String>,
    table: String,
    /// The route priority (metric) that identifies this agent's routes.
    agent: u32,
    device: String,
    vni: u32,
    /// Since when the pods of each peer have been unreachable.
    unreachable_since: tokio::sync::Mutex<BTreeMap<String, rt::Instant>>,
    /// The lock serializes updates.
    written: tokio::sync::Mutex<WrittenRoutes>,
}

/// What is known to be in the kernel.
#[derive(Default)]
struct WrittenRoutes {
    /// `None` if the routes cannot be changed one by one.
    plan: Option<IndexedPlan>,
    /// The tunnel's link index.
    device: Option<u32>,
    /// The script that wrote the nftables table, unless the table has changed since.
    rules: Option<String>,
}

impl KernelRoutes {
    /// `agent` distinguishes the agents of one host. `bridge` is the pod bridge, if the agent
    /// manages it.
    #[must_use]
    pub fn new(
        cluster: &str,
        agent: &str,
        family: IpFamily,
        ip: Option<IpAddr>,
        mode: RoutingMode,
        bridge: Option<String>,
    ) -> Self {
        let mark = short_hash(agent);
        Self {
            family,
            mode,
            ip,
            bridge,
            table: nft::table("rutter_routes", agent),
            agent: mark.max(1),
            device: tunnel_name(cluster, family),
            vni: (short_hash(cluster) >> 8).max(1),
            unreachable_since: tokio::sync::Mutex::default(),
            written: tokio::sync::Mutex::default(),
        }
    }

    async fn write(&self, desired: &DesiredRoutes) -> Result<Option<String>, RoutesError> {
        let mut written = self.written.lock().await;
        let before = std::mem::take(&mut *written);
        // A node without a pod CIDR needs no routes.
        let Some(own) = desired.own else { return Ok(None) };
        let mut unreachable_since = self.unreachable_since.lock().await;
        let table = RoutingTable::read(self.family).await?;
        let mut networks = table.networks();
        networks.retain(|network| network.link != self.device);
        if let Some(conflict) = own_cidr_conflict(own, self.bridge.as_deref(), &networks) {
            return Err(RoutesError::PodCidrConflict(conflict));
        }
        if self.mode == RoutingMode::None {
            // Another program's routes to the pods of other nodes are no conflict.
            networks.retain(|network| network.connected);
        }
        let ip = desired.address.or(self.ip);
        let plan = plan(own, &desired.others, ip, &networks);
        // Add the address first: cleanup uses it to detect that this agent has changed anything.
        table.address(self.agent, Some(own.gateway()), self.bridge.as_deref()).await?;
        let uplink = ip.filter(|ip| !ip.is_loopback()).and_then(|ip| table.link_name(ip));
        let rules = self.rules(&plan, &desired.filter, uplink);
        if before.rules.as_ref() != Some(&rules)
            || !nft::table_exists(nft::keyword(self.family), &self.table)
        {
            nft::apply(&rules).await?;
        }
        enable_forwarding(self.family)?;
        let device = self.ensure_tunnel(&table, &plan, ip).await?;
        let pod_route = |(range, (_, via)): (&Cidr, &(String, IpAddr))| PodRoute {
            range: *range,
            via: gateway(*via, device),
            device,
            source: own.gateway(),
        };
        let routes = plan.routes.iter().map(pod_route);
        let routes: BTreeSet<PodRoute> =
            routes.filter(|_| self.mode != RoutingMode::None).collect();
        table.write(self.agent, &routes).await?;
        if self.mode == RoutingMode::Vxlan && routes.is_empty() {
            self.remove_unused_tunnel(&table).await?;
        }
        let mut warnings = plan.warnings.clone();
        warnings.extend(self.check_peers(&plan, &mut unreachable_since).await?);
        let plan = IndexedPlan::new(plan, ip, networks);
        *written = WrittenRoutes { plan, device, rules: Some(rules) };
        Ok(Some(warnings.join("; ")).filter(|text| !text.is_empty()))
    }

    /// Leaves the tunnel's entries for removed machines to the next `write`, because another agent
    /// may still use them.
    async fn change(&self, changed: &RouteChanges) -> Result<bool, RoutesError> {
        let mut written = self.written.lock().await;
        let WrittenRoutes { plan, device, .. } = std::mem::take(&mut *written);
        let Some((plan, change)) = plan.and_then(|plan| plan.change(changed)) else {
            return Ok(false);
        };

        // nft cannot delete a part of a merged range.
        let table = &self.table;
        let ip = nft::keyword(self.family);
        let pods = merged_ranges(&plan.plan().pods).join(", ");
        let mut script =
            format!("flush set {ip} {table} pods\nadd element {ip} {table} pods {{ {pods} }}\n");
        for (verb, routes) in [("delete", &change.removed), ("add", &change.added)] {
            for (_, machine) in routes {
                script += &format!("{verb} element {ip} {table} machines {{ {machine} }}\n");
            }
        }
        nft::apply(&script).await?;

        if self.mode != RoutingMode::None {
            let handle = links::open()?;
            let source = plan.plan().own.gateway();
            for (range, _) in change.removed {
                routing_table::delete_route(&handle, self.agent, range).await?;
            }
            for (range, via) in change.added {
                if let Some(device) = device {
                    vxlan::add_peer(&handle, device, via).await?;
                }
                let route = PodRoute { range, via: gateway(via, device), device, source };
                routing_table::add_route(&handle, self.agent, route).await?;
            }
        }
        *written = WrittenRoutes { plan: Some(plan), device, rules: None };
        Ok(true)
    }

    /// Sets up the tunnel and its peers, if there are any, and returns its link index.
    async fn ensure_tunnel(
        &self,
        table: &RoutingTable,
        plan: &RoutePlan,
        ip: Option<IpAddr>,
    ) -> Result<Option<u32>, RoutesError> {
        if self.mode != RoutingMode::Vxlan || plan.routes.is_empty() {
            return Ok(None);
        }
        let local = ip.ok_or(RoutesError::NoIpAddress)?;
        let mtu = table.mtu(local).unwrap_or(MTU) - vxlan::overhead(self.family);
        let device =
            Device { name: self.device.clone(), vni: self.vni, local, mtu }.ensure().await?;
        let machines = plan.routes.values().map(|(_, address)| *address).collect();
        let kept = table.gateways_of_others(self.agent, device);
        vxlan::set_peers(device, self.family, &machines, &kept).await?;
        Ok(Some(device))
    }

    /// Removes the tunnel if no other agent uses it.
    async fn remove_unused_tunnel(&self, table: &RoutingTable) -> Result<(), RoutesError> {
        match table.device(&self.device) {
            Some(device) if table.gateways_of_others(self.agent, device).is_empty() => {
                Ok(links::remove(&self.device).await?)
            }
            _ => Ok(()),
        }
    }

    /// The nftables table: masquerades traffic that leaves the pod network, drops VXLAN packets
    /// from unknown hosts, and limits forwarding.
    fn rules(&self, plan: &RoutePlan, filter: &ForwardFilter, uplink: Option<&str>) -> String {
        let Self { table, vni, mode, .. } = self;
        let own = plan.own;
        let ip = nft::keyword(self.family);
        let address = nft::address_type(self.family);
        let pods = nft::interval_set(self.family, merged_ranges(&plan.pods));
        let machines: BTreeSet<_> = plan.routes.values().map(|(_, address)| address).collect();
        let tunnel = if *mode == RoutingMode::Vxlan && !machines.is_empty() {
            format!("udp dport {PORT} @th,96,24 {vni} {ip} saddr != @machines drop")
        } else {
            String::new()
        };
        let machines: Vec<String> = machines.iter().map(ToString::to_string).collect();
        let machines = match machines.is_empty() {
            true => format!("type {address};"),
            false => format!("type {address}; elements = {{ {} }};", machines.join(", ")),
        };
        let machine =
            |vni| Machine { family: self.family, vni, uplink, bridge: self.bridge.as_deref() };
        let filter = match mode {
            RoutingMode::Vxlan => forward_filter::rules(&machine(Some(*vni)), plan, filter),
            RoutingMode::Direct => forward_filter::rules(&machine(None), plan, filter),
            RoutingMode::None => match (uplink, &self.bridge) {
                (Some(uplink), Some(_)) => {
                    forward_filter::cluster_ip_rules(self.family, uplink, filter)
                }
                // CNI plug-ins may attach pods to the uplink itself.
                _ => String::new(),
            },
        };
        format!(
            "add table {ip} {table}
            delete table {ip} {table}
            table {ip} {table} {{
                set pods {{ {pods} }}
                set machines {{ {machines} }}
                chain post {{
                    type nat hook postrouting priority srcnat;
                    {ip} saddr {own} {ip} daddr != @pods masquerade
                }}
                chain tunnel {{
                    type filter hook input priority filter;
                    {tunnel}
                }}
                {filter}
            }}\n"
        )
    }

    /// Pings some peers, and returns a warning for each whose host responds while its pod gateway
    /// does not. A host that does not respond may just be down.
    async fn check_peers(
        &self,
        plan: &RoutePlan,
        unreachable_since: &mut BTreeMap<String, rt::Instant>,
    ) -> Result<Vec<String>, RoutesError> {
        unreachable_since.retain(|node, _| plan.routes.values().any(|(known, _)| known == node));
        let all: Vec<(&Cidr, &(String, IpAddr))> = plan.routes.iter().collect();
        let start = usize::try_from(rt::random()).unwrap_or_default() % all.len().max(1);
        let some = all.iter().cycle().skip(start).take(PEERS_SAMPLED.min(all.len()));
        let probed =
            some.chain(all.iter().filter(|(_, (node, _))| unreachable_since.contains_key(node)));
        let probed: BTreeMap<&str, (IpAddr, IpAddr)> = probed
            .map(|(range, (node, address))| (node.as_str(), (range.gateway(), *address)))
            .collect();
        let targets = probed.values().flat_map(|(pod, machine)| [*pod, *machine]).collect();
        let replied = ping::reachable(self.family, &targets).await?;
        let mut warnings = Vec::new();
        for (node, (pod, machine)) in probed {
            if replied.contains(&pod) || !replied.contains(&machine) {
                unreachable_since.remove(node);
                continue;
            }
            // The peer may not have its route to this node yet.
            let since = *unreachable_since.entry(node.to_owned()).or_insert_with(rt::now);
            if rt::now().since(since) >= ROUTES_SILENT {
                warnings.push(self.unreachable_message(node, machine));
            }
        }
        Ok(warnings)
    }

    fn unreachable_message(&self, node: &str, machine: IpAddr) -> String {
        let remedy = match self.mode {
            RoutingMode::Vxlan => {
                format!("open port {PORT}/udp between the machines, in both directions")
            }
            RoutingMode::Direct => {
                "the network between the nodes drops pod traffic; allow it, or choose --pod-routes \
                 vxlan"
                    .into()
            }
            RoutingMode::None => "check that the provider routes the podCIDR to that node".into(),
        };
        format!("the pods of node {node} ({machine}) cannot be reached: {remedy}")
    }

    async fn clear(&self) -> Result<(), RoutesError> {
        let mut written = self.written.lock().await;
        *written = WrittenRoutes::default();
        let table = RoutingTable::read(self.family).await?;
        if !table.has_address_of(self.agent) {
            return Ok(());
        }
        table.write(self.agent, &BTreeSet::new()).await?;
        self.remove_unused_tunnel(&table).await?;
        nft::apply(&nft::delete_table(self.family, &self.table)).await?;
        table.address(self.agent, None, None).await
    }
}

impl Routes for KernelRoutes {
    fn apply<'a>(
        &'a self,
        desired: &'a DesiredRoutes,
    ) -> NetworkFuture<'a, Result<Option<String>, RoutesError>> {
        Box::pin(self.write(desired))
    }

    fn update<'a>(
        &'a self,
        changed: &'a RouteChanges,
    ) -> NetworkFuture<'a, Result<bool, RoutesError>> {
        Box::pin(self.change(changed))
    }

    fn remove(&self) -> NetworkFuture<'_, Result<(), RoutesError>> {
        Box::pin(self.clear())
    }
}

/// The pods' MTU, allowing for the tunnel's overhead in each family; `None` for the default. `ips`
/// are the node's addresses.
pub async fn pod_mtu(families: IpFamilies, ips: &[IpAddr], mode: RoutingMode) -> Option<u32> {
    let mut limits = Vec::new();
    for ip in ips.iter().filter(|ip| !ip.is_loopback()) {
        let family = IpFamily::of(*ip);
        if !families.contains(family) {
            continue;
        }
        let table = RoutingTable::read(family).await.inspect_err(|error| {
            tracing::warn!(%error, "cannot read the MTU of the node; pods get the default");
        });
        let overhead = if mode == RoutingMode::Vxlan { vxlan::overhead(family) } else { 0 };
        limits.extend(table.ok()?.mtu(*ip).map(|whole| whole - overhead));
    }
    limits.into_iter().min()
}

/// The name of the link that leads to the pods of the cluster's other machines.
pub(crate) fn tunnel_name(cluster: &str, family: IpFamily) -> String {
    let suffix = if family == IpFamily::Ipv6 { "v6" } else { "" };
    format!("{TUNNEL}{:08x}{suffix}", short_hash(cluster))
}

/// Joins adjacent ranges, as `first-last`. The pod CIDRs of a cluster mostly form one.
fn merged_ranges(disjoint: &BTreeSet<Cidr>) -> Vec<String> {
    let mut merged: Vec<(IpAddr, IpAddr)> = Vec::new();
    for range in disjoint {
        let first = range.network();
        let last = range.last();
        match merged.last_mut() {
            Some((_, end)) if next_address(*end) == Some(first) => *end = last,
            _ => merged.push((first, last)),
        }
    }
    merged.iter().map(|(first, last)| format!("{first}-{last}")).collect()
}

/// The gateway of a route to the pods of `machine`, through the tunnel `device` or directly.
fn gateway(machine: IpAddr, device: Option<u32>) -> IpAddr {
    if device.is_some() { vxlan::next_hop(machine) } else { machine }
}

fn short_hash(text: &str) -> u32 {
    u32::from_str_radix(&crate::short_hash::hex_digits(text, 8), 16).unwrap_or_default()
}

/// Sets what a node needs to pass on the traffic of Services, even while it has no pods.
fn enable_forwarding(family: IpFamily) -> Result<(), RoutesError> {
    // As with kube-proxy, a half-closed connection keeps its translation for an hour, not a minute.
    let mut settings = vec![("netfilter/nf_conntrack_tcp_timeout_close_wait", "3600")];
    match family {
        IpFamily::Ipv4 => settings.push(("ipv4/ip_forward", "1")),
        IpFamily::Ipv6 => links::forward_ipv6()?,
    }
    for (name, value) in settings {
        if let Err(error) = std::fs::write(format!("/proc/sys/net/{name}"), value) {
            tracing::warn!(name, value, %error, "cannot set a sysctl: set it for the machine");
        }
    }
    Ok(())
}
