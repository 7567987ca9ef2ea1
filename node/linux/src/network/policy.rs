//! Enforces NetworkPolicies with nftables. It remembers the last ruleset and applies only the
//! difference, in one transaction.
mod render;

use crate::context::Context as _;
use crate::limits::MODPROBE_TIMEOUT;
use crate::nft;
use crate::service_proxy::nftables::ruleset::Ruleset;
use node::network::policy::{PolicyFilter, PolicyTable};
use node::network::{NetworkError, NetworkFuture};
use rt::IgnoreError as _;
use std::path::Path;
use std::process::Stdio;

/// Without this setting of br_netfilter, packets between the pods of a bridge bypass the rules.
const BRIDGE_NETFILTER: &str = "/proc/sys/net/bridge/bridge-nf-call-iptables";

pub struct NftablesPolicies {
    table: String,
    /// The ruleset in the kernel; `None` if there is none, or if it is unknown.
    written: tokio::sync::Mutex<Option<Ruleset>>,
}

impl NftablesPolicies {
    /// The filter of the agent with this id.
    #[must_use]
    pub fn new(agent: &str) -> Self {
        Self { table: nft::table("rutter_policies", agent), written: tokio::sync::Mutex::default() }
    }

    async fn write(&self, table: &PolicyTable) -> Result<(), NetworkError> {
        let mut written = self.written.lock().await;
        // Take the ruleset out, so that it counts as unknown if this call fails or is cancelled.
        let before = written.take();
        if table.is_empty() {
            let script = format!("add table ip {0}\ndelete table ip {0}\n", self.table);
            return Ok(nft::apply(&script).await?);
        }

        let ruleset = render::render(table);
        let is_current = match before {
            None => false,
            Some(before) if before == ruleset => nft::table_exists("ip", &self.table).await,
            // If the difference fails, the replacement below repairs the table or reports why.
            Some(before) => nft::apply(&ruleset.diff_script(&before, &self.table)).await.is_ok(),
        };
        if !is_current {
            nft::apply(&ruleset.replace_script(&self.table)).await?;
        }
        *written = Some(ruleset);
        filter_bridges().await
    }
}

impl PolicyFilter for NftablesPolicies {
    fn apply<'a>(&'a self, table: &'a PolicyTable) -> NetworkFuture<'a, Result<(), NetworkError>> {
        Box::pin(self.write(table))
    }
}

async fn filter_bridges() -> Result<(), NetworkError> {
    let path = Path::new(BRIDGE_NETFILTER);
    if !path.exists() {
        let mut command = tokio::process::Command::new("modprobe");
        command.arg("br_netfilter").stdin(Stdio::null()).kill_on_drop(true);
        let loaded = rt::timeout(MODPROBE_TIMEOUT, command.output()).await;
        loaded.transpose().ignore_error("if the module is still missing, the write below fails");
    }
    if std::fs::read_to_string(path).is_ok_and(|value| value.trim() == "1") {
        return Ok(());
    }
    std::fs::write(path, "1").cannot_on("write", path).map_err(NetworkError::BridgeNetfilter)
}
