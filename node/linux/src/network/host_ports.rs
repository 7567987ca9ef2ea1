//! The rules of a pod's host ports, and the UDP flows that contradict them. Pure.
use super::private_address::{self, PrivateAddress};
use crate::conntrack::Flow;
use crate::nft;
use model::ip_family::IpFamily;
use node::runtime::HostPort;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

/// The rules in two chains: one for incoming connections, one for local processes.
pub(super) fn rules(
    table: &str,
    chains: &[String; 2],
    ip: IpAddr,
    ports: &[HostPort],
    node: Option<PrivateAddress>,
) -> String {
    let family = IpFamily::of(ip);
    let keyword = nft::keyword(family);
    let table = format!("{keyword} {table}");
    let mut text = format!("add table {table}\n");
    // These chains precede those of Services, so that a load balancer does not take the port from
    // the pod.
    for (chain, hook) in chains.iter().zip(["prerouting priority -101", "output priority -101"]) {
        text += &format!("add chain {table} {chain} {{ type nat hook {hook}; }}\n");
        // The saved rules of both families are applied again if the table of one is missing.
        text += &format!("flush chain {table} {chain}\n");
        if family == IpFamily::Ipv6 {
            // The kernel forwards nothing from ::1. A refusal lets a client try 127.0.0.1 at once.
            text += &format!("add rule {table} {chain} ip6 saddr ::1 accept\n");
        }
        for port in ports {
            let address = match family.parse_address(&port.address) {
                Some(address) if !address.is_unspecified() => format!("{keyword} daddr {address} "),
                // The port is only for the other family.
                None if !port.address.is_empty() => continue,
                _ => private_address::nft_match(node, family),
            };
            let protocol = match port.protocol.as_str() {
                protocol @ ("udp" | "sctp") => protocol,
                _ => "tcp",
            };
            let to = format!("fib daddr type local {address}{protocol} dport {}", port.host);
            // Hairpin traffic must be masqueraded.
            text += &format!("add rule {table} {chain} {keyword} saddr {ip} {to} {}\n", nft::MARK);
            let target = SocketAddr::new(ip, port.container);
            text += &format!("add rule {table} {chain} {to} dnat to {target}\n");
        }
    }
    text
}

/// The target of each UDP host port, by its address (`None` for all) and number.
#[derive(Debug, Default)]
pub(super) struct UdpPorts(BTreeMap<(Option<IpAddr>, u16), SocketAddr>);

impl UdpPorts {
    /// Reads the output of [`rules`], which is all that the agent saves of a pod's ports.
    pub(super) fn parse(rules: &str, family: IpFamily) -> Self {
        let parse = |line: &str| {
            let words: Vec<&str> = line.split_once(" type local ")?.1.split(' ').collect();
            let [address @ .., "udp", "dport", port, "dnat", "to", target] = &words[..] else {
                return None;
            };
            let address = address.last().and_then(|ip| ip.parse().ok());
            let target: SocketAddr = target.parse().ok()?;
            family.has(target.ip()).then_some(((address, port.parse().ok()?), target))
        };
        Self(rules.lines().filter_map(parse).collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Where these ports lead the flow; `None` if it is for none of them.
    pub(super) fn target(&self, flow: &Flow, local: &BTreeSet<IpAddr>) -> Option<SocketAddr> {
        let ip = flow.destination.ip();
        let port = flow.destination.port();
        if !local.contains(&ip) && !ip.is_loopback() {
            return None;
        }
        self.0.get(&(Some(ip), port)).or_else(|| self.0.get(&(None, port))).copied()
    }
}
