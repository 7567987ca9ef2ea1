//! Services by nftables: keeps what was written last and hands the step to the next to `nft`, in one transaction. It must
//! never write twice what already stands, nor leave the rules between two states.
pub mod render;
pub mod ruleset;

use super::table::{ServicePort, servers};
use super::{Done, Services, conntrack};
use crate::network::address::Range;
use crate::nft;
use render::{Place, render};
use ruleset::Ruleset;
use serde_json::Value;
use std::sync::{Mutex, PoisonError};

/// Whether packets that stay on one bridge pass the rules: a switch of each network namespace, from the module br_netfilter.
const BRIDGE_IS_SEEN: &str = "/proc/sys/net/bridge/bridge-nf-call-iptables";

pub struct Nftables {
    table: String,
    node: String,
    pod_ranges: Mutex<Vec<Range>>,
    /// One transaction at a time.
    written: tokio::sync::Mutex<Written>,
}

#[derive(Default)]
struct Written {
    /// What stands in the kernel, as far as we know; `None`: anything.
    ruleset: Option<Ruleset>,
    servers: Vec<ServicePort>,
}

impl Nftables {
    /// The services of one agent: `node` is its node's name.
    #[must_use]
    pub fn new(agent: &str, node: &str) -> Self {
        Self {
            table: nft::table("rutter_services", agent),
            node: node.to_owned(),
            pod_ranges: Mutex::default(),
            written: tokio::sync::Mutex::default(),
        }
    }

    fn place(&self) -> Place {
        let ranges = self.pod_ranges.lock().unwrap_or_else(PoisonError::into_inner);
        let pod_ranges = ranges.iter().map(Range::to_string).collect();
        let seen = std::fs::read_to_string(BRIDGE_IS_SEEN).is_ok_and(|text| text.trim() == "1");
        Place { pod_ranges, bridge_is_seen: seen }
    }

    async fn write(&self, services: &[Value], slices: &[Value]) -> Result<(), String> {
        let servers = servers(services, slices, &self.node);
        let ruleset = render(&servers, &self.place());
        let mut written = self.written.lock().await;
        if written.ruleset.as_ref() == Some(&ruleset) {
            return Ok(());
        }
        // Taken out: if this is given up half-way, nobody knows what stands.
        match written.ruleset.take() {
            Some(before) => {
                if let Err(why) = nft::apply(&ruleset.step(&before, &self.table)).await {
                    tracing::warn!(why, "the rules of services are not what was written: writing them anew");
                    nft::apply(&ruleset.whole(&self.table)).await?;
                }
            }
            None => nft::apply(&ruleset.whole(&self.table)).await?,
        }
        let stale = conntrack::stale(&written.servers, &servers);
        *written = Written { ruleset: Some(ruleset), servers };
        conntrack::cut(stale).await;
        Ok(())
    }

    async fn again(&self) -> Result<(), String> {
        let written = self.written.lock().await;
        match &written.ruleset {
            Some(ruleset) if !nft::stands(&self.table).await => {
                tracing::warn!("somebody took the rules of services away; they are written again");
                nft::apply(&ruleset.whole(&self.table)).await
            }
            _ => Ok(()),
        }
    }

    async fn clear(&self) -> Result<(), String> {
        let mut written = self.written.lock().await;
        *written = Written::default();
        nft::apply(&format!("add table ip {0}\ndelete table ip {0}\n", self.table)).await
    }
}

impl Services for Nftables {
    fn apply<'a>(&'a self, services: &'a [Value], slices: &'a [Value]) -> Done<'a> {
        Box::pin(self.write(services, slices))
    }

    fn restore(&self) -> Done<'_> {
        Box::pin(self.again())
    }

    fn remove<'a>(&'a self) -> Done<'a> {
        Box::pin(self.clear())
    }

    fn set_pod_ranges(&self, ranges: &[Range]) {
        *self.pod_ranges.lock().unwrap_or_else(PoisonError::into_inner) = ranges.to_vec();
    }

    fn name(&self) -> &'static str {
        "nftables"
    }
}
