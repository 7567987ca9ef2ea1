//! Reads one rule of `iptables-save`, and decides for each of its matches what it does with the
//! first packet of a connection to this machine (iptables-extensions(8)). Pure.
//!
//! The translation of a Service changes only the destination. So a match that tests something else
//! can be repeated as it is, and one that tests the destination must be understood. A rule with
//! any other match is *uncertain*.
//!
//! The match `limit` is neither repeated nor uncertain: it always holds. So a Service's port
//! ignores the rate of such a rule.
use node::service_proxy::table::Protocol;
use regex::Regex;
use std::ops::RangeInclusive;
use std::sync::LazyLock;

/// The modules that give the same result after the translation, unless [`tests_destination`]. Those
/// that judge the data of later packets, such as `string`, are missing.
const REPEATABLE_MODULES: &[&str] = &[
    "addrtype",
    "connlimit",
    "dscp",
    "frag",
    "geoip",
    "hashlimit",
    "hl",
    "iprange",
    "mac",
    "multiport",
    "pkttype",
    "recent",
    "rt",
    "sctp",
    "set",
    "statistic",
    "tcp",
    "tcpmss",
    "time",
    "tos",
    "ttl",
    "udp",
];

/// A rule that can hold for the first packet of a connection.
pub(super) struct SavedRule<'a> {
    pub(super) conditions: Conditions,
    /// A rule without a target only counts the packet, as `-m recent --set` does.
    pub(super) target: Option<&'a str>,
    /// With `-g`, the packet does not return to the rule's chain.
    pub(super) is_goto: bool,
}

/// What a packet must have. `None` matches all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Conditions {
    pub(super) source: Option<Selector>,
    /// The link from which the packet arrives.
    pub(super) link: Option<Selector>,
    pub(super) destination: Option<Selector>,
    pub(super) protocol: Option<Selector>,
    pub(super) ports: Option<Ports>,
    /// The matches that can be repeated, as iptables has printed them.
    pub(super) repeatable: Vec<String>,
    /// Whether there are further conditions, which cannot be repeated.
    pub(super) is_uncertain: bool,
}

/// The value of `-s`, `-d`, `-i` or `-p`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Selector {
    pub(super) value: String,
    pub(super) is_negated: bool,
}

type Ports = Vec<RangeInclusive<u16>>;

/// One option of a rule, such as `! --dport 22`.
struct RuleOption<'a> {
    is_negated: bool,
    name: &'a str,
    values: Vec<&'a str>,
}

impl<'a> SavedRule<'a> {
    /// `None` if the rule never holds for the first packet of a connection to this machine.
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let options = options(text);
        let mut rule = Self { conditions: Conditions::default(), target: None, is_goto: false };
        // The options of a module or target have two dashes, and follow its name.
        for group in options.chunk_by(|_, next| next.name.starts_with("--")) {
            let (first, rest) = group.split_first().expect("a chunk is not empty");
            let value = first.value();
            let selector = Some(Selector { value: value.into(), is_negated: first.is_negated });
            let conditions = &mut rule.conditions;
            match first.name {
                "-s" => conditions.source = selector,
                "-d" => conditions.destination = selector,
                "-i" => conditions.link = selector,
                "-p" => conditions.protocol = selector,
                // Connection tracking has joined the fragments.
                "-f" if !first.is_negated => return None,
                "-f" => {}
                "-m" => conditions.add_module(value, rest)?,
                "-j" | "-g" => {
                    rule.target = Some(value);
                    rule.is_goto = first.name == "-g";
                }
                _ => conditions.is_uncertain = true,
            }
        }
        Some(rule)
    }
}

impl Conditions {
    pub(super) fn has_protocol(&self, protocol: Protocol) -> bool {
        let selector = self.protocol.as_ref();
        selector.is_none_or(|selector| (selector.value == protocol.text()) != selector.is_negated)
    }

    pub(super) fn has_port(&self, protocol: Protocol, port: u16) -> bool {
        self.has_protocol(protocol)
            && self.ports.as_ref().is_none_or(|all| all.iter().any(|range| range.contains(&port)))
    }

    /// Whether the conditions tell clients apart.
    pub(super) fn are_for_some(&self) -> bool {
        [&self.source, &self.link, &self.destination].into_iter().any(Option::is_some)
            || !self.repeatable.is_empty()
    }

    /// Both sets of conditions; `None` if no packet meets them.
    pub(super) fn and(&self, inner: &Self) -> Option<Self> {
        let mut is_uncertain = self.is_uncertain || inner.is_uncertain;
        // A rule of iptables has each selector only once, so the other one cannot be repeated.
        let mut narrower = |outer: &Option<Selector>, inner: &Option<Selector>| {
            is_uncertain |= outer.is_some() && inner.is_some() && outer != inner;
            inner.clone().or(outer.clone())
        };
        let source = narrower(&self.source, &inner.source);
        let link = narrower(&self.link, &inner.link);
        let destination = narrower(&self.destination, &inner.destination);
        // A match such as `-m tcp` needs its protocol to be named.
        let protocol = match &self.protocol {
            Some(named) if !named.is_negated => Some(named.clone()),
            outer => narrower(outer, &inner.protocol),
        };
        let is_shared = |protocol| self.has_protocol(protocol) && inner.has_protocol(protocol);
        let has_two_protocols = self.protocol.is_some() && inner.protocol.is_some();
        if has_two_protocols && !SERVICE_PROTOCOLS.into_iter().any(is_shared) {
            return None;
        }

        let ports = match (&self.ports, &inner.ports) {
            (Some(outer), Some(inner)) => Some(shared_ports(outer, inner)?),
            (outer, inner) => inner.clone().or(outer.clone()),
        };
        let repeatable = [&self.repeatable[..], &inner.repeatable].concat();
        Some(Self { source, link, destination, protocol, ports, repeatable, is_uncertain })
    }

    /// Adds the options of one `-m`. `None` if they never hold.
    fn add_module(&mut self, module: &str, options: &[RuleOption<'_>]) -> Option<()> {
        // A rate that is the same for all clients is taken as not reached.
        if matches!(module, "comment" | "limit") {
            return Some(());
        }
        let mut repeated = String::new();
        for option in options {
            if let Some(holds) = option.holds_for_first_packet() {
                holds.then_some(())?;
            } else if let Some(ports) = option.destination_ports() {
                self.ports = Some(match &self.ports {
                    Some(earlier) => shared_ports(earlier, &ports)?,
                    None => ports,
                });
            } else if REPEATABLE_MODULES.contains(&module) && !tests_destination(option) {
                repeated += &option.text();
            } else {
                self.is_uncertain = true;
                return Some(());
            }
        }

        if !repeated.is_empty() {
            self.repeatable.push(format!("-m {module}{repeated}"));
        }
        self.is_uncertain |= options.is_empty() && !REPEATABLE_MODULES.contains(&module);
        Some(())
    }
}

pub(super) const SERVICE_PROTOCOLS: [Protocol; 3] = [Protocol::Tcp, Protocol::Udp, Protocol::Sctp];

impl<'a> RuleOption<'a> {
    fn value(&self) -> &'a str {
        self.values.first().copied().unwrap_or_default()
    }

    /// The result of an option that is the same for every new connection to this machine.
    fn holds_for_first_packet(&self) -> Option<bool> {
        let has = |list: &str, word| list.split(',').any(|listed| listed == word);
        let holds = match (self.name, &self.values[..]) {
            ("--ctstate" | "--state", [states]) => has(states, "NEW"),
            ("--dst-type", [types]) => has(types, "LOCAL"),
            // Of the examined flags, only SYN is set.
            ("--tcp-flags", [examined, set]) if has(examined, "SYN") => *set == "SYN",
            ("--tcp-flags", [_, set]) => *set == "NONE",
            _ => return None,
        };
        Some(holds != self.is_negated)
    }

    /// Reads a list such as `--dports 80,8000:8080`.
    fn destination_ports(&self) -> Option<Ports> {
        if !matches!(self.name, "--dport" | "--dports") {
            return None;
        }
        let parse_range = |text: &str| {
            let (first, last) = text.split_once(':').unwrap_or((text, text));
            Some(first.parse().ok()?..=last.parse().ok()?)
        };
        let listed: Ports = self.value().split(',').map(parse_range).collect::<Option<_>>()?;
        Some(if self.is_negated { other_ports(listed) } else { listed })
    }

    /// With a space before it.
    fn text(&self) -> String {
        let words = std::iter::once(self.name).chain(self.values.iter().copied());
        let not = if self.is_negated { " !" } else { "" };
        format!("{not} {}", Vec::from_iter(words).join(" "))
    }
}

fn tests_destination(option: &RuleOption<'_>) -> bool {
    match option.name {
        "--match-set" => option.values.get(1).is_none_or(|directions| directions.contains("dst")),
        "--dst-range"
        | "--destination-country"
        | "--rdest"
        | "--connlimit-daddr"
        | "--ports"
        | "--dport"
        | "--dports" => true,
        _ => false,
    }
}

fn options(text: &str) -> Vec<RuleOption<'_>> {
    static WORD: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r#""(?:\\.|[^"\\])*"|\S+"#).expect("the pattern is valid"));
    let mut options: Vec<RuleOption<'_>> = Vec::new();
    let mut is_negated = false;
    for word in WORD.find_iter(text).map(|word| word.as_str()) {
        // iptables does not quote a comment such as `-j`.
        let is_value = |last: &&mut RuleOption<'_>| {
            !word.starts_with('-') || (last.name == "--comment" && last.values.is_empty())
        };
        if word == "!" {
            is_negated = true;
        } else if let Some(last) = options.last_mut().filter(is_value) {
            last.values.push(word);
        } else {
            let is_negated = std::mem::take(&mut is_negated);
            options.push(RuleOption { is_negated, name: word, values: Vec::new() });
        }
    }
    options
}

/// The ports that are in both lists; `None` if there are none.
fn shared_ports(first: &[RangeInclusive<u16>], second: &[RangeInclusive<u16>]) -> Option<Ports> {
    let mut shared = Ports::new();
    for range in first {
        let overlap = |other: &RangeInclusive<u16>| {
            *range.start().max(other.start())..=*range.end().min(other.end())
        };
        shared.extend(second.iter().map(overlap).filter(|overlap| !overlap.is_empty()));
    }
    (!shared.is_empty()).then_some(shared)
}

/// The ports that are not in the list.
fn other_ports(mut listed: Ports) -> Ports {
    listed.sort_by_key(|range| *range.start());
    let mut others = Ports::new();
    let mut next = 0;
    for range in listed {
        if next < *range.start() {
            others.push(next..=range.start() - 1);
        }
        let Some(after) = range.end().checked_add(1) else { return others };
        next = next.max(after);
    }
    others.push(next..=u16::MAX);
    others
}
