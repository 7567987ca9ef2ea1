//! Reads the output of `iptables-save`, and finds out what the machine's own rules do with the
//! first packet of a connection. Pure.
//!
//! [`SavedTable::clauses`] flattens a chain with all that it calls into one list. It knows the
//! matches for addresses, links and ports, also those with which lists of addresses are blocked. It
//! leaves out a rule with any other match, such as the rate limit `-m recent`.
use crate::limits::IPTABLES_CLAUSES_MAX;
use api::pod_range::Cidr;
use node::service_proxy::table::Protocol;
use regex::Regex;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::LazyLock;

/// Begins the name of each chain of any process of Rutter.
pub(super) const CHAIN_PREFIX: &str = "RUTTER-";
pub(super) const INPUT: &str = "INPUT";
pub(super) const FORWARD: &str = "FORWARD";
pub(super) const OUTPUT: &str = "OUTPUT";

/// The table `filter`.
#[derive(Debug, Default)]
pub(super) struct SavedTable {
    chains: BTreeMap<String, SavedChain>,
}

#[derive(Debug, Default)]
struct SavedChain {
    drops_by_default: bool,
    /// The text of each rule, after `-A CHAIN `.
    rules: Vec<String>,
}

/// A rule that ends the walk of a packet, or logs it, with the conditions of the jumps to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Clause {
    pub(super) conditions: Conditions,
    pub(super) verdict: Verdict,
    /// The index of the built-in chain's rule that leads here. The policy follows the last one.
    position: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Accept,
    Drop,
    Log,
}

/// What a packet must have. `None` matches all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Conditions {
    pub(super) source: Option<Selector>,
    /// The link from which the packet arrives.
    pub(super) link: Option<Selector>,
    pub(super) destination: Option<Selector>,
    /// The matches of modules that test only the sender, as iptables has printed them.
    pub(super) senders: Vec<String>,
    pub(super) protocol: Option<String>,
    pub(super) ports: Option<Vec<RangeInclusive<u16>>>,
}

/// The value of `-s`, `-d` or `-i`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Selector {
    pub(super) value: String,
    pub(super) is_negated: bool,
}

/// A rule whose matches are all known, and can hold for the first packet of a connection.
struct SavedRule<'a> {
    conditions: Conditions,
    target: &'a str,
    /// With `-g`, the packet does not return to the rule's chain.
    is_goto: bool,
}

impl SavedTable {
    pub(super) fn parse(text: &str) -> Self {
        let mut chains = BTreeMap::<String, SavedChain>::new();
        for line in text.lines() {
            if let Some((name, policy)) =
                line.strip_prefix(':').and_then(|rest| rest.split_once(' '))
            {
                chains.entry(name.into()).or_default().drops_by_default =
                    policy.starts_with("DROP");
            } else if let Some(rest) = line.strip_prefix("-A ") {
                let (name, rule) = rest.split_once(' ').unwrap_or((rest, ""));
                chains.entry(name.into()).or_default().rules.push(rule.into());
            }
        }
        Self { chains }
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.chains.keys().map(String::as_str)
    }

    pub(super) fn rules(&self, chain: &str) -> &[String] {
        self.chains.get(chain).map_or(&[], |chain| &chain.rules)
    }

    /// The names and the rules of the chains whose names begin with `prefix`.
    pub(super) fn lines_of(&self, prefix: &str) -> Vec<String> {
        let own = self.chains.iter().filter(|(name, _)| name.starts_with(prefix));
        own.flat_map(|(name, chain)| std::iter::once(name).chain(&chain.rules)).cloned().collect()
    }

    pub(super) fn is_of_ufw(&self) -> bool {
        // After `ufw disable`, only its empty outer chains remain.
        ["ufw-user-input", "ufw6-user-input"].iter().any(|name| self.chains.contains_key(*name))
    }

    /// The bridges of Docker's networks.
    pub(super) fn docker_bridges(&self) -> impl Iterator<Item = &str> {
        let rules = self.chains.values().flat_map(|chain| &chain.rules);
        rules.filter_map(|rule| rule.strip_prefix("-o ")?.strip_suffix(" -j DOCKER"))
    }

    /// The clauses of a built-in chain, in their order. Only the last one accepts or drops every
    /// packet.
    pub(super) fn clauses(&self, chain: &str) -> Vec<Clause> {
        let mut clauses = Vec::new();
        self.flatten(chain, &Conditions::default(), None, &mut clauses);
        let drops = self.chains.get(chain).is_some_and(|chain| chain.drops_by_default);
        // If the list is incomplete, nothing is known to be open.
        let is_cut = clauses.len() >= IPTABLES_CLAUSES_MAX;
        clauses.push(Clause {
            conditions: Conditions::default(),
            verdict: if drops || is_cut { Verdict::Drop } else { Verdict::Accept },
            position: self.rules(chain).len(),
        });
        let last = clauses.iter().position(Clause::is_final).expect("the policy is final");
        clauses.truncate(last + 1);
        clauses
    }

    /// The index before which Rutter's rule must stand; `None` if the chain does not drop by
    /// default. It is as late as possible, so that the administrator's rules decide first, but
    /// before the rules that log the packets which are about to be dropped.
    pub(super) fn place(&self, chain: &str) -> Option<usize> {
        let mut clauses = self.clauses(chain);
        let last = clauses.pop().filter(|last| last.verdict == Verdict::Drop)?;
        let logging = clauses.iter().rev().take_while(|clause| clause.verdict == Verdict::Log);
        Some(logging.last().unwrap_or(&last).position)
    }

    /// Whether strangers can reach the port, or the administrator has opened it for some of them.
    pub(super) fn admits(&self, chain: &str, protocol: Protocol, port: u16) -> bool {
        for Clause { conditions, verdict, .. } in self.clauses(chain) {
            let Conditions { source, link, destination, senders, ports, .. } = &conditions;
            let is_for_some =
                source.is_some() || link.is_some() || destination.is_some() || !senders.is_empty();
            match verdict {
                _ if !conditions.has_port(protocol, port) => {}
                Verdict::Accept if !is_for_some || ports.is_some() => return true,
                Verdict::Drop if !is_for_some => return false,
                Verdict::Accept | Verdict::Drop | Verdict::Log => {}
            }
        }
        false
    }

    /// Whether a rule that names the port drops it, so that a later rule cannot open it.
    pub(super) fn denies(&self, chain: &str, protocol: Protocol, port: u16) -> bool {
        self.clauses(chain).iter().any(|Clause { conditions, verdict, .. }| {
            let names_port = conditions.ports.is_some() && conditions.has_port(protocol, port);
            *verdict == Verdict::Drop && names_port
        })
    }

    /// Whether a rule, other than the chain's default, drops packets of the pods on `bridge`.
    pub(super) fn has_rule_against(&self, chain: &str, bridge: &str, pods: Cidr) -> bool {
        let names_pods = |selector: &Selector| {
            let range = Cidr::parse_any(&selector.value);
            range.is_some_and(|range| range.overlaps(pods)) != selector.is_negated
        };
        let names_bridge = |selector: &Selector| {
            let is_named = match selector.value.strip_suffix('+') {
                Some(start) => bridge.starts_with(start),
                None => selector.value == bridge,
            };
            is_named != selector.is_negated
        };
        self.clauses(chain).iter().any(|clause| {
            let Conditions { source, link, destination, protocol, ports, .. } = &clause.conditions;
            // ufw drops the ports of Samba and DHCP, which no check uses.
            let has_checked_port = ports.is_none()
                || [Protocol::Tcp, Protocol::Udp]
                    .into_iter()
                    .any(|protocol| clause.conditions.has_port(protocol, node::dns::config::PORT));
            let is_checked_protocol =
                protocol.as_deref().is_none_or(|protocol| matches!(protocol, "tcp" | "udp"));
            clause.verdict == Verdict::Drop
                && !clause.is_final()
                && clause.conditions.senders.is_empty()
                && has_checked_port
                && is_checked_protocol
                && source.as_ref().is_none_or(names_pods)
                && destination.as_ref().is_none_or(names_pods)
                && link.as_ref().is_none_or(names_bridge)
        })
    }

    /// Appends the clauses of `chain` for the packets that meet `outer`. The kernel refuses loops
    /// of chains, and the limit on the clauses bounds what shared chains can multiply.
    fn flatten(
        &self,
        chain: &str,
        outer: &Conditions,
        position: Option<usize>,
        clauses: &mut Vec<Clause>,
    ) {
        for (index, text) in self.rules(chain).iter().enumerate() {
            if clauses.len() >= IPTABLES_CLAUSES_MAX {
                return;
            }
            let Some(rule) = SavedRule::parse(text) else { continue };
            let Some(conditions) = outer.and(&rule.conditions) else { continue };
            let is_for_all = conditions == *outer;
            let position = position.unwrap_or(index);
            let mut add = |verdict| {
                clauses.push(Clause { conditions: conditions.clone(), verdict, position });
            };
            match rule.target {
                "ACCEPT" => add(Verdict::Accept),
                "DROP" | "REJECT" => add(Verdict::Drop),
                "LOG" | "NFLOG" => add(Verdict::Log),
                "RETURN" if is_for_all => return,
                own if own.starts_with(CHAIN_PREFIX) => {}
                other => self.flatten(other, &conditions, Some(position), clauses),
            }
            if rule.is_goto && is_for_all {
                return;
            }
        }
    }
}

impl Clause {
    fn is_final(&self) -> bool {
        self.verdict != Verdict::Log && self.conditions == Conditions::default()
    }
}

impl Conditions {
    fn has_port(&self, protocol: Protocol, port: u16) -> bool {
        self.protocol.as_deref().is_none_or(|name| name == protocol.text())
            && self.ports.as_ref().is_none_or(|all| all.iter().any(|range| range.contains(&port)))
    }

    /// Both sets of conditions; `None` if they give one field two values.
    fn and(&self, other: &Self) -> Option<Self> {
        fn both<T: Clone + PartialEq>(first: &Option<T>, second: &Option<T>) -> Option<Option<T>> {
            match (first, second) {
                (Some(first), Some(second)) if first != second => None,
                _ => Some(first.clone().or(second.clone())),
            }
        }
        Some(Self {
            source: both(&self.source, &other.source)?,
            link: both(&self.link, &other.link)?,
            destination: both(&self.destination, &other.destination)?,
            senders: [&self.senders[..], &other.senders].concat(),
            protocol: both(&self.protocol, &other.protocol)?,
            ports: both(&self.ports, &other.ports)?,
        })
    }
}

impl<'a> SavedRule<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        static WORD: LazyLock<Regex> =
            LazyLock::new(|| Regex::new(r#""(?:\\.|[^"\\])*"|\S+"#).expect("the pattern is valid"));
        let mut words = WORD.find_iter(text).map(|word| word.as_str());
        let mut conditions = Conditions::default();
        loop {
            let mut option = words.next()?;
            let is_negated = option == "!";
            if is_negated {
                option = words.next()?;
            }
            let value = words.next()?;
            let selector = || Some(Selector { value: value.to_owned(), is_negated });
            let not = if is_negated { "! " } else { "" };
            let sender = |module| format!("-m {module} {not}{option} {value}");
            match option {
                "-s" => conditions.source = selector(),
                "-d" => conditions.destination = selector(),
                "-i" => conditions.link = selector(),
                "--src-range" => conditions.senders.push(sender("iprange")),
                "--mac-source" => conditions.senders.push(sender("mac")),
                "--source-country" => conditions.senders.push(sender("geoip")),
                "--match-set" if words.next()? == "src" => {
                    conditions.senders.push(sender("set") + " src");
                }
                "--ctstate" | "--state" if has_word(value, "NEW") != is_negated => {}
                _ if is_negated => return None,
                "-p" => conditions.protocol = Some(value.to_owned()),
                "--dport" | "--dports" => conditions.ports = Some(parse_ports(value)?),
                // This is `--syn`, which the first packet has.
                "--tcp-flags" if value == "FIN,SYN,RST,ACK" && words.next()? == "SYN" => {}
                "--dst-type" if has_word(value, "LOCAL") => {}
                "-m" | "--comment" | "--limit" | "--limit-burst" => {}
                "-j" | "-g" => {
                    return Some(Self { conditions, target: value, is_goto: option == "-g" });
                }
                _ => return None,
            }
        }
    }
}

fn has_word(list: &str, word: &str) -> bool {
    list.split(',').any(|listed| listed == word)
}

/// Reads a list such as `80,8000:8080`.
fn parse_ports(list: &str) -> Option<Vec<RangeInclusive<u16>>> {
    let parse_range = |text: &str| {
        let (first, last) = text.split_once(':').unwrap_or((text, text));
        Some(first.parse().ok()?..=last.parse().ok()?)
    };
    list.split(',').map(parse_range).collect()
}
