//! Renders openings as chains of iptables. Pure.
//!
//! A built-in chain that drops by default gets one jump to a chain of Rutter. Those only accept or
//! return, so the firewall still decides about all other packets.
use super::rule::{Conditions, SERVICE_PROTOCOLS, Selector};
use super::saved::{Clause, FORWARD, INPUT, OUTPUT, SavedTable, Verdict};
use crate::firewall::openings::{Openings, PodOpenings, Port};
use model::ip_family::IpFamily;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The rules of each chain, by its name.
pub(super) type Chains = BTreeMap<String, Vec<String>>;

/// Accepts the packets of the cluster's machines.
const MACHINES: &str = "MACHINES";
/// Accepts a translated connection if INPUT would accept its original destination.
const PUBLIC: &str = "PUBLIC";

const KNOWN: &str = "-m conntrack --ctstate RELATED,ESTABLISHED";
const TRANSLATED: &str = "-m conntrack --ctstate DNAT";
/// The Service proxy marks the first packet of a connection that it will masquerade.
const MARKED: &str = "-m mark --mark 0x4000/0x4000";

/// The chains that this table needs.
pub(super) fn chains(
    prefix: &str,
    family: IpFamily,
    openings: &Openings,
    table: &SavedTable,
) -> Chains {
    let pods = openings.pods.iter().find(|pods| pods.range.family() == family);
    let machines = openings.machine_ranges(family);
    let machines: Vec<String> =
        machines.iter().map(|range| format!("-s {range} -j ACCEPT")).collect();
    let renderer = Renderer { prefix, family, has_machines: !machines.is_empty() };

    let mut chains = Chains::new();
    for (built_in, rules) in [
        (INPUT, renderer.input(openings, pods)),
        (FORWARD, pods.map(|pods| renderer.forward(pods, table)).unwrap_or_default()),
        (OUTPUT, pods.map(output).unwrap_or_default()),
    ] {
        if !rules.is_empty() && table.place(built_in).is_some() {
            chains.insert(format!("{prefix}{built_in}"), rules);
        }
    }
    let cluster_ips = pods.iter().flat_map(|pods| &pods.services);
    let cluster_ips =
        cluster_ips.map(|range| format!("-m conntrack --ctorigdst {range} -j RETURN"));
    let public = cluster_ips.chain(repeat_input(&table.clauses(INPUT))).collect();
    for (name, rules) in [(MACHINES, machines), (PUBLIC, public)] {
        let name = format!("{prefix}{name}");
        if chains.values().flatten().any(|rule| rule.ends_with(&name)) {
            chains.insert(name, rules);
        }
    }
    chains
}

/// The commands that give each built-in chain its jump, in time, and remove those that are unused.
pub(super) fn jumps(prefix: &str, chains: &Chains, table: &SavedTable) -> String {
    let mut commands = String::new();
    for built_in in [INPUT, FORWARD, OUTPUT] {
        let own = format!("{prefix}{built_in}");
        let jump = format!("-j {own}");
        let rules = table.rules(built_in).iter().enumerate();
        let present: Vec<usize> =
            rules.filter(|(_, rule)| **rule == jump).map(|(index, _)| index).collect();
        let place = if chains.contains_key(&own) { table.place(built_in) } else { None };
        if place.is_some_and(|place| present.first().is_some_and(|first| *first < place)) {
            continue;
        }

        // If there is a place, these jumps all stand after it, so deleting them does not move it.
        commands += &format!("-D {built_in} {jump}\n").repeat(present.len());
        if let Some(place) = place {
            commands += &format!("-I {built_in} {} {jump}\n", place + 1);
        }
    }
    commands
}

/// The input of `iptables-restore --noflush` that replaces all chains with this prefix.
pub(super) fn script(prefix: &str, chains: &Chains, table: &SavedTable) -> String {
    let unused =
        table.names().filter(|name| name.starts_with(prefix) && !chains.contains_key(*name));
    crate::service_proxy::iptables::script(
        "filter",
        &Vec::from_iter(chains),
        &jumps(prefix, chains, table),
        &Vec::from_iter(unused),
    )
}

struct Renderer<'a> {
    prefix: &'a str,
    family: IpFamily,
    has_machines: bool,
}

impl Renderer<'_> {
    fn input(&self, openings: &Openings, pods: Option<&PodOpenings>) -> Vec<String> {
        let prefix = self.prefix;
        let mut rules = Vec::new();
        if let Some(pods) = pods {
            let icmp = if self.family == IpFamily::Ipv4 { "icmp" } else { "ipv6-icmp" };
            let tunnel = pods.tunnel.iter().map(|tunnel| format!("-i {tunnel}"));
            for origin in std::iter::once(from_pods(pods)).chain(tunnel) {
                rules.push(format!("{origin} {KNOWN} -j ACCEPT"));
                // A Service may lead to this machine, as `kubernetes` does.
                rules.push(format!("{origin} {TRANSLATED} -j ACCEPT"));
                rules.push(format!("{origin} -p {icmp} -j ACCEPT"));
                let ports = self.ports(&pods.ports);
                rules.extend(ports.map(|port| format!("{origin} {port} -j ACCEPT")));
            }
            rules.push(format!("{TRANSLATED} {MARKED} -j {prefix}{PUBLIC}"));
        }

        rules.extend(self.ports(&openings.for_anybody).map(|port| format!("{port} -j ACCEPT")));
        if self.has_machines {
            let ports = self.ports(&openings.for_machines);
            rules.extend(ports.map(|port| format!("{port} -j {prefix}{MACHINES}")));
        }
        rules
    }

    fn forward(&self, pods: &PodOpenings, table: &SavedTable) -> Vec<String> {
        let prefix = self.prefix;
        let to_pods = to_pods(pods);
        let mut rules = vec![format!("{KNOWN} {TRANSLATED} -j ACCEPT")];
        // Docker relies on the default to keep others from the ports that it has not published.
        for bridge in table.docker_bridges() {
            let direct = "-m conntrack ! --ctstate RELATED,ESTABLISHED,DNAT";
            rules.push(format!("-o {bridge} {direct} -j RETURN"));
        }

        rules.push(format!("{} -j ACCEPT", from_pods(pods)));
        rules.push(format!("{to_pods} {KNOWN} -j ACCEPT"));
        rules.extend(pods.tunnel.iter().map(|tunnel| format!("-i {tunnel} -j ACCEPT")));
        for range in &pods.routed {
            rules.push(format!("-s {range} -j ACCEPT"));
            rules.push(format!("-d {range} {KNOWN} -j ACCEPT"));
        }
        if !pods.other_pods.is_empty() {
            let ranges = pods.other_pods.iter();
            rules.extend(ranges.map(|range| format!("-s {range} {to_pods} -j ACCEPT")));
            // Another node has masqueraded the client of one of its node ports.
            if self.has_machines {
                rules.push(format!("{to_pods} -j {prefix}{MACHINES}"));
            }
        }

        // With `externalTrafficPolicy: Local` and for host ports, the packet has no mark.
        for matches in [to_pods.as_str(), MARKED] {
            rules.push(format!("{matches} {TRANSLATED} -j {prefix}{PUBLIC}"));
        }
        rules
    }

    /// The matches for each port of this family.
    fn ports<'a>(&self, ports: impl IntoIterator<Item = &'a Port>) -> impl Iterator<Item = String> {
        ports.into_iter().filter(|port| port.is_in(self.family)).map(|port| {
            let address = port.address.map(|ip| format!("-d {ip} ")).unwrap_or_default();
            format!("{address}-p {} --dport {}", port.protocol.text(), port.number)
        })
    }
}

/// Probes, DNS answers and the API's answers go from the machine to its pods.
fn output(pods: &PodOpenings) -> Vec<String> {
    let tunnel = pods.tunnel.iter().map(|tunnel| format!("-o {tunnel}"));
    std::iter::once(to_pods(pods)).chain(tunnel).map(|link| format!("{link} -j ACCEPT")).collect()
}

fn from_pods(pods: &PodOpenings) -> String {
    pods.bridge.as_ref().map_or(format!("-s {}", pods.range), |bridge| format!("-i {bridge}"))
}

fn to_pods(pods: &PodOpenings) -> String {
    pods.bridge.as_ref().map_or(format!("-d {}", pods.range), |bridge| format!("-o {bridge}"))
}

/// Repeats the clauses of INPUT for the destination that a connection had before its translation.
/// So `ufw allow 80/tcp` opens a load balancer's port, as it would open that of a process.
fn repeat_input(input: &[Clause]) -> Vec<String> {
    let mut rules = Vec::new();
    for Clause { conditions, verdict, .. } in input {
        let Conditions { source, link, destination, protocol, ports, repeatable, .. } = conditions;
        let target = match verdict {
            Verdict::Accept => "-j ACCEPT",
            Verdict::Drop => "-j RETURN",
            Verdict::Count => "",
            Verdict::Log => continue,
        };
        if !SERVICE_PROTOCOLS.into_iter().any(|protocol| conditions.has_protocol(protocol)) {
            continue;
        }

        let selectors = [
            option(source, "", "-s"),
            option(link, "", "-i"),
            option(protocol, "", "-p"),
            option(destination, "-m conntrack ", "--ctorigdst"),
        ]
        .concat();
        let port = |range: &RangeInclusive<u16>| {
            format!("-m conntrack --ctorigdstport {}:{} ", range.start(), range.end())
        };
        let ports =
            ports.as_ref().map_or(vec![String::new()], |all| all.iter().map(port).collect());
        // These come last, because some of them count each packet that reaches them.
        let repeated: String = repeatable.iter().map(|text| format!("{text} ")).collect();
        for port in ports {
            rules.push(format!("{selectors}{port}{repeated}{target}").trim_end().to_owned());
        }
    }
    rules
}

/// An option with a space after it, or nothing without a selector.
fn option(selector: &Option<Selector>, module: &str, name: &str) -> String {
    let Some(Selector { value, is_negated }) = selector else { return String::new() };
    format!("{module}{}{name} {value} ", if *is_negated { "! " } else { "" })
}
