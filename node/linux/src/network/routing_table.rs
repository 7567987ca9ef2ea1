//! Reads and changes the host's routing table and the node's pod gateway address with rtnetlink.
use super::links::{address_family, open};
use super::private_address::PrivateAddress;
use crate::context::Context as _;
use api::pod_range::Cidr;
use futures::{Stream, TryStreamExt as _};
use model::ip_family::IpFamily;
use node::network::plan::HostNetwork;
use node::network::routes::RoutesError;
use rtnetlink::packet_route::address::{AddressAttribute, AddressFlags, AddressMessage};
use rtnetlink::packet_route::link::LinkAttribute;
use rtnetlink::packet_route::route::{
    RouteAddress, RouteAttribute, RouteHeader, RouteMessage, RouteProtocol, RouteType,
};
use rtnetlink::{Handle, RouteMessageBuilder};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// The routing protocol number that marks Rutter's routes.
const PROTOCOL: RouteProtocol = RouteProtocol::Other(114);

/// How often an interrupted dump is repeated.
const DUMP_RETRIES: usize = 10;

/// The name prefix of VXLAN devices.
pub(super) const TUNNEL: &str = "ruv";

/// A route to a pod CIDR.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PodRoute {
    pub(super) range: Cidr,
    pub(super) via: IpAddr,
    /// The tunnel's link index, if the route uses it.
    pub(super) device: Option<u32>,
    /// The preferred source address for local processes.
    pub(super) source: IpAddr,
}

/// A snapshot of the main routing table, the links and their addresses, in one IP family.
pub(super) struct RoutingTable {
    handle: Handle,
    family: IpFamily,
    entries: Vec<RouteEntry>,
    links: BTreeMap<u32, Link>,
    addresses: Vec<AddressMessage>,
}

#[derive(Default)]
struct Link {
    name: String,
    mtu: u32,
}

struct RouteEntry {
    range: Cidr,
    via: Option<IpAddr>,
    device: u32,
    source: Option<IpAddr>,
    priority: u32,
    message: RouteMessage,
}

impl RouteEntry {
    fn read(message: RouteMessage, family: IpFamily) -> Option<Self> {
        let header = &message.header;
        if header.table != RouteHeader::RT_TABLE_MAIN || header.kind != RouteType::Unicast {
            return None;
        }
        let mut to = family.unspecified();
        let mut via = None;
        let mut device = 0;
        let mut source = None;
        let mut priority = 0;
        for attribute in &message.attributes {
            match attribute {
                RouteAttribute::Destination(address) => to = ip_of(address)?,
                RouteAttribute::Gateway(address) => via = ip_of(address),
                RouteAttribute::PrefSource(address) => source = ip_of(address),
                RouteAttribute::Oif(index) => device = *index,
                RouteAttribute::Priority(value) => priority = *value,
                _ => {}
            }
        }
        let range = Cidr::around(to, header.destination_prefix_length);
        Some(Self { range, via, device, source, priority, message })
    }

    fn matches(&self, pod_route: &PodRoute) -> bool {
        (self.range, self.via, self.source)
            == (pod_route.range, Some(pod_route.via), Some(pod_route.source))
            && pod_route.device.is_none_or(|device| device == self.device)
    }
}

/// The IPv4 networks of this machine, with the bridges of all its clusters.
///
/// # Errors
/// If the routing table cannot be read.
pub async fn host_networks() -> Result<Vec<HostNetwork>, RoutesError> {
    Ok(RoutingTable::read(IpFamily::Ipv4).await?.networks())
}

/// The next hop of the default route of IPv4.
///
/// # Errors
/// If the routing table cannot be read.
pub async fn default_gateway() -> Result<Option<IpAddr>, RoutesError> {
    let table = RoutingTable::read(IpFamily::Ipv4).await?;
    Ok(table.default_routes().find_map(|entry| entry.via))
}

/// Gives the machine this address, unless it has it.
///
/// # Errors
/// If the kernel refuses.
pub async fn add_private_address(address: PrivateAddress) -> Result<(), RoutesError> {
    let ip = address.ip();
    let table = RoutingTable::read(IpFamily::Ipv4).await?;
    let lo = table.device("lo").ok_or(RoutesError::NoLoopback)?;
    let added = table.handle.address().replace_ip(lo, ip, table.family.bits()).execute().await;
    Ok(added.cannot(format_args!("add the address {ip}"))?)
}

/// Takes this address from the machine, if it has it.
///
/// # Errors
/// If the kernel refuses.
pub async fn remove_private_address(address: PrivateAddress) -> Result<(), RoutesError> {
    let ip = address.ip();
    let table = RoutingTable::read(IpFamily::Ipv4).await?;
    for one in table.addresses.iter().filter(|one| local(one) == Some(ip)) {
        let deleted = table.handle.address().del(one.clone()).execute().await;
        deleted.cannot(format_args!("remove the address {ip}"))?;
    }
    Ok(())
}

/// The kernel interrupts a dump whose table changes meanwhile, as it does when a pod starts.
async fn dump<T, S>(request: impl Fn() -> S) -> Result<Vec<T>, RoutesError>
where
    S: Stream<Item = Result<T, rtnetlink::Error>>,
{
    let mut result = request().try_collect().await;
    for _ in 0..DUMP_RETRIES {
        if matches!(result, Err(rtnetlink::Error::IncompleteDump)) {
            result = request().try_collect().await;
        }
    }
    Ok(result.cannot("read the routing table")?)
}

impl RoutingTable {
    pub(super) async fn read(family: IpFamily) -> Result<Self, RoutesError> {
        let handle = open()?;
        let routes = || handle.route().dump().match_family(address_family(family)).execute();
        let routes = dump(routes).await?.into_iter();
        let entries = routes.filter_map(|message| RouteEntry::read(message, family)).collect();
        let mut links = BTreeMap::new();
        for link in dump(|| handle.link().dump().execute()).await? {
            let mut read = Link::default();
            for attribute in link.attributes {
                match attribute {
                    LinkAttribute::IfName(name) => read.name = name,
                    LinkAttribute::Mtu(mtu) => read.mtu = mtu,
                    _ => {}
                }
            }
            links.insert(link.header.index, read);
        }
        let mut addresses = dump(|| handle.address().dump().execute()).await?;
        addresses.retain(|address| local(address).is_some_and(|ip| family.has(ip)));
        Ok(Self { handle, family, entries, links, addresses })
    }

    /// The host's networks, without Rutter's routes and the default route.
    pub(super) fn networks(&self) -> Vec<HostNetwork> {
        let foreign = self
            .entries
            .iter()
            .filter(|entry| entry.message.header.protocol != PROTOCOL && entry.range.length() > 0);
        let network = |entry: &RouteEntry| HostNetwork {
            range: entry.range,
            link: self.links.get(&entry.device).map(|link| link.name.clone()).unwrap_or_default(),
            connected: entry.via.is_none(),
        };
        foreign.map(network).collect()
    }

    /// The MTU of the link with this address.
    pub(super) fn mtu(&self, ip: IpAddr) -> Option<u32> {
        self.link_with(ip).map(|link| link.mtu)
    }

    /// The name of the link with this address.
    pub(super) fn link_name(&self, ip: IpAddr) -> Option<&str> {
        self.link_with(ip).map(|link| link.name.as_str())
    }

    fn default_routes(&self) -> impl Iterator<Item = &RouteEntry> {
        self.entries.iter().filter(|entry| entry.range.length() == 0)
    }

    /// A private address counts as one of the link by which packets leave the machine.
    fn link_with(&self, ip: IpAddr) -> Option<&Link> {
        if PrivateAddress::of(ip).is_some() {
            return self.links.get(&self.default_routes().next()?.device);
        }
        let one = self.addresses.iter().find(|one| local(one) == Some(ip))?;
        self.links.get(&one.header.index)
    }

    /// Replaces the routes of `agent`.
    pub(super) async fn write(
        &self,
        agent: u32,
        routes: &BTreeSet<PodRoute>,
    ) -> Result<(), RoutesError> {
        let ours = |entry: &&RouteEntry| {
            entry.message.header.protocol == PROTOCOL && entry.priority == agent
        };
        // A direct route replaces an old route through a tunnel.
        let tunnel = |entry: &RouteEntry| {
            self.links.get(&entry.device).is_some_and(|link| link.name.starts_with(TUNNEL))
        };
        let is_installed = |pod_route: &PodRoute, entry: &RouteEntry| {
            entry.matches(pod_route) && (pod_route.device.is_some() || !tunnel(entry))
        };
        let installed: BTreeMap<Cidr, &RouteEntry> =
            self.entries.iter().filter(ours).map(|entry| (entry.range, entry)).collect();
        for pod_route in routes.iter().filter(|pod_route| {
            !installed.get(&pod_route.range).is_some_and(|entry| is_installed(pod_route, entry))
        }) {
            add_route(&self.handle, agent, *pod_route).await?;
        }
        let wanted: BTreeSet<Cidr> = routes.iter().map(|pod_route| pod_route.range).collect();
        for entry in self.entries.iter().filter(ours).filter(|one| !wanted.contains(&one.range)) {
            let deleted = self.handle.route().del(entry.message.clone()).execute().await;
            deleted.cannot(format_args!("remove the route to {}", entry.range))?;
        }
        Ok(())
    }

    /// The gateways of other agents' routes through the device.
    pub(super) fn gateways_of_others(&self, agent: u32, device: u32) -> BTreeSet<IpAddr> {
        let others =
            self.entries.iter().filter(|entry| entry.device == device && entry.priority != agent);
        others.filter_map(|entry| entry.via).collect()
    }

    pub(super) fn device(&self, name: &str) -> Option<u32> {
        self.links.iter().find(|(_, link)| link.name == name).map(|(index, _)| *index)
    }

    /// Whether the machine has an address that `agent` has assigned.
    pub(super) fn has_address_of(&self, agent: u32) -> bool {
        self.addresses.iter().any(|address| address.attributes.contains(&self.mark(agent)))
    }

    /// The attribute by which an agent knows its address. An IPv6 address has no label.
    fn mark(&self, agent: u32) -> AddressAttribute {
        match self.family {
            IpFamily::Ipv4 => AddressAttribute::Label(format!("lo:{agent:08x}")),
            IpFamily::Ipv6 => AddressAttribute::RoutePriority(agent),
        }
    }

    /// Assigns the pod gateway address to `lo` for `agent`, replacing the previous one. Also
    /// removes addresses of an old pod CIDR from `bridge`.
    pub(super) async fn address(
        &self,
        agent: u32,
        ip: Option<IpAddr>,
        bridge: Option<&str>,
    ) -> Result<(), RoutesError> {
        let Some(lo) = self.device("lo") else {
            return Err(RoutesError::NoLoopback);
        };
        let bridge = bridge.and_then(|name| self.device(name));
        let mut exists = false;
        for one in &self.addresses {
            let ours = one.header.index == lo && one.attributes.contains(&self.mark(agent));
            let former = Some(one.header.index) == bridge && local(one).is_some() && ip.is_some();
            if ours && local(one) == ip {
                exists = true;
            } else if (ours || former) && local(one) != ip {
                let deleted = self.handle.address().del(one.clone()).execute().await;
                deleted.cannot("remove an old pod gateway address")?;
            }
        }
        let Some(ip) = ip.filter(|_| !exists) else { return Ok(()) };
        let mut request = self.handle.address().replace_ip(lo, ip, self.family.bits());
        request.message_mut().attributes.push(self.mark(agent));
        if ip.is_ipv6() {
            let flags = AddressFlags::NoDad | AddressFlags::NoPrefixRoute;
            request.message_mut().attributes.push(AddressAttribute::Flags(flags));
        }
        request.execute().await.cannot("assign the pod gateway address")?;
        Ok(())
    }
}

/// Adds or replaces a route of `agent`.
pub(super) async fn add_route(
    handle: &Handle,
    agent: u32,
    route: PodRoute,
) -> Result<(), RoutesError> {
    let PodRoute { range, via, device, source } = route;
    let mut route = route_to(range, agent).gateway(via).pref_source(source);
    if let Some(device) = device {
        route = route.output_interface(device).onlink();
    }
    let written = handle.route().replace(route.build()).execute().await;
    Ok(written.cannot(format_args!("write the route to {range} via {via}"))?)
}

pub(super) async fn delete_route(
    handle: &Handle,
    agent: u32,
    range: Cidr,
) -> Result<(), RoutesError> {
    let deleted = handle.route().del(route_to(range, agent).build()).execute().await;
    Ok(deleted.cannot(format_args!("remove the route to {range}"))?)
}

fn route_to(range: Cidr, agent: u32) -> RouteMessageBuilder<IpAddr> {
    RouteMessageBuilder::<IpAddr>::new_static()
        .destination_prefix(range.network(), range.length())
        .protocol(PROTOCOL)
        .priority(agent)
}

fn ip_of(address: &RouteAddress) -> Option<IpAddr> {
    match *address {
        RouteAddress::Inet(ip) => Some(ip.into()),
        RouteAddress::Inet6(ip) => Some(ip.into()),
        _ => None,
    }
}

/// Returns `None` for a link-local IPv6 address, which belongs to the kernel.
fn local(one: &AddressMessage) -> Option<IpAddr> {
    one.attributes.iter().find_map(|attribute| match attribute {
        AddressAttribute::Local(ip) => Some(*ip),
        AddressAttribute::Address(IpAddr::V6(ip)) if !ip.is_unicast_link_local() => {
            Some((*ip).into())
        }
        _ => None,
    })
}
