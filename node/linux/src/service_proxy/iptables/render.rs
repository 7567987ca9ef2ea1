//! Renders Service ports as iptables chains, with the same decisions as the rules for nftables.
//! Pure. Text from objects must be parsed or sanitized before it enters a rule.
//!
//! The table `nat` cannot drop or reject a packet. It sets a mark, on which `filter` acts.
use crate::limits::SERVICE_NAME_SHOWN;
use crate::network::private_address;
use crate::service_proxy::kernel::NodeNetwork;
use node::service_proxy::table::{Endpoint, PortTable, ServicePort, TrafficPolicy};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// The rules of each chain.
pub(super) type Chains = BTreeMap<String, Vec<String>>;

// The chains that exist without any Service.
pub(super) const DISPATCH: &str = "SERVICES";
pub(super) const POSTROUTING: &str = "POSTROUTING";
pub(super) const FILTER: &str = "FILTER";
const NODE_PORTS: &str = "NODEPORTS";
const MARK_UNLESS_POD: &str = "MARK-UNLESS-POD";
const DROP: &str = "DROP";
const REFUSE: &str = "REFUSE";

/// kube-proxy uses the same two bits. Both together mean that the connection is refused.
const MARK_TO_MASQUERADE: &str = "-j MARK --or-mark 0x4000";
const DROP_MARK: &str = "0x8000/0xc000";
const REFUSE_MARK: &str = "0xc000/0xc000";

pub(super) fn filter_chains(prefix: &str) -> Chains {
    let rules = vec![
        format!("-p tcp -m mark --mark {REFUSE_MARK} -j REJECT --reject-with tcp-reset"),
        format!("-m mark --mark {REFUSE_MARK} -j REJECT"),
        format!("-m mark --mark {DROP_MARK} -j DROP"),
    ];
    [(format!("{prefix}{FILTER}"), rules)].into()
}

pub(super) fn nat_chains(prefix: &str, table: &PortTable, network: &NodeNetwork) -> Chains {
    let mut builder = ChainBuilder { prefix, network, chains: Chains::new() };
    builder.add_fixed_chains();

    let mut cluster = Vec::new();
    let mut balancer = Vec::new();
    let mut external = Vec::new();
    let mut node_ports = Vec::new();
    for port in table.values().flatten() {
        let jumps = builder.add_port(port);
        let matches = |number: u16| {
            format!("-p {} --dport {number} {}", port.protocol.text(), comment(&port.service))
        };
        let rules = |addresses: &BTreeSet<IpAddr>, jump: &str| -> Vec<String> {
            addresses.iter().map(|ip| format!("-d {ip} {} {jump}", matches(port.port))).collect()
        };
        cluster.extend(rules(&port.cluster_addresses, &jumps.cluster));
        balancer.extend(rules(&port.balancer_addresses, &jumps.balancer));
        external.extend(rules(&port.external_addresses, &jumps.external));
        node_ports
            .extend(port.node_port.map(|number| format!("{} {}", matches(number), jumps.external)));
    }

    // Cluster IPs come first, so that no Service can capture one by listing it as an external IP.
    let addresses: BTreeSet<_> =
        table.values().flatten().flat_map(|port| &port.cluster_addresses).collect();
    cluster.extend(addresses.iter().map(|ip| format!("-d {ip} ! -p icmp -j {prefix}{REFUSE}")));
    let node_ports = builder.add(NODE_PORTS, node_ports);
    let local = match network.private_address {
        Some(own) => vec![format!("-d {} {node_ports}", own.ip())],
        None => vec![
            format!("-d {} -j RETURN", private_address::range()),
            format!("! -d 127.0.0.0/8 -m addrtype --dst-type LOCAL {node_ports}"),
        ],
    };
    builder.add(DISPATCH, [cluster, balancer, external, local].concat());
    builder.chains
}

/// The jump for each type of destination address.
#[derive(Default)]
struct Jumps {
    cluster: String,
    external: String,
    balancer: String,
}

struct ChainBuilder<'a> {
    prefix: &'a str,
    network: &'a NodeNetwork,
    chains: Chains,
}

impl ChainBuilder<'_> {
    /// Returns the jump to the new chain.
    fn add(&mut self, name: &str, rules: Vec<String>) -> String {
        self.chains.insert(format!("{}{name}", self.prefix), rules);
        self.jump(name)
    }

    fn jump(&self, name: &str) -> String {
        format!("-j {}{name}", self.prefix)
    }

    fn add_fixed_chains(&mut self) {
        for (name, mark) in [(DROP, DROP_MARK), (REFUSE, REFUSE_MARK)] {
            self.add(name, vec![format!("-j MARK --set-xmark {mark}"), "-j ACCEPT".into()]);
        }
        let NodeNetwork { pod_ranges, bridge_netfilter, .. } = self.network;
        let pods = pod_ranges.iter().map(|range| format!("-s {range} -j RETURN"));
        let others = pod_ranges.first().map(|_| MARK_TO_MASQUERADE.to_owned());
        self.add(MARK_UNLESS_POD, pods.chain(others).collect());

        let mut rules = Vec::new();
        if !bridge_netfilter {
            rules.extend(pod_ranges.iter().map(|range| {
                format!("-s {range} -d {range} -m conntrack --ctstate DNAT {MARK_TO_MASQUERADE}")
            }));
        }
        rules.push("-m mark ! --mark 0x4000/0x4000 -j RETURN".into());
        // Clear the mark, because an encapsulated packet would inherit it.
        rules.push("-j MARK --xor-mark 0x4000".into());
        rules.push("-j MASQUERADE --random-fully".into());
        self.add(POSTROUTING, rules);
    }

    /// The jumps do not depend on the endpoints, so a change of those leaves `DISPATCH` alone.
    fn add_port(&mut self, port: &ServicePort) -> Jumps {
        let id =
            format!("{}:{}:{}:{}", port.service, port.port_name, port.protocol.text(), port.port);
        let anywhere = self.add_balancing(port, &id, TrafficPolicy::Cluster);
        let mut by_policy = |policy| match policy {
            TrafficPolicy::Cluster => anywhere.clone(),
            TrafficPolicy::Local => self.add_balancing(port, &id, policy),
        };
        let internal = by_policy(port.internal_policy);
        let external = by_policy(port.external_policy);

        let cluster = self.add(&name('C', &id), vec![self.jump(MARK_UNLESS_POD), internal]);
        let has_others = !port.balancer_addresses.is_empty() || !port.external_addresses.is_empty();
        if port.node_port.is_none() && !has_others {
            return Jumps { cluster, ..Jumps::default() };
        }

        let mut rules = Vec::new();
        if port.external_policy == TrafficPolicy::Local {
            // Pods and local processes reach all endpoints.
            let ranges = &self.network.pod_ranges;
            rules.extend(ranges.iter().map(|range| format!("-s {range} {anywhere}")));
            for target in [MARK_TO_MASQUERADE, &anywhere] {
                rules.push(format!("-m addrtype --src-type LOCAL {target}"));
            }
        } else {
            rules.push(MARK_TO_MASQUERADE.into());
        }
        rules.push(external);
        let external = self.add(&name('X', &id), rules);
        let balancer = match self.add_source_ranges(port) {
            Some(check) => self.add(&name('B', &id), vec![check, external.clone()]),
            None => external.clone(),
        };
        Jumps { cluster, external, balancer }
    }

    /// Adds the chain that drops other clients than those of `loadBalancerSourceRanges`. The ports
    /// of a Service share it.
    fn add_source_ranges(&mut self, port: &ServicePort) -> Option<String> {
        let sources = port.sources.as_ref()?;
        let name = name('S', &port.service);
        if self.chains.contains_key(&format!("{}{name}", self.prefix)) {
            return Some(self.jump(&name));
        }
        let allowed = sources.iter().map(|(ip, length)| format!("-s {ip}/{length} -j RETURN"));
        Some(self.add(&name, allowed.chain([self.jump(DROP)]).collect()))
    }

    /// Adds a chain that picks one of the endpoints that `policy` allows.
    fn add_balancing(&mut self, port: &ServicePort, id: &str, policy: TrafficPolicy) -> String {
        let endpoints = port.endpoints_for(policy);
        if endpoints.is_empty() {
            return self.jump(if port.endpoints.is_empty() { REFUSE } else { DROP });
        }
        let mut known_clients = Vec::new();
        let mut choices = Vec::new();
        for (index, Endpoint { ip, port: number }) in endpoints.iter().enumerate() {
            let chain = name('E', &format!("{id}:{ip}:{number}"));
            let clients = format!("-m recent --name {}{chain}", self.prefix);
            let mut rules = vec![format!("-s {ip} {MARK_TO_MASQUERADE}")];
            if let Some(seconds) = port.affinity {
                let jump = self.jump(&chain);
                known_clients.push(format!("{clients} --rcheck --seconds {seconds} --reap {jump}"));
                rules.push(format!("{clients} --set"));
            }
            rules.push(format!(
                "-p {} -j DNAT --to-destination {ip}:{number}",
                port.protocol.text()
            ));

            let jump = self.add(&chain, rules);
            choices.push(match endpoints.len() - index {
                1 => jump,
                left => {
                    let probability = 1.0 / left as f64;
                    format!("-m statistic --mode random --probability {probability:.10} {jump}")
                }
            });
        }
        let kind = if policy == TrafficPolicy::Local { 'L' } else { 'A' };
        self.add(&name(kind, id), [known_clients, choices].concat())
    }
}

/// A unique name of 16 characters.
fn name(kind: char, id: &str) -> String {
    format!("{kind}{}", crate::short_hash::hex_digits(id, 15))
}

fn comment(service: &str) -> String {
    let plain = service.chars().filter(|c| c.is_ascii_alphanumeric() || "-./".contains(*c));
    format!("-m comment --comment \"{}\"", plain.take(SERVICE_NAME_SHOWN).collect::<String>())
}
