//! Reads firewalld's zones, and chooses the entries that Rutter needs in them. Pure.
//!
//! firewalld forwards a link's packets only if its zone has the target ACCEPT, and a new zone or
//! policy would need a reload, which discards the runtime settings of all other programs. So the
//! pods join the built-in zone `trusted`. That would open every port of the machine to them, so a
//! last rich rule rejects all that the default zone does not open either.
//!
//! Each rich rule is written as firewalld prints it (firewalld.richlanguage(5)), so that texts can
//! be compared.
use crate::firewall::openings::{Openings, PodOpenings, Port, PublicPort};
use model::ip_family::IpFamily;
use node::service_proxy::table::Protocol;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

const TRUSTED: &str = "trusted";

/// A setting of a zone.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct ZoneEntry {
    pub(super) kind: EntryKind,
    pub(super) zone: String,
    pub(super) value: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum EntryKind {
    RichRule,
    Interface,
    Source,
}

impl EntryKind {
    /// The end of the options `--add-…` and `--remove-…`.
    pub(super) fn option(self) -> &'static str {
        match self {
            Self::RichRule => "rich-rule",
            Self::Interface => "interface",
            Self::Source => "source",
        }
    }
}

pub(super) struct Zones {
    all: BTreeMap<String, Zone>,
    default: String,
}

#[derive(Default)]
struct Zone {
    accepts_all: bool,
    interfaces: BTreeSet<String>,
    sources: BTreeSet<String>,
    services: BTreeSet<String>,
    /// Such as `80/tcp` and `8000-8080/udp`.
    ports: BTreeSet<String>,
    rich_rules: BTreeSet<String>,
}

impl Zones {
    /// Reads the output of `firewall-cmd --list-all-zones`.
    pub(super) fn parse(text: &str, default: &str) -> Self {
        let mut all = BTreeMap::<String, Zone>::new();
        let mut name = "";
        for line in text.lines().filter(|line| !line.trim().is_empty()) {
            if !line.starts_with([' ', '\t']) {
                name = line.split(' ').next().unwrap_or(line);
            }
            let zone = all.entry(name.to_owned()).or_default();
            let line = line.trim();
            if line.starts_with("rule ") {
                zone.rich_rules.insert(line.to_owned());
                continue;
            }
            let Some((key, value)) = line.split_once(": ") else { continue };
            let words = value.split_whitespace().map(str::to_owned);
            match key {
                "target" => zone.accepts_all = value == "ACCEPT",
                "interfaces" => zone.interfaces = words.collect(),
                "sources" => zone.sources = words.collect(),
                "services" => zone.services = words.collect(),
                "ports" => zone.ports = words.collect(),
                _ => {}
            }
        }
        Self { all, default: default.to_owned() }
    }

    /// An interface or a source can be in only one zone, so the administrator's choice counts too.
    pub(super) fn has(&self, ZoneEntry { kind, zone, value }: &ZoneEntry) -> bool {
        match kind {
            EntryKind::RichRule => {
                self.all.get(zone).is_some_and(|zone| zone.rich_rules.contains(value))
            }
            EntryKind::Interface => self.all.values().any(|zone| zone.interfaces.contains(value)),
            EntryKind::Source => self.all.values().any(|zone| zone.sources.contains(value)),
        }
    }

    pub(super) fn entries_for(&self, openings: &Openings) -> BTreeSet<ZoneEntry> {
        let mut entries = BTreeSet::new();
        let mut add =
            |kind, zone: &str, value| entries.insert(ZoneEntry { kind, zone: zone.into(), value });
        for pods in &openings.pods {
            match &pods.bridge {
                Some(bridge) => add(EntryKind::Interface, TRUSTED, bridge.clone()),
                None => add(EntryKind::Source, TRUSTED, pods.range.to_string()),
            };
            if let Some(tunnel) = &pods.tunnel {
                add(EntryKind::Interface, TRUSTED, tunnel.clone());
            }
            for range in &pods.other_pods {
                add(EntryKind::Source, TRUSTED, range.to_string());
            }
            for rule in self.restrictions(pods) {
                add(EntryKind::RichRule, TRUSTED, rule);
            }
        }

        let rules = rules_for_machines(openings);
        for (name, _) in self.filtering_zones() {
            for rule in &rules {
                add(EntryKind::RichRule, name, rule.clone());
            }
        }
        entries
    }

    /// A zone of the machine's links in which the port is not open, if no such zone has it open.
    pub(super) fn zone_that_closes(&self, port: &PublicPort) -> Option<&str> {
        let zones: Vec<_> = self.filtering_zones().collect();
        if zones.iter().any(|(_, zone)| zone.opens(port.protocol, port.number)) {
            return None;
        }
        let with_link = zones.iter().find(|(_, zone)| !zone.interfaces.is_empty());
        with_link.or(zones.first()).map(|(name, _)| *name)
    }

    /// The zones in which the packets of other machines may arrive and be refused.
    fn filtering_zones(&self) -> impl Iterator<Item = (&str, &Zone)> {
        let zones = self.all.iter().map(|(name, zone)| (name.as_str(), zone));
        zones.filter(|(name, zone)| {
            let is_active = !zone.interfaces.is_empty() || !zone.sources.is_empty();
            !zone.accepts_all && (is_active || *name == self.default)
        })
    }

    /// The rich rules that leave pods only their own ports of the machine, and the public ones.
    fn restrictions(&self, pods: &PodOpenings) -> Vec<String> {
        let Some(default) = self.all.get(&self.default).filter(|zone| !zone.accepts_all) else {
            return Vec::new();
        };
        let family = pods.range.family();
        let icmp = if family == IpFamily::Ipv4 { "icmp" } else { "ipv6-icmp" };
        let own = pods.ports.iter().filter(|port| port.is_in(family));
        let mut allowed: Vec<String> = own.map(port_element).collect();
        allowed.push(format!("protocol value=\"{icmp}\""));
        allowed.extend(default.services.iter().map(|name| format!("service name=\"{name}\"")));
        for (ports, protocol) in default.ports.iter().filter_map(|port| port.split_once('/')) {
            allowed.push(format!("port port=\"{ports}\" protocol=\"{protocol}\""));
        }

        let family = family_attribute(family);
        let from_pods = source(pods.range);
        let mut rules: Vec<String> =
            allowed.iter().map(|what| format!("rule {family} {from_pods} {what} accept")).collect();
        // The pods of other nodes can address this machine only as the gateway of its pods. Their
        // nodes ping that address.
        let to_gateway = format!("destination address=\"{}\"", pods.range.gateway());
        rules.push(format!("rule {family} {to_gateway} protocol value=\"{icmp}\" accept"));
        for packets in [from_pods, to_gateway] {
            rules.push(format!("rule priority=\"32767\" {family} {packets} reject"));
        }
        rules
    }
}

impl Zone {
    fn opens(&self, protocol: Protocol, number: u16) -> bool {
        let is_listed = |listed: &String| {
            let Some((ports, name)) = listed.split_once('/') else { return false };
            let (first, last) = ports.split_once('-').unwrap_or((ports, ports));
            name == protocol.text()
                && first.parse().is_ok_and(|first: u16| first <= number)
                && last.parse().is_ok_and(|last: u16| number <= last)
        };
        let is_in_service = match (protocol, number) {
            (Protocol::Tcp, 80) => self.services.contains("http"),
            (Protocol::Tcp, 443) => self.services.contains("https"),
            _ => false,
        };
        is_in_service || self.ports.iter().any(is_listed)
    }
}

fn rules_for_machines(openings: &Openings) -> Vec<String> {
    let mut rules = Vec::new();
    for family in [IpFamily::Ipv4, IpFamily::Ipv6] {
        let attribute = family_attribute(family);
        for port in openings.for_anybody.iter().filter(|port| port.is_in(family)) {
            rules.push(format!("rule {attribute} {} accept", port_element(port)));
        }
        let machines = openings.machine_ranges(family);
        for port in openings.for_machines.iter().filter(|port| port.is_in(family)) {
            let port = port_element(port);
            let rule = |range| format!("rule {attribute} {} {port} accept", source(range));
            rules.extend(machines.iter().map(rule));
        }
    }
    rules
}

fn family_attribute(family: IpFamily) -> &'static str {
    match family {
        IpFamily::Ipv4 => "family=\"ipv4\"",
        IpFamily::Ipv6 => "family=\"ipv6\"",
    }
}

fn source(range: impl Display) -> String {
    format!("source address=\"{range}\"")
}

fn port_element(port: &Port) -> String {
    let address = port.address.map(|ip| format!("destination address=\"{ip}\" "));
    let address = address.unwrap_or_default();
    format!("{address}port port=\"{}\" protocol=\"{}\"", port.number, port.protocol.text())
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::pod_range::Cidr;

    const ZONES: &str = "block\n  target: %%REJECT%%\n  interfaces: \n\n\
        home (active)\n  target: default\n  interfaces: eth1 rub1\n  ports: 8000-8080/tcp\n\n\
        public (default, active)\n  target: default\n  interfaces: \n  services: http ssh\n  \
        ports: 5432/tcp\n  rich rules: \n\
        \trule family=\"ipv4\" port port=\"1\" protocol=\"tcp\" drop\n\n\
        trusted\n  target: ACCEPT\n  interfaces: \n";

    fn pods() -> Openings {
        let pods = PodOpenings {
            range: Cidr::parse("10.244.0.0/24").expect("a range"),
            bridge: Some("rub1".into()),
            tunnel: None,
            other_pods: Vec::new(),
            services: Vec::new(),
            routed: Vec::new(),
            ports: BTreeSet::new(),
        };
        Openings { pods: vec![pods], ..Openings::default() }
    }

    #[test]
    fn pods_get_what_the_default_zone_opens_and_are_rejected_otherwise() {
        let entries = Zones::parse(ZONES, "public").entries_for(&pods());
        let has = |end: &str| entries.iter().any(|entry| entry.value.ends_with(end));
        assert!(has("source address=\"10.244.0.0/24\" service name=\"ssh\" accept"));
        assert!(has("port port=\"5432\" protocol=\"tcp\" accept"));
        assert!(has("source address=\"10.244.0.0/24\" reject"));
        assert!(!has("port port=\"8000-8080\" protocol=\"tcp\" accept"));

        let entries = Zones::parse(ZONES, TRUSTED).entries_for(&pods());
        assert!(entries.iter().all(|entry| entry.kind == EntryKind::Interface));
    }

    #[test]
    fn a_bridge_stays_in_the_zone_that_the_administrator_has_chosen() {
        let zones = Zones::parse(ZONES, "public");
        let entries = zones.entries_for(&pods());
        let present: Vec<_> = entries.iter().filter(|entry| zones.has(entry)).collect();
        assert_eq!(Vec::from_iter(present.iter().map(|entry| &entry.value)), ["rub1"]);
    }

    #[test]
    fn machines_are_admitted_in_each_zone_that_is_in_use() {
        let link = Port::bound(Protocol::Udp, ([0, 0, 0, 0], 6543).into());
        let openings = Openings {
            machines: [[192, 0, 2, 4].into(), [192, 0, 2, 5].into()].into(),
            for_machines: [link].into(),
            ..Openings::default()
        };
        let entries = Zones::parse(ZONES, "public").entries_for(&openings);
        let rule = "rule family=\"ipv4\" source address=\"192.0.2.4/31\" port port=\"6543\" \
            protocol=\"udp\" accept";
        let found: Vec<_> = entries.iter().map(|entry| (&*entry.zone, &*entry.value)).collect();
        assert_eq!(found, [("home", rule), ("public", rule)]);
    }

    #[test]
    fn a_port_is_closed_unless_a_zone_lists_it_or_its_service() {
        let zones = Zones::parse(ZONES, "public");
        let closing = [80, 443, 8080, 8081].map(|number| {
            zones.zone_that_closes(&PublicPort {
                service: "default/web".into(),
                family: IpFamily::Ipv4,
                protocol: Protocol::Tcp,
                number,
                is_translated: false,
            })
        });
        assert_eq!(closing, [None, Some("home"), None, Some("home")]);
    }
}
