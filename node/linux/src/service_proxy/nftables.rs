//! The nftables Service proxy, which keeps its rules in one table.
pub mod render;
pub mod ruleset;

use super::flows::Frontend;
use super::kernel::{KernelProxy, NodeNetwork, PacketFilter};
use crate::nft;
use node::service_proxy::ProxyFuture;
use node::service_proxy::table::ServicePort;
use render::{NODE_PORTS, SERVERS};
use ruleset::Ruleset;
use serde_json::Value;

const TABLE: &str = "rutter_services";

pub type Nftables = KernelProxy<NftTable>;

/// An agent's table.
pub struct NftTable {
    name: String,
    /// Its rules translate a connection before those of another proxy do.
    is_first: bool,
}

impl Nftables {
    /// The proxy of the agent with this id.
    #[must_use]
    pub fn new(agent: &str) -> Self {
        Self::with_filter(NftTable { name: nft::table(TABLE, agent), is_first: false })
    }

    /// As [`Self::new`], but its rules take precedence over those of an external proxy.
    pub(super) fn before_others(agent: &str) -> Self {
        Self::with_filter(NftTable { name: nft::table(TABLE, agent), is_first: true })
    }
}

impl PacketFilter for NftTable {
    const NAME: &'static str = "nftables";
    type Rules = Ruleset;

    fn render(&self, table: &[ServicePort], network: &NodeNetwork) -> Ruleset {
        let mut ruleset = render::render(table, network);
        if self.is_first {
            render::precede_others(&mut ruleset);
        }
        ruleset
    }

    fn change<'a>(&'a self, before: &'a Ruleset, after: &'a Ruleset) -> ProxyFuture<'a> {
        Box::pin(async { Ok(nft::apply(&after.diff_script(before, &self.name)).await?) })
    }

    fn replace<'a>(&'a self, rules: &'a Ruleset) -> ProxyFuture<'a> {
        Box::pin(async { Ok(nft::apply(&rules.replace_script(&self.name)).await?) })
    }

    fn frontends(&self) -> ProxyFuture<'_, Vec<Frontend>> {
        Box::pin(async {
            let mut frontends = Vec::new();
            for map in [SERVERS, NODE_PORTS] {
                // This fails if there is no table.
                let text = nft::list(&["--json", "list", "map", "ip", &self.name, map]).await;
                let output = text.and_then(|text| serde_json::from_str(&text).ok());
                frontends.extend(listed(&output.unwrap_or_default()));
            }
            Ok(frontends)
        })
    }

    fn is_installed(&self) -> ProxyFuture<'_, bool> {
        Box::pin(async { Ok(nft::table_exists("ip", &self.name).await) })
    }

    fn remove(&self) -> ProxyFuture<'_> {
        let script = format!("add table ip {0}\ndelete table ip {0}\n", self.name);
        Box::pin(async move { Ok(nft::apply(&script).await?) })
    }
}

/// The UDP frontends in the output of `nft --json list map`, for either map of `render`.
fn listed(output: &Value) -> impl Iterator<Item = Frontend> {
    let objects = output["nftables"].as_array().into_iter().flatten();
    let elements = objects.filter_map(|object| object["map"]["elem"].as_array()).flatten();
    elements.filter_map(|element| {
        let [address @ .., protocol, port] = &element[0]["concat"].as_array()?[..] else {
            return None;
        };
        let ip = address.first().and_then(|ip| ip.as_str()?.parse().ok());
        let port = port.as_u64()?.try_into().ok()?;
        (protocol == "udp" || protocol == nix::libc::IPPROTO_UDP).then_some((ip, port))
    })
}
