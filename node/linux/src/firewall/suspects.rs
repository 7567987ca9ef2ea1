//! Finds the rules that may drop the packets of pods, and the commands that let those pass. Rutter
//! changes no table that an administrator has written for nftables, because its next reload would
//! not expect that.
use crate::limits::FIREWALL_SUSPECTS_MAX;
use crate::nft;
use api::format::shell::Command;
use serde::Deserialize;
use std::collections::BTreeMap;

/// firewalld's table, in the family `inet`.
pub(super) const FIREWALLD_TABLE: &str = "firewalld";
/// The table with which firewalld drops all packets. No other program may change it.
const FIREWALLD_PANIC_TABLE: &str = "firewalld_policy_drop";

/// Rules that may drop packets.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Suspect {
    /// A noun phrase, such as `the nftables chain inet filter forward`.
    pub(super) name: String,
    pub(super) commands: Vec<String>,
}

/// The output of `nft --json list` (libnftables-json(5)).
#[derive(Default, Deserialize)]
struct Listing {
    nftables: Vec<Item>,
}

#[derive(Deserialize)]
struct Item {
    chain: Option<ListedChain>,
    rule: Option<ListedRule>,
}

#[derive(Deserialize)]
struct ListedChain {
    family: String,
    table: String,
    name: String,
    hook: Option<String>,
    policy: Option<String>,
}

#[derive(Deserialize)]
struct ListedRule {
    chain: String,
    expr: serde_json::Value,
}

/// The cause and the remedy, as the end of a sentence about the pods.
pub(super) fn explain(suspects: &[Suspect]) -> String {
    if suspects.is_empty() {
        return "no known rule drops their packets; on that machine, read the output of \
            `nft list ruleset && iptables-save && dmesg`"
            .into();
    }
    let suspects = &suspects[..suspects.len().min(FIREWALL_SUSPECTS_MAX)];
    let names: Vec<&str> = suspects.iter().map(|suspect| &*suspect.name).collect();
    let commands = suspects.iter().flat_map(|suspect| &suspect.commands).map(String::as_str);
    format!(
        "{} may drop their packets; on that machine, run `{}`, and save that in the firewall's \
         configuration",
        names.join(" or "),
        Vec::from_iter(commands).join(" && ")
    )
}

/// The base chains of other programs that can drop a packet. If nft fails, there are none to name.
pub(super) async fn in_nftables(bridge: &str) -> Vec<Suspect> {
    let chains = list(&["chains"]).await.nftables.into_iter().filter_map(|item| item.chain);
    let mut tables = BTreeMap::<(String, String), Vec<ListedChain>>::new();
    for chain in chains.filter(|chain| chain.hook.is_some() && !is_handled(chain)) {
        tables.entry((chain.family.clone(), chain.table.clone())).or_default().push(chain);
    }

    let mut suspects = Vec::new();
    for ((family, table), chains) in tables {
        if table == FIREWALLD_PANIC_TABLE {
            let commands = vec!["firewall-cmd --panic-off".into()];
            suspects.push(Suspect { name: "firewalld's panic mode".into(), commands });
            continue;
        }
        let listing = list(&["table", &family, &table]).await;
        let rules: Vec<ListedRule> =
            listing.nftables.into_iter().filter_map(|item| item.rule).collect();
        let dropping = chains.iter().filter(|chain| may_drop(chain, &rules));
        suspects.extend(dropping.filter_map(|chain| suspect(chain, bridge)));
    }
    suspects
}

async fn list(what: &[&str]) -> Listing {
    let text = nft::list(&[&["--json", "--terse", "list"], what].concat()).await;
    text.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default()
}

/// Whether the chain is Rutter's, or belongs to a firewall to which Rutter adds its rules.
fn is_handled(chain: &ListedChain) -> bool {
    let is_of_iptables = matches!(&*chain.family, "ip" | "ip6")
        && chain.table == "filter"
        && matches!(&*chain.name, "INPUT" | "FORWARD" | "OUTPUT");
    is_of_iptables || chain.table == FIREWALLD_TABLE || chain.table.starts_with("rutter_")
}

impl ListedRule {
    /// Whether the rule has one of these statements, also within a map of verdicts.
    fn has_any(&self, statements: &[&str]) -> bool {
        let text = self.expr.to_string();
        statements.iter().any(|name| text.contains(&format!("{{\"{name}\":")))
    }
}

fn may_drop(chain: &ListedChain, table: &[ListedRule]) -> bool {
    const DROPS: &[&str] = &["drop", "reject"];
    const JUMPS: &[&str] = &["jump", "goto"];
    let own = || table.iter().filter(|rule| rule.chain == chain.name);
    if chain.policy.as_deref() == Some("drop") || own().any(|rule| rule.has_any(DROPS)) {
        return true;
    }
    // The chain that it calls may be any of the table.
    own().any(|rule| rule.has_any(JUMPS)) && table.iter().any(|rule| rule.has_any(DROPS))
}

fn suspect(chain: &ListedChain, bridge: &str) -> Option<Suspect> {
    // In the family `bridge`, the links are the pods' own.
    let link = match &*chain.family {
        "ip" | "ip6" | "inet" => bridge,
        "bridge" => "ru*",
        _ => return None,
    };
    let from_pods = format!("iifname \"{link}\" accept");
    let rules = match chain.hook.as_deref()? {
        // Pods get no way to the machine's other ports.
        "input" if chain.family != "bridge" => {
            let dns = format!("meta l4proto {{ tcp, udp }} th dport {}", node::dns::config::PORT);
            let needed = ["ct state established,related", "ct status dnat", &dns];
            needed.map(|matches| format!("iifname \"{link}\" {matches} accept")).into()
        }
        "prerouting" | "input" => vec![from_pods],
        "forward" => {
            vec![from_pods, format!("oifname \"{link}\" ct state established,related accept")]
        }
        _ => vec![format!("oifname \"{link}\" accept")],
    };
    let ListedChain { family, table, name, .. } = chain;
    let command = |rule| {
        String::from(Command::new("nft insert rule").word(family).word(table).word(name).word(rule))
    };
    Some(Suspect {
        name: format!("the nftables chain {family} {table} {name}"),
        commands: rules.into_iter().map(command).collect(),
    })
}
