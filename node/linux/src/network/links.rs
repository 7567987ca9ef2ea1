//! Creates the bridge and the pods' veth pairs, addresses and routes with rtnetlink.
use super::netns;
use super::source_checks::{link_group, mac_address};
use crate::context::Context as _;
use crate::tree;
use api::pod_range::{Cidr, Cidrs};
use futures::TryStreamExt as _;
use model::ip_family::IpFamily;
use node::network::NetworkError;
use node::system_error::SystemError;
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::address::{AddressAttribute, AddressFlags};
use rtnetlink::packet_route::link::{InfoData, InfoVeth, LinkAttribute, LinkMessage};
use rtnetlink::{
    Handle, LinkBridge, LinkBridgePort, LinkMessageBuilder, LinkUnspec, LinkVeth,
    RouteMessageBuilder,
};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};

const POD_LINK: &str = "eth0";

pub(super) fn open() -> Result<Handle, SystemError> {
    let (connection, handle, _) = rtnetlink::new_connection().cannot("open netlink")?;
    rt::spawn("netlink", connection);
    Ok(handle)
}

pub(super) fn address_family(family: IpFamily) -> AddressFamily {
    match family {
        IpFamily::Ipv4 => AddressFamily::Inet,
        IpFamily::Ipv6 => AddressFamily::Inet6,
    }
}

/// `None` if no link has the name.
pub(super) async fn find(handle: &Handle, name: &str) -> Result<Option<LinkMessage>, SystemError> {
    let mut found = handle.link().dump().match_name(name).execute();
    match found.try_next().await {
        Err(rtnetlink::Error::NetlinkError(message))
            if message.to_io().raw_os_error() == Some(nix::libc::ENODEV) =>
        {
            Ok(None)
        }
        result => result.cannot(format_args!("look up the network interface {name}")),
    }
}

pub(super) async fn index(handle: &Handle, name: &str) -> Result<Option<u32>, SystemError> {
    Ok(find(handle, name).await?.map(|link| link.header.index))
}

/// Whether a link has the name. It costs less than a request over netlink.
pub(super) fn has_link(name: &str) -> bool {
    nix::net::if_::if_nametoindex(name).is_ok()
}

async fn require_index(handle: &Handle, name: &str) -> Result<u32, NetworkError> {
    index(handle, name).await?.ok_or_else(|| NetworkError::LinkNotFound { name: name.to_owned() })
}

/// Creates the bridge and assigns the gateway address. Idempotent.
pub(super) async fn bridge(name: &str, ranges: Cidrs) -> Result<(), NetworkError> {
    let handle = open()?;
    if index(&handle, name).await?.is_none() {
        handle
            .link()
            .add(LinkBridge::new(name).up().build())
            .execute()
            .await
            .cannot("create the bridge")?;
    }
    let index = require_index(&handle, name).await?;
    ignore_router_advertisements(name)?;
    if ranges.families().has_ipv6() {
        enable_ipv6(name)?;
    }
    for range in ranges.iter() {
        add_address(&handle, index, range.gateway(), range)
            .await
            .cannot("assign the bridge's address")?;
    }
    // Set a fixed MAC address. By default a bridge uses the lowest one of its ports, and when that
    // pod is removed, the ARP entries of the others are stale for most of a minute.
    let [a, b, c, d] = link_group(ranges.primary().gateway()).to_be_bytes();
    handle
        .link()
        .set(LinkUnspec::new_with_ifindex(index).address(vec![0x02, 0x52, a, b, c, d]).up().build())
        .execute()
        .await
        .cannot("bring up the bridge")?;
    Ok(())
}

/// The settings of a pod's interface.
#[derive(Clone, Copy, Debug)]
pub(super) struct PodInterface {
    /// The primary address.
    pub(super) ip: IpAddr,
    pub(super) ranges: Cidrs,
    /// `None` for the default.
    pub(super) mtu: Option<u32>,
}

/// Creates the pod's veth pair: one end on the bridge, the other in the namespace as `eth0` with
/// address and default route.
pub(super) async fn join(
    bridge: &str,
    host: &str,
    netns: &Path,
    pod: PodInterface,
) -> Result<(), NetworkError> {
    let handle = open()?;
    if let Some(old) = index(&handle, host).await? {
        handle.link().del_ifindex(old).execute().await.cannot("remove a stale veth pair")?;
    }
    // The pod's end is created in its namespace. A move there would wait for the kernel's readers,
    // which takes longer than all other steps.
    let file = std::fs::File::open(netns).cannot("open the pod's network namespace")?;
    let inner = LinkUnspec::new_with_name(POD_LINK).setns_by_fd(file.as_raw_fd()).build();
    let pair =
        LinkVeth::new(host, POD_LINK).set_info_data(InfoData::Veth(vec![InfoVeth::Peer(inner)]));
    handle.link().add(pair.build()).execute().await.cannot("create the pod's veth pair")?;
    let bridge = require_index(&handle, bridge).await?;
    let outer = require_index(&handle, host).await?;
    close_port(host)?;
    let port = with_mtu(LinkUnspec::new_with_ifindex(outer), pod.mtu);
    handle
        .link()
        .set(port.link_group(link_group(pod.ip)).controller(bridge).up().build())
        .execute()
        .await
        .cannot("attach the veth to the bridge")?;
    enable_hairpin(&handle, outer).await?;
    netns::inside(Some(netns), move || configure(pod)).await
}

/// Makes the host's end of a running pod's veth pair a port of the bridge. Idempotent.
pub(super) async fn rejoin(bridge: &str, host: &str) -> Result<(), NetworkError> {
    let handle = open()?;
    let outer = require_index(&handle, host).await?;
    let port =
        LinkUnspec::new_with_ifindex(outer).controller(require_index(&handle, bridge).await?);
    handle.link().set(port.build()).execute().await.cannot("attach the veth to the bridge")?;
    Ok(enable_hairpin(&handle, outer).await?)
}

/// Lets a pod reach itself through a Service.
async fn enable_hairpin(handle: &Handle, port: u32) -> Result<(), SystemError> {
    let hairpin = LinkBridgePort::new(port).hairpin(true).build();
    handle.link().set_port(hairpin).execute().await.cannot("enable hairpin mode")
}

fn with_mtu(
    link: LinkMessageBuilder<LinkUnspec>,
    mtu: Option<u32>,
) -> LinkMessageBuilder<LinkUnspec> {
    match mtu {
        Some(mtu) => link.mtu(mtu),
        None => link,
    }
}

async fn configure(PodInterface { ip, ranges, mtu }: PodInterface) -> Result<(), NetworkError> {
    let handle = open()?;
    bring_up_loopback(&handle).await?;
    let index = require_index(&handle, POD_LINK).await?;
    ignore_router_advertisements(POD_LINK)?;
    if ranges.families().has_ipv6() {
        enable_ipv6(POD_LINK)?;
    }
    let link = with_mtu(LinkUnspec::new_with_ifindex(index), mtu).address(mac_address(ip));
    handle.link().set(link.up().build()).execute().await.cannot("set up the pod's eth0")?;
    for (ip, range) in ranges.pod_addresses(ip).into_iter().zip(ranges.iter()) {
        add_address(&handle, index, ip, range).await.cannot("assign the pod's address")?;
        let route = match range.gateway() {
            IpAddr::V4(gateway) => {
                RouteMessageBuilder::<Ipv4Addr>::new_static().gateway(gateway).build()
            }
            IpAddr::V6(gateway) => {
                RouteMessageBuilder::<Ipv6Addr>::new_static().gateway(gateway).build()
            }
        };
        handle.route().add(route).execute().await.cannot("add the pod's default route")?;
    }
    Ok(())
}

async fn add_address(
    handle: &Handle,
    link: u32,
    ip: IpAddr,
    range: Cidr,
) -> Result<(), rtnetlink::Error> {
    let mut request = handle.address().replace_ip(link, ip, range.length());
    if ip.is_ipv6() {
        request.message_mut().attributes.push(AddressAttribute::Flags(AddressFlags::NoDad));
    }
    request.execute().await
}

/// Prepares a link of the pod network for IPv6, whatever the machine's defaults are. The detection
/// of duplicate addresses would delay each pod by a second. The source checks expect the link-local
/// address that follows from the MAC address.
pub(super) fn enable_ipv6(link: &str) -> Result<(), SystemError> {
    for name in ["accept_ra", "accept_dad", "dad_transmits", "addr_gen_mode", "disable_ipv6"] {
        set_parameter("ipv6", link, name, "0")?;
    }
    Ok(())
}

/// Makes the machine forward IPv6. A router ignores router advertisements unless `accept_ra` is 2,
/// so the links that accept them get that value first. The machine could lose its default route
/// otherwise.
pub(super) fn forward_ipv6() -> Result<(), SystemError> {
    let dir = Path::new("/proc/sys/net/ipv6/conf");
    let is_one = |link: &str, name: &str| {
        tree::read_text(&dir.join(link).join(name)).map(|text| text.as_deref() == Some("1\n"))
    };
    if is_one("all", "forwarding")? {
        return Ok(());
    }
    for link in tree::names(dir)? {
        if is_one(&link, "accept_ra")? && !is_one(&link, "forwarding")? {
            set_parameter("ipv6", &link, "accept_ra", "2")?;
        }
    }
    set_parameter("ipv6", "all", "forwarding", "1")
}

pub(super) async fn bring_up_loopback(handle: &Handle) -> Result<(), NetworkError> {
    let lo = LinkUnspec::new_with_ifindex(require_index(handle, "lo").await?).up().build();
    Ok(handle.link().set(lo).execute().await.cannot("bring up the pod's loopback interface")?)
}

/// Prepares a running pod for the source checks, as `join` does for a new one, and returns its MAC
/// address. `None` if the pod has no link.
pub(super) async fn adopt(
    host: &str,
    netns: &Path,
    ip: IpAddr,
) -> Result<Option<Vec<u8>>, NetworkError> {
    let handle = open()?;
    let Some(outer) = index(&handle, host).await? else { return Ok(None) };
    close_port(host)?;
    let port = LinkUnspec::new_with_ifindex(outer).link_group(link_group(ip)).build();
    handle.link().set(port).execute().await.cannot("set the link group of a pod")?;

    netns::inside(Some(netns), || async {
        ignore_router_advertisements("eth0")?;
        // The connection ends with its last handle.
        let handle = open()?;
        // A privileged pod may have renamed its link.
        let attributes = find(&handle, "eth0").await?.map(|link| link.attributes);
        Ok(attributes.into_iter().flatten().find_map(|attribute| match attribute {
            LinkAttribute::Address(address) => Some(address),
            _ => None,
        }))
    })
    .await
}

/// Otherwise a pod could make itself the IPv6 router of the host or of other pods (CVE-2020-10749).
pub(super) fn ignore_router_advertisements(link: &str) -> Result<(), SystemError> {
    set_parameter("ipv6", link, "accept_ra", "0")
}

/// Keeps the host from receiving packets on its end of a veth pair. The bridge and its rules do not
/// see frames for link-local multicast addresses, which the kernel delivers there.
fn close_port(link: &str) -> Result<(), SystemError> {
    // No route leads through the link, so the filter passes no source.
    set_parameter("ipv4", link, "rp_filter", "1")?;
    set_parameter("ipv6", link, "disable_ipv6", "1")
}

pub(super) fn set_parameter(
    family: &str,
    link: &str,
    name: &str,
    value: &str,
) -> Result<(), SystemError> {
    let path = PathBuf::from(format!("/proc/sys/net/{family}/conf/{link}/{name}"));
    match std::fs::write(&path, value) {
        // The link does not exist, or has no IPv6.
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        result => result.cannot_on("write", &path),
    }
}

/// Removes a link if it exists.
pub(super) async fn remove(name: &str) -> Result<(), SystemError> {
    let handle = open()?;
    match index(&handle, name).await? {
        Some(index) => {
            handle.link().del_ifindex(index).execute().await.cannot("remove a network interface")
        }
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_missing_link_has_no_index() {
        let handle = open().expect("opens");
        assert_eq!(index(&handle, "no-such-link").await.expect("the kernel answers"), None);

        let (connection, closed, _) = rtnetlink::new_connection().expect("opens");
        drop(connection);
        assert!(index(&closed, "lo").await.is_err());
    }
}
