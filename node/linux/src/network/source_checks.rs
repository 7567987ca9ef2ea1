//! The bridge rules that let a pod send only IPv4 and ARP, and only with its own addresses. Pure.
//!
//! The host's end of a pod's veth pair has the pod's IP address as its link group, and the pod's
//! MAC address follows from that address. So the rules for a whole block of addresses are written
//! once, and the start of a pod needs no transaction.
use api::pod_range::Cidr;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// The prefix length of the largest block.
const BLOCK_LENGTH: u8 = 24;

/// The MAC address of a new pod.
pub(super) fn mac_address(ip: Ipv4Addr) -> Vec<u8> {
    [&[0x02, 0x58], &ip.octets()[..]].concat()
}

/// The link group of the host's end of a pod's veth pair.
pub(super) fn link_group(ip: Ipv4Addr) -> u32 {
    ip.to_bits()
}

/// The block of a pod's address in the pod CIDR `range`.
pub(super) fn block(ip: Ipv4Addr, range: Cidr) -> Cidr {
    Cidr::around(ip, range.length().max(BLOCK_LENGTH))
}

pub(super) fn delete_table(table: &str) -> String {
    format!("add table bridge {table}\ndelete table bridge {table}\n")
}

/// Replaces the table. `running` has the MAC addresses of the existing pods, which an earlier
/// version chose at random. `blocks` must not be empty.
pub(super) fn rules(
    table: &str,
    blocks: &BTreeSet<Cidr>,
    running: &BTreeMap<Ipv4Addr, Vec<u8>>,
) -> String {
    let addresses = blocks.iter().flat_map(|block| {
        let hosts = 0..1 << (32 - block.length());
        hosts.map(|host| Ipv4Addr::from_bits(block.network().to_bits() + host))
    });
    let addresses: BTreeSet<Ipv4Addr> = addresses.chain(running.keys().copied()).collect();
    let sender = |ip: Ipv4Addr, mac: &[u8]| {
        let octets: Vec<String> = mac.iter().map(|octet| format!("{octet:02x}")).collect();
        format!("{} . {}", link_group(ip), octets.join(":"))
    };
    let mut senders: BTreeSet<String> = running.iter().map(|(ip, mac)| sender(*ip, mac)).collect();
    senders.extend(addresses.iter().map(|ip| sender(*ip, &mac_address(*ip))));

    let senders = Vec::from_iter(senders).join(", ");
    let list = |element: fn(Ipv4Addr) -> String| {
        addresses.iter().copied().map(element).collect::<Vec<_>>().join(", ")
    };
    let ports = list(|ip| link_group(ip).to_string());
    let sources = list(|ip| format!("{} . {ip}", link_group(ip)));
    format!(
        "{}table bridge {table} {{
            set ports {{ typeof iifgroup; elements = {{ {ports} }}; }}
            set senders {{ typeof iifgroup . ether saddr; elements = {{ {senders} }}; }}
            set sources {{ typeof iifgroup . ip saddr; elements = {{ {sources} }}; }}
            chain check {{
                iifgroup . ether saddr != @senders drop
                ether type ip iifgroup . ip saddr @sources accept
                ether type arp iifgroup . arp saddr ether != @senders drop
                ether type arp iifgroup . arp saddr ip @sources accept
                drop
            }}
            chain prerouting {{
                type filter hook prerouting priority filter; iifgroup @ports goto check
            }}
        }}\n",
        delete_table(table)
    )
}
