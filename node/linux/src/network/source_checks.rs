//! The rules that let a pod send only in the cluster's IP families, and only with its own
//! addresses. Pure.
//!
//! The host's end of a pod's veth pair has a link group that follows from the pod's primary
//! address, and so do its other addresses. So the rules for a whole block of addresses are written
//! once, and the start of a pod needs no transaction, unless the kernel lacks the family `bridge`.
//!
//! The checks cover IP and MAC addresses, also in ARP and in neighbour advertisements. They drop
//! packets from or to a link-local IPv6 address, except for neighbour discovery, and IPv6 fragments
//! with the hop limit 255. The bridge and the pods ignore router advertisements.
use super::frame_hook::FrameHook;
use api::pod_range::{Cidr, Cidrs};
use model::ip_family::{IpFamily, address_bits};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::net::{IpAddr, Ipv6Addr};

/// The largest block has 256 addresses.
const BLOCK_BITS: u8 = 8;

const IPV4_CHECKS: &str = "
    ether type ip iifgroup . ip saddr @sources accept
    ether type arp iifgroup . arp saddr ether != @senders drop
    ether type arp iifgroup . arp saddr ip @sources accept";

/// A pod may advertise only its own addresses, and `@th,64,128` is the advertised one. Link-local
/// addresses serve only neighbour discovery, because NetworkPolicies do not name them. That also
/// stops router advertisements and redirects, which are valid only from such an address.
///
/// Fragments could hide the type or the advertised address from these rules. A receiver refuses
/// fragmented neighbour discovery (RFC 6980), but connection tracking reassembles it on the way.
/// Such a message must have the hop limit 255, which each fragment shows.
const IPV6_CHECKS: &str = "
    ip6 hoplimit 255 exthdr frag exists drop
    icmpv6 type nd-neighbor-advert iifgroup . @th,64,128 != @targets drop
    icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } iifgroup . ip6 saddr @neighbours accept
    ether type ip6 ip6 daddr != fe80::/10 iifgroup . ip6 saddr @sources6 accept";

/// The MAC address of a new pod.
pub(super) fn mac_address(ip: IpAddr) -> Vec<u8> {
    [&[0x02, 0x58], &link_group(ip).to_be_bytes()[..]].concat()
}

/// The link group of the host's end of a pod's veth pair.
pub(super) fn link_group(ip: IpAddr) -> u32 {
    match ip {
        IpAddr::V4(ip) => ip.to_bits(),
        // The ranges of a cluster's nodes differ within 16 adjacent bits, so their folded prefixes
        // differ too. That keeps the pods of agents on one machine apart.
        IpAddr::V6(ip) => {
            let [prefix @ .., host] = ip.segments();
            let folded = prefix.into_iter().fold(0, |all, segment| all ^ segment);
            u32::from(folded) << 16 | u32::from(host)
        }
    }
}

/// The address that the kernel derives from a pod's MAC address (RFC 4291, appendix A).
fn link_local(ip: IpAddr) -> Ipv6Addr {
    let [a, b, c, d] = link_group(ip).to_be_bytes();
    [0xfe, 0x80, 0, 0, 0, 0, 0, 0, 0x00, 0x58, a, 0xff, 0xfe, b, c, d].into()
}

/// The block of a pod's address in the pod CIDR `range`.
pub(super) fn block(ip: IpAddr, range: Cidr) -> Cidr {
    Cidr::around(ip, range.length().max(IpFamily::of(ip).bits() - BLOCK_BITS))
}

/// Replaces the table. `running` has the MAC addresses of the existing pods, which an earlier
/// version chose at random. `blocks` must not be empty. `links` are the host's ends of the pods'
/// veth pairs.
pub(super) fn rules(
    hook: FrameHook,
    table: &str,
    ranges: Cidrs,
    blocks: &BTreeSet<Cidr>,
    running: &BTreeMap<IpAddr, Vec<u8>>,
    links: &[String],
) -> String {
    let addresses =
        blocks.iter().flat_map(|block| (0..1 << block.host_bits()).map(|host| block.address(host)));
    // All other links of the machine have the group 0, and no pod has.
    let addresses = addresses.filter(|ip| link_group(*ip) != 0);
    let addresses: BTreeSet<IpAddr> = addresses.chain(running.keys().copied()).collect();
    let sender = |ip: IpAddr, mac: &[u8]| {
        let octets: Vec<String> = mac.iter().map(|octet| format!("{octet:02x}")).collect();
        format!("{} . {}", link_group(ip), octets.join(":"))
    };
    let mut senders: BTreeSet<String> = running.iter().map(|(ip, mac)| sender(*ip, mac)).collect();
    senders.extend(addresses.iter().map(|ip| sender(*ip, &mac_address(*ip))));

    let senders = Vec::from_iter(senders).join(", ");
    let ports = Vec::from_iter(addresses.iter().map(|ip| link_group(*ip).to_string())).join(", ");
    let mut sets = String::new();
    let mut checks = String::new();
    for family in ranges.families().iter() {
        let all = addresses.iter().flat_map(|primary| {
            ranges.pod_addresses(*primary).into_iter().map(|ip| (*primary, ip))
        });
        let sources: Vec<_> = all.filter(|(_, ip)| family.has(*ip)).collect();
        match family {
            IpFamily::Ipv4 => {
                sets += &set("sources", "ip saddr", sources);
                checks += IPV4_CHECKS;
            }
            IpFamily::Ipv6 => {
                sets += &ipv6_sets(sources);
                checks += IPV6_CHECKS;
            }
        }
    }
    format!(
        "{}table {} {table} {{
            set ports {{ typeof iifgroup; elements = {{ {ports} }}; }}
            set senders {{ typeof iifgroup . ether saddr; elements = {{ {senders} }}; }}
            {sets}
            chain check {{
                iifgroup . ether saddr != @senders drop
                {checks}
                drop
            }}
        }}\n{}",
        hook.delete_table(table),
        hook.family(),
        hook.entrances(table, "iifgroup @ports", links)
    )
}

/// The sets of `IPV6_CHECKS`. `sources` has the primary and the IPv6 address of each pod.
fn ipv6_sets(sources: Vec<(IpAddr, IpAddr)>) -> String {
    let link_locals = sources.iter().map(|(primary, _)| (*primary, link_local(*primary).into()));
    let own: Vec<(IpAddr, IpAddr)> = link_locals.chain(sources.clone()).collect();
    let targets = own.iter().map(|(primary, ip)| (*primary, format!("{:#x}", address_bits(*ip))));
    [
        set("targets", "@th,64,128", targets.collect()),
        set("neighbours", "ip6 saddr", own),
        set("sources6", "ip6 saddr", sources),
    ]
    .concat()
}

/// Declares the values that each pod, named by its primary address, may send in a field.
fn set(name: &str, field: &str, values: Vec<(IpAddr, impl Display)>) -> String {
    let elements =
        values.into_iter().map(|(primary, value)| format!("{} . {value}", link_group(primary)));
    let mut elements = Vec::from_iter(elements).join(", ");
    if !elements.is_empty() {
        elements = format!("elements = {{ {elements} }};");
    }
    format!("set {name} {{ typeof iifgroup . {field}; {elements} }}\n")
}
