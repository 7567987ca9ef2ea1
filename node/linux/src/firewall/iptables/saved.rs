//! Reads the output of `iptables-save`, and finds out what the machine's own rules do with the
//! first packet of a connection. Pure.
//!
//! [`SavedTable::clauses`] flattens a chain with all that it calls into one list. Where that list
//! cannot say exactly what the chain does, it errs on the side of dropping.
use super::rule::{Conditions, SavedRule, Selector};
use crate::limits::IPTABLES_CLAUSES_MAX;
use api::pod_range::Cidr;
use node::service_proxy::table::Protocol;
use std::collections::BTreeMap;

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

/// A rule that ends the walk of a packet, or notes it, with the conditions of the jumps to it.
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
    /// The rule has no target. A later one uses what its matches have counted.
    Count,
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
        self.deciding_clause(chain, protocol, port).verdict == Verdict::Accept
    }

    /// The first clause that closes the port to all, or opens it to all or expressly to some.
    pub(super) fn deciding_clause(&self, chain: &str, protocol: Protocol, port: u16) -> Clause {
        let decides = |Clause { conditions, verdict, .. }: &Clause| match verdict {
            _ if !conditions.has_port(protocol, port) => false,
            Verdict::Accept => !conditions.are_for_some() || conditions.ports.is_some(),
            // Here Rutter drops more than the rule does, perhaps all that arrives from outside.
            Verdict::Drop if conditions.is_uncertain => {
                conditions.source.is_none() && conditions.repeatable.is_empty()
            }
            Verdict::Drop => !conditions.are_for_some(),
            Verdict::Log | Verdict::Count => false,
        };
        self.clauses(chain).into_iter().find(decides).expect("the last clause is final")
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
            let Conditions { source, link, destination, ports, .. } = &clause.conditions;
            // ufw drops the ports of Samba and DHCP, which no check uses.
            let is_checked = |protocol| match ports {
                Some(_) => clause.conditions.has_port(protocol, node::dns::config::PORT),
                None => clause.conditions.has_protocol(protocol),
            };
            clause.verdict == Verdict::Drop
                && !clause.is_final()
                && clause.conditions.repeatable.is_empty()
                && [Protocol::Tcp, Protocol::Udp].into_iter().any(is_checked)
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
        // The packets that have left this chain, so that its later rules do not accept them.
        let mut returned: Vec<Conditions> = Vec::new();
        for (index, text) in self.rules(chain).iter().enumerate() {
            if clauses.len() >= IPTABLES_CLAUSES_MAX {
                return;
            }
            let Some(rule) = SavedRule::parse(text) else { continue };
            let Some(conditions) = outer.and(&rule.conditions) else { continue };
            let position = position.unwrap_or(index);
            let clause = |verdict| Clause { conditions: conditions.clone(), verdict, position };

            let mut own = Vec::new();
            match rule.target {
                Some("ACCEPT" | "LOG" | "NFLOG") | None if conditions.is_uncertain => {}
                Some("ACCEPT") => own.push(clause(Verdict::Accept)),
                Some("DROP" | "REJECT" | "TARPIT") => own.push(clause(Verdict::Drop)),
                Some("LOG" | "NFLOG") => own.push(clause(Verdict::Log)),
                // A program decides about the packet.
                Some("NFQUEUE" | "QUEUE") => {
                    let conditions = Conditions { is_uncertain: true, ..conditions.clone() };
                    own.push(Clause { conditions, verdict: Verdict::Drop, position });
                }
                Some(name) if name.starts_with(CHAIN_PREFIX) => {}
                Some(name) => self.flatten(name, &conditions, Some(position), &mut own),
                None if conditions.repeatable.is_empty() => {}
                None => own.push(clause(Verdict::Count)),
            }
            for mut clause in own {
                // The list drops the returned packets too, so that must be reported.
                if clause.verdict == Verdict::Drop && !clause.is_final() {
                    clause.conditions.is_uncertain |= !returned.is_empty();
                }
                if clause.verdict == Verdict::Accept {
                    let missed = returned.iter().filter_map(|left| left.and(&clause.conditions));
                    let verdict = Verdict::Drop;
                    clauses.extend(missed.map(|conditions| Clause {
                        conditions,
                        verdict,
                        position,
                    }));
                }
                clauses.push(clause);
            }

            if rule.is_goto || rule.target == Some("RETURN") {
                if rule.conditions == Conditions::default() {
                    return;
                }
                returned.push(rule.conditions);
            }
        }
    }
}

impl Clause {
    fn is_final(&self) -> bool {
        self.verdict != Verdict::Log && self.conditions == Conditions::default()
    }
}
