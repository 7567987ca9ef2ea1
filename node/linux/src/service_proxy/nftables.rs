//! The nftables Service proxy, which keeps its rules in one table.
pub mod render;
pub mod ruleset;
pub mod shared;

use super::flows::Frontend;
use super::kernel::{KernelProxy, NodeNetwork, PacketFilter, RuleStep};
use crate::nft;
use model::ip_family::IpFamily;
use node::service_proxy::ProxyFuture;
use node::service_proxy::table::PortTable;
use render::{EXTERNAL_SERVERS, NODE_PORTS, SERVERS, ServiceRules};
use serde_json::Value;
use shared::{SharedPart, SharedUses};
use std::collections::BTreeSet;

const TABLE: &str = "rutter_services";

pub type Nftables = KernelProxy<NftTable>;

/// An agent's table.
pub struct NftTable {
    name: String,
    family: IpFamily,
    /// Its rules translate a connection before those of another proxy do.
    is_first: bool,
}

impl Nftables {
    /// The IPv4 proxy of the agent with this id.
    #[must_use]
    pub fn new(agent: &str) -> Self {
        Self::for_family(agent, IpFamily::Ipv4)
    }

    pub(super) fn for_family(agent: &str, family: IpFamily) -> Self {
        Self::with_filter(
            NftTable { name: nft::table(TABLE, agent), family, is_first: false },
            family,
        )
    }

    /// As [`Self::new`], but its rules take precedence over those of an external proxy.
    pub(super) fn before_others(agent: &str) -> Self {
        let family = IpFamily::Ipv4;
        Self::with_filter(
            NftTable { name: nft::table(TABLE, agent), family, is_first: true },
            family,
        )
    }
}

impl NftTable {
    fn render(
        &self,
        table: &PortTable,
        shared: &BTreeSet<SharedPart>,
        network: &NodeNetwork,
    ) -> ServiceRules {
        let mut rules = render::render(table, shared, network);
        if self.is_first {
            render::precede_others(&mut rules.ruleset);
        }
        rules
    }
}

impl PacketFilter for NftTable {
    const NAME: &'static str = "nftables";
    type Rules = SharedUses;

    fn change<'a>(&'a self, uses: &'a mut SharedUses, step: RuleStep<'a>) -> ProxyFuture<'a> {
        let (shared_before, shared) = uses.update(&step);
        let before = self.render(&step.change.before, &shared_before, step.network_before);
        let after = self.render(&step.change.after, &shared, step.network);
        let script = after.diff_script(&before, &self.name);
        Box::pin(async move {
            if !script.is_empty() {
                nft::apply(&script).await?;
            }
            Ok(())
        })
    }

    fn replace<'a>(
        &'a self,
        table: &'a PortTable,
        network: &'a NodeNetwork,
    ) -> ProxyFuture<'a, SharedUses> {
        let uses = SharedUses::new(table, network);
        let script = self.render(table, &uses.parts(), network).replace_script(&self.name);
        Box::pin(async move {
            nft::apply(&script).await?;
            Ok(uses)
        })
    }

    fn frontends(&self) -> ProxyFuture<'_, Vec<Frontend>> {
        Box::pin(async {
            let mut frontends = Vec::new();
            if !self.is_installed().await? {
                return Ok(frontends);
            }
            for map in [SERVERS, EXTERNAL_SERVERS, NODE_PORTS] {
                let text = nft::list(&[
                    "--json",
                    "list",
                    "map",
                    nft::keyword(self.family),
                    &self.name,
                    map,
                ])
                .await;
                let output = text.and_then(|text| serde_json::from_str(&text).ok());
                frontends.extend(listed(&output.unwrap_or_default()));
            }
            Ok(frontends)
        })
    }

    fn is_installed(&self) -> ProxyFuture<'_, bool> {
        Box::pin(async { Ok(nft::table_exists(nft::keyword(self.family), &self.name)) })
    }

    fn remove(&self) -> ProxyFuture<'_> {
        let script = nft::delete_table(self.family, &self.name);
        Box::pin(async move { Ok(nft::apply(&script).await?) })
    }
}

/// The UDP frontends in the output of `nft --json list map`, for any verdict map of `render`.
fn listed(output: &Value) -> impl Iterator<Item = Frontend> {
    let objects = output["nftables"].as_array().into_iter().flatten();
    let elements = objects.filter_map(|object| object["map"]["elem"].as_array()).flatten();
    // An element of another form is no frontend that `render` has written.
    elements.filter_map(|element| {
        let [address @ .., protocol, port] = &element[0]["concat"].as_array()?[..] else {
            return None;
        };
        let ip = address.first().and_then(|ip| ip.as_str()?.parse().ok());
        let port = port.as_u64()?.try_into().ok()?;
        (protocol == "udp" || protocol == nix::libc::IPPROTO_UDP).then_some((ip, port))
    })
}
