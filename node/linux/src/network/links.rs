//! Creates the bridge and the pods' veth pairs, addresses and routes with rtnetlink.
use super::netns;
use crate::context::Context as _;
use futures::TryStreamExt as _;
use node::network::NetworkError;
use node::network::address::Cidr;
use node::system_error::SystemError;
use rtnetlink::{
    Handle, LinkBridge, LinkBridgePort, LinkMessageBuilder, LinkUnspec, LinkVeth,
    RouteMessageBuilder,
};
use std::net::{IpAddr, Ipv4Addr};
use std::os::fd::AsRawFd as _;
use std::path::Path;

pub(super) fn open() -> Result<Handle, SystemError> {
    let (connection, handle, _) = rtnetlink::new_connection().cannot("open netlink")?;
    rt::spawn("netlink", connection);
    Ok(handle)
}

pub(super) async fn index(handle: &Handle, name: &str) -> Option<u32> {
    let mut found = handle.link().get().match_name(name.to_owned()).execute();
    found.try_next().await.ok().flatten().map(|link| link.header.index)
}

async fn require_index(handle: &Handle, name: &str) -> Result<u32, NetworkError> {
    index(handle, name).await.ok_or_else(|| NetworkError::LinkNotFound { name: name.to_owned() })
}

/// Creates the bridge and assigns the gateway address. Idempotent.
pub(super) async fn bridge(name: &str, range: Cidr) -> Result<(), NetworkError> {
    let handle = open()?;
    if index(&handle, name).await.is_none() {
        handle
            .link()
            .add(LinkBridge::new(name).build())
            .execute()
            .await
            .cannot("create the bridge")?;
    }
    let index = require_index(&handle, name).await?;
    let gateway = IpAddr::V4(range.gateway());
    handle
        .address()
        .add(index, gateway, range.length())
        .replace()
        .execute()
        .await
        .cannot("assign the bridge's address")?;
    // Set a fixed MAC address. By default a bridge uses the lowest one of its ports, and when that
    // pod is removed, the ARP entries of the others are stale for most of a minute.
    let [a, b, c, d] = range.gateway().octets();
    handle
        .link()
        .set(LinkUnspec::new_with_index(index).address(vec![0x02, 0x52, a, b, c, d]).up().build())
        .execute()
        .await
        .cannot("bring up the bridge")?;
    Ok(())
}

/// The settings of a pod's interface.
#[derive(Clone, Copy, Debug)]
pub(super) struct PodInterface {
    pub(super) ip: Ipv4Addr,
    pub(super) range: Cidr,
    /// `None` for the default.
    pub(super) mtu: Option<u32>,
}

/// Creates the pod's veth pair: one end on the bridge, the other in the namespace as `eth0` with
/// address and default route.
pub(super) async fn join(
    bridge: &str,
    host: &str,
    inside: &str,
    netns: &Path,
    pod: PodInterface,
) -> Result<(), NetworkError> {
    let handle = open()?;
    if let Some(old) = index(&handle, host).await {
        handle.link().del(old).execute().await.cannot("remove a stale veth pair")?;
    }
    handle
        .link()
        .add(LinkVeth::new(host, inside).build())
        .execute()
        .await
        .cannot("create the pod's veth pair")?;
    let (bridge, outer, inner) = (
        require_index(&handle, bridge).await?,
        require_index(&handle, host).await?,
        require_index(&handle, inside).await?,
    );
    let file = std::fs::File::open(netns).cannot("open the pod's network namespace")?;
    handle
        .link()
        .set(LinkUnspec::new_with_index(inner).setns_by_fd(file.as_raw_fd()).build())
        .execute()
        .await
        .cannot("move the veth into the pod's network namespace")?;
    handle
        .link()
        .set(with_mtu(LinkUnspec::new_with_index(outer), pod.mtu).controller(bridge).up().build())
        .execute()
        .await
        .cannot("attach the veth to the bridge")?;
    // Lets a pod reach itself through a Service.
    let hairpin = LinkBridgePort::new(outer).hairpin(true).build();
    handle.link().set_port(hairpin).execute().await.cannot("enable hairpin mode")?;
    let name = inside.to_owned();
    netns::inside(Some(netns), move || async move { configure(&name, pod).await }).await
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

async fn configure(
    name: &str,
    PodInterface { ip, range, mtu }: PodInterface,
) -> Result<(), NetworkError> {
    let handle = open()?;
    let lo = require_index(&handle, "lo").await?;
    handle
        .link()
        .set(LinkUnspec::new_with_index(lo).up().build())
        .execute()
        .await
        .cannot("bring up the pod's loopback interface")?;
    let index = require_index(&handle, name).await?;
    handle
        .link()
        .set(with_mtu(LinkUnspec::new_with_index(index), mtu).name("eth0").up().build())
        .execute()
        .await
        .cannot("set up the pod's eth0")?;
    handle
        .address()
        .add(index, IpAddr::V4(ip), range.length())
        .execute()
        .await
        .cannot("assign the pod's address")?;
    let route = RouteMessageBuilder::<Ipv4Addr>::new().gateway(range.gateway()).build();
    handle.route().add(route).execute().await.cannot("add the pod's default route")?;
    Ok(())
}

/// Removes a link if it exists.
pub(super) async fn remove(name: &str) -> Result<(), SystemError> {
    let handle = open()?;
    match index(&handle, name).await {
        Some(index) => {
            handle.link().del(index).execute().await.cannot("remove a network interface")
        }
        None => Ok(()),
    }
}
