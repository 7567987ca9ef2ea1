//! The iptables Service proxy. It writes its own chains with `iptables-restore --noflush`, and one
//! rule that leads to them in each of six built-in chains.
//!
//! It uses the machine's `iptables`, with the back end nft or legacy, and rewrites only the chains
//! that have changed. One chain has rules for all Services, so the cost of a new connection and of
//! each change grows with their number. Session affinity remembers 100 clients for each endpoint,
//! the default of the kernel's `xt_recent`.
mod render;

use super::flows::Frontend;
use super::kernel::{KernelProxy, NodeNetwork, PacketFilter, RuleStep};
use crate::command;
use crate::limits::IPTABLES_WAIT;
use model::ip_family::IpFamily;
use node::service_proxy::table::PortTable;
use node::service_proxy::{ProxyFuture, ServiceProxyError};
use render::{Chains, DISPATCH, FILTER, POSTROUTING};
use std::fmt::Write as _;

/// The table, the built-in chain, and the chain to which that leads.
const HOOKS: [(&str, &str, &str); 6] = [
    ("filter", "INPUT", FILTER),
    ("filter", "FORWARD", FILTER),
    ("filter", "OUTPUT", FILTER),
    ("nat", "PREROUTING", DISPATCH),
    ("nat", "OUTPUT", DISPATCH),
    ("nat", "POSTROUTING", POSTROUTING),
];

pub type Iptables = KernelProxy<IptablesChains>;

/// The chains of one agent.
pub struct IptablesChains {
    program: &'static str,
    /// Begins the name of each chain. It leaves 16 of the 28 characters.
    prefix: String,
}

impl Iptables {
    /// The proxy of the agent with this id. `program` is `iptables`, or one of its back ends:
    /// `iptables-nft` or `iptables-legacy`.
    #[must_use]
    pub fn new(agent: &str, program: &'static str) -> Self {
        let id: String = agent.chars().filter(char::is_ascii_alphanumeric).take(8).collect();
        Self::with_filter(IptablesChains { program, prefix: format!("RU-{id}-") }, IpFamily::Ipv4)
    }
}

impl IptablesChains {
    /// Runs the program whose name has this suffix, and returns its output.
    async fn run(
        &self,
        suffix: &str,
        arguments: &[&str],
        input: &str,
    ) -> Result<String, ServiceProxyError> {
        let program = format!("{}{suffix}", self.program);
        match command::output(&program, arguments, input, IPTABLES_WAIT).await {
            Err(source) => Err(ServiceProxyError::IptablesNotRun { program, source }),
            Ok(output) if output.status.success() => {
                Ok(String::from_utf8_lossy(&output.stdout).into_owned())
            }
            Ok(output) => {
                let output = String::from_utf8_lossy(&output.stderr).trim().to_owned();
                Err(ServiceProxyError::IptablesFailed { program, output })
            }
        }
    }

    async fn load(&self, script: &str) -> Result<(), ServiceProxyError> {
        self.run("-restore", &["--wait", "--noflush"], script).await.map(drop)
    }

    async fn save(&self, table: &str) -> Result<String, ServiceProxyError> {
        self.run("-save", &["-t", table], "").await
    }

    /// Replaces all of the agent's chains in a table, together with the rules of `HOOKS`.
    async fn replace_table(&self, table: &str, chains: &Chains) -> Result<(), ServiceProxyError> {
        let saved = self.save(table).await?;
        let names = saved.lines().filter_map(|line| line.strip_prefix(':')?.split(' ').next());
        let old =
            names.filter(|name| name.starts_with(&self.prefix) && !chains.contains_key(*name));

        let mut hooks = String::new();
        for (_, built_in, own) in HOOKS.iter().filter(|hook| hook.0 == table) {
            let own = format!("{}{own}", self.prefix);
            let rule = format!("{built_in} -j {own}");
            let exists = saved.lines().any(|line| line.strip_prefix("-A ") == Some(&rule));
            match (exists, chains.contains_key(&own)) {
                (false, true) => hooks += &format!("-I {rule}\n"),
                (true, false) => hooks += &format!("-D {rule}\n"),
                _ => {}
            }
        }
        self.load(&script(table, &Vec::from_iter(chains), &hooks, &Vec::from_iter(old))).await
    }
}

/// The input of `iptables-restore`. Declaring a chain creates or empties it.
pub(crate) fn script(
    table: &str,
    chains: &[(&String, &Vec<String>)],
    hooks: &str,
    removed: &[&str],
) -> String {
    let mut text = format!("*{table}\n");
    for name in chains.iter().map(|(name, _)| name.as_str()).chain(removed.iter().copied()) {
        writeln!(text, ":{name} - [0:0]").expect("a String accepts every write");
    }
    for (name, rules) in chains {
        for rule in *rules {
            writeln!(text, "-A {name} {rule}").expect("a String accepts every write");
        }
    }
    text += hooks;
    for name in removed {
        writeln!(text, "-X {name}").expect("a String accepts every write");
    }
    text + "COMMIT\n"
}

/// The frontend of a line of `iptables-save`, if it is a UDP rule.
fn udp_frontend(line: &str) -> Option<Frontend> {
    let value = |option: &str| line.split(' ').skip_while(|word| *word != option).nth(1);
    let ip = value("-d").and_then(|range| range.strip_suffix("/32")?.parse().ok());
    let port = value("--dport")?.parse().ok()?;
    (value("-p")? == "udp").then_some((ip, port))
}

impl PacketFilter for IptablesChains {
    const NAME: &'static str = "iptables";
    /// The chains of the table `nat`. Those of `filter` never change.
    type Rules = Chains;

    /// Renders all Services, because one chain has rules for each.
    fn change<'a>(&'a self, before: &'a mut Chains, step: RuleStep<'a>) -> ProxyFuture<'a> {
        let after = render::nat_chains(&self.prefix, step.table, step.network);
        let changed = after.iter().filter(|(name, rules)| before.get(*name) != Some(rules));
        let removed = before.keys().filter(|name| !after.contains_key(*name)).map(String::as_str);
        let script = script("nat", &Vec::from_iter(changed), "", &Vec::from_iter(removed));
        *before = after;
        Box::pin(async move { self.load(&script).await })
    }

    fn replace<'a>(
        &'a self,
        table: &'a PortTable,
        network: &'a NodeNetwork,
    ) -> ProxyFuture<'a, Chains> {
        Box::pin(async {
            // First, so that no packet passes that `nat` has marked to be dropped.
            self.replace_table("filter", &render::filter_chains(&self.prefix)).await?;
            let rules = render::nat_chains(&self.prefix, table, network);
            self.replace_table("nat", &rules).await?;
            Ok(rules)
        })
    }

    fn frontends(&self) -> ProxyFuture<'_, Vec<Frontend>> {
        Box::pin(async {
            let saved = self.save("nat").await?;
            let own = format!("-A {}", self.prefix);
            Ok(saved
                .lines()
                .filter(|line| line.starts_with(&own))
                .filter_map(udp_frontend)
                .collect())
        })
    }

    fn is_installed(&self) -> ProxyFuture<'_, bool> {
        Box::pin(async {
            for (table, built_in, own) in HOOKS {
                let own = format!("{}{own}", self.prefix);
                match self.run("", &["--wait", "-t", table, "-C", built_in, "-j", &own], "").await {
                    Err(ServiceProxyError::IptablesFailed { .. }) => return Ok(false),
                    Err(error) => return Err(error),
                    Ok(_) => {}
                }
            }
            Ok(true)
        })
    }

    fn remove(&self) -> ProxyFuture<'_> {
        Box::pin(async {
            self.replace_table("nat", &Chains::new()).await?;
            self.replace_table("filter", &Chains::new()).await
        })
    }
}
