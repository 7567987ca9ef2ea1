//! The VXLAN tunnel: one device for all agents of a cluster on a host. It needs neither learning
//! nor ARP: each peer has permanent FDB and neighbor entries, with a MAC address derived from its
//! IP address.
use super::links::{find, index, open};
use crate::context::Context as _;
use crate::context::IntoIoError as _;
use futures::TryStreamExt as _;
use node::network::routes::RoutesError;
use node::system_error::SystemError;
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::link::{InfoData, InfoVxlan, LinkAttribute, LinkInfo, LinkMessage};
use rtnetlink::packet_route::neighbour::{
    NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage, NeighbourState,
};
use rtnetlink::{Handle, LinkVxlan};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

pub(super) const PORT: u16 = node::network::VXLAN_PORT;
/// Bytes of encapsulation: Ethernet, IP, UDP and VXLAN headers.
pub(super) const OVERHEAD: u32 = 50;

/// The desired settings of the device.
#[derive(Clone, Debug)]
pub(super) struct Device {
    pub(super) name: String,
    /// The cluster's VXLAN network identifier.
    pub(super) vni: u32,
    pub(super) local: Ipv4Addr,
    pub(super) mtu: u32,
}

/// Derives a MAC address from the IP address, so that nodes need not exchange it.
fn mac_address(ip: Ipv4Addr) -> Vec<u8> {
    [&[0x02, b'r'], &ip.octets()[..]].concat()
}

impl Device {
    /// Creates the device, or replaces it if its settings differ. Returns its link index.
    pub(super) async fn ensure(&self) -> Result<u32, RoutesError> {
        let handle = open()?;
        if let Some(link) = find(&handle, &self.name).await? {
            if self.matches(&link) {
                return Ok(link.header.index);
            }
            let deleted = handle.link().del(link.header.index).execute().await;
            deleted.cannot("remove an outdated VXLAN device")?;
        }
        let device =
            LinkVxlan::new(&self.name, self.vni).port(PORT).local(self.local).learning(false);
        let device = device.address(mac_address(self.local)).mtu(self.mtu).up().build();
        handle
            .link()
            .add(device)
            .execute()
            .await
            .map_err(|error| RoutesError::CreateTunnel { port: PORT, source: error.into_io() })?;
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
        let wanted = [InfoVxlan::Id(self.vni), InfoVxlan::Local(self.local), InfoVxlan::Port(PORT)];
        address == mac_address(self.local)
            && mtu == self.mtu
            && wanted.iter().all(|one| data.contains(one))
    }
}

/// Replaces the device's permanent FDB and neighbor entries.
pub(super) async fn set_peers(device: u32, wanted: &BTreeSet<Ipv4Addr>) -> Result<(), RoutesError> {
    let handle = open()?;
    for family in [AddressFamily::Bridge, AddressFamily::Inet] {
        let mut known = BTreeSet::new();
        for entry in entries(&handle, device, family).await? {
            match peer_of(&entry) {
                Some(ip) if wanted.contains(&ip) => {
                    known.insert(ip);
                }
                _ if entry.header.state != NeighbourState::Permanent => {}
                _ => {
                    let deleted = handle.neighbours().del(entry).execute().await;
                    deleted.cannot("remove a VXLAN peer")?;
                }
            }
        }
        for ip in wanted.difference(&known) {
            add_peer(&handle, device, *ip).await?;
        }
    }
    Ok(())
}

/// Adds or replaces the FDB and the neighbor entry of a peer.
pub(super) async fn add_peer(
    handle: &Handle,
    device: u32,
    ip: Ipv4Addr,
) -> Result<(), RoutesError> {
    let mac = mac_address(ip);
    let ip = IpAddr::V4(ip);
    let bridge =
        handle.neighbours().add_bridge(device, &mac).destination(ip).flags(NeighbourFlags::Own);
    let neighbour = handle.neighbours().add(device, ip).link_layer_address(&mac);
    for request in [bridge, neighbour] {
        request.replace().execute().await.cannot("add a VXLAN peer")?;
    }
    Ok(())
}

async fn entries(
    handle: &Handle,
    device: u32,
    family: AddressFamily,
) -> Result<Vec<NeighbourMessage>, SystemError> {
    let all = handle.neighbours().get().set_address_family(family).execute();
    let all: Vec<NeighbourMessage> = all.try_collect().await.cannot("list the VXLAN peers")?;
    Ok(all.into_iter().filter(|entry| entry.header.ifindex == device).collect())
}

/// The peer of an entry; `None` if Rutter did not write the entry.
fn peer_of(entry: &NeighbourMessage) -> Option<Ipv4Addr> {
    let mut address = None;
    let mut hardware_address = None;
    for attribute in &entry.attributes {
        match attribute {
            NeighbourAttribute::Destination(NeighbourAddress::Inet(ip)) => address = Some(*ip),
            NeighbourAttribute::Destination(NeighbourAddress::Other(bytes)) => {
                address = <[u8; 4]>::try_from(bytes.as_slice()).ok().map(Ipv4Addr::from);
            }
            NeighbourAttribute::LinkLayerAddress(bytes) => hardware_address = Some(bytes),
            _ => {}
        }
    }
    address.filter(|ip| hardware_address == Some(&mac_address(*ip)))
}
