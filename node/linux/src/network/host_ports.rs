//! The rules of a pod's host ports, and the UDP flows that contradict them. Pure.
use crate::conntrack::Flow;
use crate::nft;
use node::runtime::HostPort;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddrV4};

/// The rules in two chains: one for incoming connections, one for local processes.
pub(super) fn rules(table: &str, chains: &[String; 2], ip: Ipv4Addr, ports: &[HostPort]) -> String {
    let mut text = format!("add table ip {table}\n");
    // These chains precede those of Services, so that a load balancer does not take the port from
    // the pod.
    for (chain, hook) in chains.iter().zip(["prerouting priority -101", "output priority -101"]) {
        text += &format!("add chain ip {table} {chain} {{ type nat hook {hook}; }}\n");
        for port in ports {
            let address = match port.address.as_str() {
                "" | "0.0.0.0" => String::new(),
                address if address.parse::<Ipv4Addr>().is_ok() => format!("ip daddr {address} "),
                // The pod has an IPv4 address only.
                _ => continue,
            };
            let protocol = match port.protocol.as_str() {
                protocol @ ("udp" | "sctp") => protocol,
                _ => "tcp",
            };
            let to = format!("fib daddr type local {address}{protocol} dport {}", port.host);
            // Hairpin traffic must be masqueraded.
            text += &format!("add rule ip {table} {chain} ip saddr {ip} {to} {}\n", nft::MARK);
            text += &format!("add rule ip {table} {chain} {to} dnat to {ip}:{}\n", port.container);
        }
    }
    text
}

/// The target of each UDP host port, by its address (`None` for all) and number.
#[derive(Debug, Default)]
pub(super) struct UdpPorts(BTreeMap<(Option<Ipv4Addr>, u16), SocketAddrV4>);

impl UdpPorts {
    /// Reads the output of [`rules`], which is all that the agent saves of a pod's ports.
    pub(super) fn parse(rules: &str) -> Self {
        let parse = |line: &str| {
            let words: Vec<&str> = line.split_once(" type local ")?.1.split(' ').collect();
            let [address @ .., "udp", "dport", port, "dnat", "to", target] = &words[..] else {
                return None;
            };
            let address = address.last().and_then(|ip| ip.parse().ok());
            Some(((address, port.parse().ok()?), target.parse().ok()?))
        };
        Self(rules.lines().filter_map(parse).collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Where these ports lead the flow; `None` if it is for none of them.
    pub(super) fn target(&self, flow: &Flow, local: &BTreeSet<Ipv4Addr>) -> Option<SocketAddrV4> {
        let ip = *flow.destination.ip();
        let port = flow.destination.port();
        if !local.contains(&ip) && !ip.is_loopback() {
            return None;
        }
        self.0.get(&(Some(ip), port)).or_else(|| self.0.get(&(None, port))).copied()
    }
}
