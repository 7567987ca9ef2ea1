//! The packet filters for pods that CNI plug-ins attach. They do not depend on the plug-in, but
//! the source checks need a veth pair whose other end is on the host.
use super::configuration::INTERFACE;
use crate::context::Context as _;
use crate::network::frame_hook::FrameHook;
use crate::network::{links, netns};
use futures::TryStreamExt as _;
use node::network::NetworkError;
use rtnetlink::packet_route::link::{InfoKind, LinkAttribute, LinkInfo, LinkMessage};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use std::path::Path;

/// The veth pair of a pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PodLink {
    /// The index of the host's end.
    index: u32,
    /// The addresses of the pod's end.
    mac: Vec<u8>,
    ip: IpAddr,
}

/// Prepares a new namespace for the plug-ins.
pub(super) async fn prepare_namespace(path: &Path) -> Result<(), NetworkError> {
    netns::inside(Some(path), || async {
        links::ignore_router_advertisements("default")?;
        links::bring_up_loopback(&links::open()?).await
    })
    .await
}

/// Finds the veth pair that the plug-ins have created; `None` if they use another kind of link.
pub(super) async fn find_link(path: &Path, ip: IpAddr) -> Result<Option<PodLink>, NetworkError> {
    let inner = netns::inside(Some(path), || async {
        let handle = links::open()?;
        let mut found = handle.link().dump().match_name(INTERFACE.to_owned()).execute();
        let link = found.try_next().await.cannot("find the pod's eth0")?;
        link.ok_or_else(|| NetworkError::LinkNotFound { name: INTERFACE.into() })
    });
    let inner = inner.await?;
    let Some(index) = veth_peer(&inner) else { return Ok(None) };
    let outer = host_link(index).await?;
    let Some(outer) = outer.filter(|outer| veth_peer(outer) == Some(inner.header.index)) else {
        return Ok(None);
    };

    let mac = inner.attributes.iter().find_map(|attribute| match attribute {
        LinkAttribute::Address(address) => Some(address.clone()),
        _ => None,
    });
    Ok(mac.map(|mac| PodLink { index: outer.header.index, mac, ip }))
}

/// Lets the pod reach a member that listens on loopback, through the Service `kubernetes`. The
/// chain `guard` must exist.
pub(super) async fn route_loopback(link: &PodLink) -> Result<(), NetworkError> {
    let mut index = Some(link.index);
    // The host's end, and then its bridge.
    while let Some(next) = index.take() {
        for attribute in host_link(next).await?.into_iter().flat_map(|link| link.attributes) {
            match attribute {
                LinkAttribute::IfName(name) => {
                    links::set_parameter("ipv4", &name, "route_localnet", "1")?;
                }
                LinkAttribute::Controller(bridge) => index = Some(bridge),
                _ => {}
            }
        }
    }
    Ok(())
}

async fn host_link(index: u32) -> Result<Option<LinkMessage>, NetworkError> {
    let handle = links::open()?;
    match handle.link().dump().match_ifindex(index).execute().try_next().await {
        Err(rtnetlink::Error::NetlinkError(error))
            if error.to_io().raw_os_error() == Some(nix::libc::ENODEV) =>
        {
            Ok(None)
        }
        result => Ok(result.cannot("read the host's end of the pod's link")?),
    }
}

/// The index of the other end, if the link is a veth.
fn veth_peer(link: &LinkMessage) -> Option<u32> {
    let is_veth = link.attributes.iter().any(|attribute| {
        matches!(attribute, LinkAttribute::LinkInfo(all)
            if all.contains(&LinkInfo::Kind(InfoKind::Veth)))
    });
    link.attributes.iter().find_map(|attribute| match attribute {
        LinkAttribute::Link(peer) if is_veth => Some(*peer),
        _ => None,
    })
}

/// The script that deletes the table of [`host_rules`].
pub(super) fn delete_host_table(table: &str) -> String {
    format!("add table inet {table}\ndelete table inet {table}\n")
}

/// Replaces the table that protects the host's loopback addresses, for which the plug-in `portmap`
/// sets `route_localnet` too (CVE-2020-8558), and that checks the sources of routed pods.
pub(super) fn host_rules(table: &str, checked: &[PodLink]) -> String {
    format!(
        "{}table inet {table} {{
            {}
            chain prerouting {{
                type filter hook prerouting priority raw; iif @ports goto check
            }}
            chain guard {{
                type filter hook input priority filter;
                ip daddr 127.0.0.0/8 iif != lo ct status dnat accept
                ip daddr 127.0.0.0/8 iif != lo drop
            }}
        }}\n",
        delete_host_table(table),
        source_checks(checked, "", ""),
    )
}

/// Replaces the table that checks the sources of pods on a bridge.
pub(super) fn bridge_rules(hook: FrameHook, table: &str, checked: &[PodLink]) -> String {
    let senders = set("senders", "iif . ether saddr", checked, |link| {
        let octets: Vec<String> = link.mac.iter().map(|octet| format!("{octet:02x}")).collect();
        format!("{} . {}", link.index, octets.join(":"))
    });
    let frames = "iif . ether saddr != @senders drop
        ether type arp iif . arp saddr ether != @senders drop
        ether type arp iif . arp saddr ip @sources accept";
    let checks = source_checks(checked, &senders, frames);
    // The link of a pod that is being detached has no name any more.
    let names = checked.iter().filter_map(|link| nix::net::if_::if_indextoname(link.index).ok());
    let names: Vec<String> = names.map(|name| name.to_string_lossy().into_owned()).collect();
    format!(
        "{}table {} {table} {{\n{checks}\n}}\n{}",
        hook.delete_table(table),
        hook.family(),
        hook.entrances(table, "iif @ports", &names)
    )
}

/// The DHCP client of the plug-in `dhcp` sends through the pod's link, also without an address.
fn source_checks(checked: &[PodLink], sets: &str, first_rules: &str) -> String {
    let ports = set("ports", "iif", checked, |link| link.index.to_string());
    let sources =
        set("sources", "iif . ip saddr", checked, |link| format!("{} . {}", link.index, link.ip));
    format!(
        "{ports}{sources}{sets}
        chain check {{
            {first_rules}
            meta protocol ip iif . ip saddr @sources accept
            meta protocol ip ip saddr 0.0.0.0 udp sport 68 udp dport 67 accept
            drop
        }}"
    )
}

fn set(name: &str, key: &str, links: &[PodLink], element: fn(&PodLink) -> String) -> String {
    if links.is_empty() {
        return format!("set {name} {{ typeof {key}; }}\n");
    }
    let elements: Vec<String> = links.iter().map(element).collect();
    format!("set {name} {{ typeof {key}; elements = {{ {} }}; }}\n", elements.join(", "))
}
