//! Enforces NetworkPolicies with nftables. It remembers the last ruleset and applies only the
//! difference, in one transaction for both IP families.
//!
//! To filter between the pods of one bridge, the agent loads `br_netfilter` and sets
//! `net.bridge.bridge-nf-call-iptables`. A node on which no policy selects a pod has no rules.
mod render;

use crate::context::Context as _;
use crate::limits::MODPROBE_TIMEOUT;
use crate::nft;
use crate::service_proxy::nftables::ruleset::Ruleset;
use model::ip_family::{IpFamilies, IpFamily};
use node::network::policy::{PolicyFilter, PolicyTable};
use node::network::{NetworkError, NetworkFuture};
use rt::IgnoreError as _;
use std::path::PathBuf;
use std::process::Stdio;

pub struct NftablesPolicies {
    table: String,
    families: IpFamilies,
    /// The ruleset of each family in the kernel; `None` if there are none, or if they are unknown.
    written: tokio::sync::Mutex<Option<Vec<Ruleset>>>,
}

impl NftablesPolicies {
    /// The filter of the agent with this id.
    #[must_use]
    pub fn new(agent: &str) -> Self {
        Self {
            table: nft::table("rutter_policies", agent),
            families: IpFamilies::Ipv4,
            written: tokio::sync::Mutex::default(),
        }
    }

    #[must_use]
    pub fn with_families(self, families: IpFamilies) -> Self {
        Self { families, ..self }
    }

    fn tables_exist(&self) -> bool {
        self.families.iter().all(|family| nft::table_exists(nft::keyword(family), &self.table))
    }

    async fn write(&self, table: &PolicyTable) -> Result<(), NetworkError> {
        let mut written = self.written.lock().await;
        // Take the ruleset out, so that it counts as unknown if this call fails or is cancelled.
        let before = written.take();
        if table.is_empty() {
            let script: String =
                self.families.iter().map(|family| nft::delete_table(family, &self.table)).collect();
            return Ok(nft::apply(&script).await?);
        }

        let rulesets: Vec<Ruleset> =
            self.families.iter().map(|family| render::render(table, family)).collect();
        let is_current = match before {
            None => false,
            Some(before) if before == rulesets => self.tables_exist(),
            // If the difference fails, the replacement below repairs the table or reports why.
            Some(before) => {
                let pairs = rulesets.iter().zip(&before);
                let script: String =
                    pairs.map(|(new, old)| new.diff_script(old, &self.table)).collect();
                nft::apply(&script).await.is_ok()
            }
        };
        if !is_current {
            let script: String =
                rulesets.iter().map(|ruleset| ruleset.replace_script(&self.table)).collect();
            nft::apply(&script).await?;
        }
        *written = Some(rulesets);
        for family in self.families.iter() {
            filter_bridges(family).await?;
        }
        Ok(())
    }
}

impl PolicyFilter for NftablesPolicies {
    fn apply<'a>(&'a self, table: &'a PolicyTable) -> NetworkFuture<'a, Result<(), NetworkError>> {
        Box::pin(self.write(table))
    }
}

/// Without br_netfilter, packets between the pods of a bridge would bypass the rules.
async fn filter_bridges(family: IpFamily) -> Result<(), NetworkError> {
    let path = &PathBuf::from(nft::bridge_sysctl(family));
    if !path.exists() {
        let mut command = tokio::process::Command::new("modprobe");
        command.arg("br_netfilter").stdin(Stdio::null()).kill_on_drop(true);
        let loaded = rt::timeout(MODPROBE_TIMEOUT, command.output()).await;
        loaded.transpose().ignore_error("if the module is still missing, the write below fails");
    }
    if nft::filters_bridges(family) {
        return Ok(());
    }
    std::fs::write(path, "1").cannot_on("write", path).map_err(NetworkError::BridgeNetfilter)
}
