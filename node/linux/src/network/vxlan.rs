//! The VXLAN tunnel: one device for all agents of a cluster on a host. It needs neither learning
//! nor ARP: each peer has permanent FDB and neighbor entries, with a MAC address derived from its
//! IP address. Each IP family has its own device, between the machines' addresses of that family.
use super::bridge::short_hash;
use super::links::{address_family, enable_ipv6, find, ignore_router_advertisements, index, open};
use crate::address::ip_from_bytes;
use crate::context::Context as _;
use crate::context::IntoIoError as _;
use futures::TryStreamExt as _;
use model::ip_family::IpFamily;
use node::network::routes::RoutesError;
use node::system_error::SystemError;
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::link::{InfoData, InfoVxlan, LinkAttribute, LinkInfo, LinkMessage};
use rtnetlink::packet_route::neighbour::{
    NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage, NeighbourState,
};
use rtnetlink::{Handle, LinkVxlan, NeighbourMessageBuilder};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

pub(super) const PORT: u16 = node::network::VXLAN_PORT;

/// Bytes of encapsulation: Ethernet, IP, UDP and VXLAN headers.
pub(super) fn overhead(family: IpFamily) -> u32 {
    match family {
        IpFamily::Ipv4 => 50,
        IpFamily::Ipv6 => 70,
    }
}

/// The desired settings of the device.
#[derive(Clone, Debug)]
pub(super) struct Device {
    pub(super) name: String,
    /// The cluster's VXLAN network identifier.
    pub(super) vni: u32,
    pub(super) local: IpAddr,
    pub(super) mtu: u32,
}

/// The gateway of the routes that lead through the tunnel to a machine. IPv6 refuses a gateway that
/// another link reaches, so a link-local address with 40 bits of a hash stands for the machine.
pub(super) fn next_hop(machine: IpAddr) -> IpAddr {
    let IpAddr::V6(machine) = machine else { return machine };
    let hash = u128::from_str_radix(&short_hash(&machine.to_string()), 16)
        .expect("a digest is hexadecimal");
    IpFamily::Ipv6.address(0xfe80 << 112 | hash)
}

/// Derives a MAC address from a machine's next hop, so that nodes need not exchange it.
fn mac_address(hop: IpAddr) -> Vec<u8> {
    match hop {
        IpAddr::V4(hop) => [&[0x02, b'r'], &hop.octets()[..]].concat(),
        IpAddr::V6(hop) => [&[0x02], &hop.octets()[11..]].concat(),
    }
}

impl Device {
    /// Creates the device, or replaces it if its settings differ. Returns its link index.
    pub(super) async fn ensure(&self) -> Result<u32, RoutesError> {
        let handle = open()?;
        if let Some(link) = find(&handle, &self.name).await? {
            if self.matches(&link) {
                return Ok(link.header.index);
            }
            let deleted = handle.link().del_ifindex(link.header.index).execute().await;
            deleted.cannot("remove an outdated VXLAN device")?;
        }
        let device = LinkVxlan::new(&self.name, self.vni).port(PORT).learning(false);
        let device = match self.local {
            IpAddr::V4(local) => device.local(local),
            IpAddr::V6(local) => device.local6(local),
        };
        let device = device.address(mac_address(next_hop(self.local))).mtu(self.mtu).up().build();
        handle
            .link()
            .add(device)
            .execute()
            .await
            .map_err(|error| RoutesError::CreateTunnel { port: PORT, source: error.into_io() })?;
        ignore_router_advertisements(&self.name)?;
        if self.local.is_ipv6() {
            enable_ipv6(&self.name)?;
        }
        index(&handle, &self.name).await?.ok_or(RoutesError::TunnelDeleted)
    }

    fn matches(&self, link: &LinkMessage) -> bool {
        let mut data = Vec::new();
        let mut address = Vec::new();
        let mut mtu = 0;
        for attribute in &link.attributes {
            match attribute {
                LinkAttribute::Address(bytes) => address.clone_from(bytes),
                LinkAttribute::Mtu(value) => mtu = *value,
                LinkAttribute::LinkInfo(infos) => {
                    for info in infos {
                        if let LinkInfo::Data(InfoData::Vxlan(all)) = info {
                            data.clone_from(all);
                        }
                    }
                }
                _ => {}
            }
        }
        let local = match self.local {
            IpAddr::V4(local) => InfoVxlan::Local(local),
            IpAddr::V6(local) => InfoVxlan::Local6(local),
        };
        let wanted = [InfoVxlan::Id(self.vni), local, InfoVxlan::Port(PORT)];
        address == mac_address(next_hop(self.local))
            && mtu == self.mtu
            && wanted.iter().all(|one| data.contains(one))
    }
}

/// Replaces the device's permanent FDB and neighbor entries. Those for `kept`, the next hops of
/// other agents, stay.
pub(super) async fn set_peers(
    device: u32,
    family: IpFamily,
    machines: &BTreeSet<IpAddr>,
    kept: &BTreeSet<IpAddr>,
) -> Result<(), RoutesError> {
    let handle = open()?;
    let wanted: BTreeMap<IpAddr, IpAddr> =
        machines.iter().map(|machine| (next_hop(*machine), *machine)).collect();
    for family in [AddressFamily::Bridge, address_family(family)] {
        let mut known = BTreeSet::new();
        for entry in entries(&handle, device, family).await? {
            match peer_of(&entry) {
                Some(ip) if wanted.contains_key(&ip) || kept.contains(&ip) => {
                    known.insert(ip);
                }
                _ if entry.header.state != NeighbourState::Permanent => {}
                _ => {
                    let deleted = handle.neighbour().del(entry).execute().await;
                    deleted.cannot("remove a VXLAN peer")?;
                }
            }
        }
        for (_, ip) in wanted.iter().filter(|(hop, _)| !known.contains(hop)) {
            add_peer(&handle, device, *ip).await?;
        }
    }
    Ok(())
}

/// Adds or replaces the FDB and the neighbor entry of a peer.
pub(super) async fn add_peer(handle: &Handle, device: u32, ip: IpAddr) -> Result<(), RoutesError> {
    let hop = next_hop(ip);
    let mac = mac_address(hop);
    let entry = || NeighbourMessageBuilder::new().ifindex(device).link_layer_address(&mac);
    let bridge = entry().family(AddressFamily::Bridge).destination(ip).flags(NeighbourFlags::Own);
    for entry in [bridge, entry().destination(hop)] {
        handle.neighbour().replace(entry.build()).execute().await.cannot("add a VXLAN peer")?;
    }
    Ok(())
}

async fn entries(
    handle: &Handle,
    device: u32,
    family: AddressFamily,
) -> Result<Vec<NeighbourMessage>, SystemError> {
    let all = handle.neighbour().dump().match_family(family).execute();
    let all: Vec<NeighbourMessage> = all.try_collect().await.cannot("list the VXLAN peers")?;
    Ok(all.into_iter().filter(|entry| entry.header.ifindex == device).collect())
}

/// The next hop of an entry; `None` if Rutter did not write the entry.
fn peer_of(entry: &NeighbourMessage) -> Option<IpAddr> {
    let mut address = None;
    let mut hardware_address = None;
    for attribute in &entry.attributes {
        match attribute {
            NeighbourAttribute::Destination(NeighbourAddress::Inet(ip)) => {
                address = Some((*ip).into())
            }
            NeighbourAttribute::Destination(NeighbourAddress::Inet6(ip)) => {
                address = Some((*ip).into())
            }
            NeighbourAttribute::Destination(NeighbourAddress::Other(bytes)) => {
                address = ip_from_bytes(bytes);
            }
            NeighbourAttribute::LinkLayerAddress(bytes) => hardware_address = Some(bytes),
            _ => {}
        }
    }
    // An entry of the FDB has the address of the machine.
    if entry.header.family == AddressFamily::Bridge {
        address = address.map(next_hop);
    }
    address.filter(|ip| hardware_address == Some(&mac_address(*ip)))
}
