//! The nftables Service proxy. It remembers the last ruleset and applies only the difference, in
//! one transaction.
mod flows;
pub mod render;
pub mod ruleset;

use super::listeners::HealthChecks;
use crate::{conntrack, nft};
use flows::{FlowCheck, Frontend, Frontends};
use node::network::address::Cidr;
use node::network::nft::NftError;
use node::service_proxy::table::{Protocol, ServicePort};
use node::service_proxy::{ProxyFuture, ServiceProxy, UnservedPort, remove_taken_ports};
use node::system_error::SystemError;
use render::{NODE_PORTS, NodeNetwork, SERVERS, render};
use ruleset::Ruleset;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::{SocketAddrV4, UdpSocket};
use std::sync::{Mutex, PoisonError};

/// The br_netfilter sysctl (per network namespace) that passes bridged packets through netfilter.
const BRIDGE_NETFILTER: &str = "/proc/sys/net/bridge/bridge-nf-call-iptables";

pub struct Nftables {
    table: String,
    health_checks: HealthChecks,
    pod_ranges: Mutex<Vec<Cidr>>,
    /// One transaction at a time.
    written: tokio::sync::Mutex<AppliedRules>,
}

#[derive(Default)]
struct AppliedRules {
    /// The ruleset in the kernel; `None` if it is unknown.
    ruleset: Option<Ruleset>,
    frontends: Frontends,
    /// The frontends whose flows have not been checked since their rules changed.
    unchecked: BTreeSet<Frontend>,
}

impl Nftables {
    /// The proxy of the agent with this id.
    #[must_use]
    pub fn new(agent: &str) -> Self {
        Self {
            table: nft::table("rutter_services", agent),
            health_checks: HealthChecks::default(),
            pod_ranges: Mutex::default(),
            written: tokio::sync::Mutex::default(),
        }
    }

    fn node_network(&self) -> NodeNetwork {
        let ranges = self.pod_ranges.lock().unwrap_or_else(PoisonError::into_inner);
        let pod_ranges = ranges.iter().map(Cidr::to_string).collect();
        let seen = std::fs::read_to_string(BRIDGE_NETFILTER).is_ok_and(|text| text.trim() == "1");
        NodeNetwork { pod_ranges, bridge_netfilter: seen }
    }

    async fn write(&self, servers: &[ServicePort]) -> Result<(), NftError> {
        let ruleset = render(servers, &self.node_network());
        let mut written = self.written.lock().await;
        let frontends = flows::frontends(servers);
        let changed = flows::changed(&written.frontends, &frontends);
        written.unchecked.extend(changed);
        written.frontends = frontends;

        // Take the ruleset out, so that it counts as unknown if this call fails or is cancelled.
        match written.ruleset.take() {
            Some(before) if before == ruleset => {}
            Some(before) => {
                if let Err(error) = nft::apply(&ruleset.diff_script(&before, &self.table)).await {
                    tracing::warn!(%error,
                        "incremental update of the Service rules failed; rewriting the whole \
                         nftables table"
                    );
                    self.replace(&ruleset, &mut written).await?;
                }
            }
            None => self.replace(&ruleset, &mut written).await?,
        }
        written.ruleset = Some(ruleset);
        self.delete_stale_flows(&mut written).await;
        Ok(())
    }

    /// Replaces a table of unknown contents, such as that of the agent's last run. Any flow may be
    /// stale afterwards, also that of a Service that only the old table had.
    async fn replace(&self, ruleset: &Ruleset, written: &mut AppliedRules) -> Result<(), NftError> {
        written.unchecked.extend(written.frontends.keys());
        for map in [SERVERS, NODE_PORTS] {
            // This fails if there is no table.
            let text = nft::list(&["--json", "list", "map", "ip", &self.table, map]).await;
            let output = text.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default();
            written.unchecked.extend(flows::listed(&output));
        }
        nft::apply(&ruleset.replace_script(&self.table)).await
    }

    /// After a failure, the next update checks the same flows again.
    async fn delete_stale_flows(&self, written: &mut AppliedRules) {
        if written.unchecked.is_empty() {
            return;
        }
        let pod_ranges = self.pod_ranges.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let deleted: Result<(), SystemError> = async {
            let check = FlowCheck {
                frontends: written.frontends.clone(),
                changed: written.unchecked.clone(),
                local_addresses: conntrack::local_addresses()?,
                pod_ranges,
            };
            conntrack::delete_flows(move |flow| check.is_stale(flow)).await
        }
        .await;
        match deleted {
            Ok(()) => written.unchecked.clear(),
            Err(error) => tracing::warn!(%error, "UDP flows may miss their Service; will retry"),
        }
    }

    async fn restore_rules(&self) -> Result<(), NftError> {
        let written = &mut *self.written.lock().await;
        let Some(ruleset) = &written.ruleset else { return Ok(()) };
        if nft::table_exists("ip", &self.table).await {
            return Ok(());
        }
        tracing::warn!("another program deleted the nftables table of Services; restoring it");
        nft::apply(&ruleset.replace_script(&self.table)).await?;
        written.unchecked.extend(written.frontends.keys());
        self.delete_stale_flows(written).await;
        Ok(())
    }

    async fn clear(&self) -> Result<(), NftError> {
        self.health_checks.apply(&[]).await;
        let mut written = self.written.lock().await;
        *written = AppliedRules::default();
        self.replace(&Ruleset::default(), &mut written).await?;
        self.delete_stale_flows(&mut written).await;
        nft::apply(&format!("add table ip {0}\ndelete table ip {0}\n", self.table)).await
    }
}

/// Whether a process of this machine is bound to the address. The probe never listens, so it
/// accepts no connection.
fn is_taken(protocol: Protocol, address: SocketAddrV4) -> bool {
    let bound = match protocol {
        // With SO_REUSEADDR, connections in TIME_WAIT do not count.
        Protocol::Tcp => tokio::net::TcpSocket::new_v4()
            .and_then(|socket| socket.set_reuseaddr(true).and(socket.bind(address.into()))),
        Protocol::Udp => UdpSocket::bind(address).map(drop),
        Protocol::Sctp => Ok(()),
    };
    bound.is_err_and(|error| error.kind() == ErrorKind::AddrInUse)
}

impl ServiceProxy for Nftables {
    fn apply<'a>(&'a self, table: &'a [ServicePort]) -> ProxyFuture<'a, Vec<UnservedPort>> {
        Box::pin(async move {
            let mut served = table.to_vec();
            let mut unserved = remove_taken_ports(&mut served, is_taken);
            self.write(&served).await?;
            unserved.extend(self.health_checks.apply(table).await);
            Ok(unserved)
        })
    }

    fn restore(&self) -> ProxyFuture<'_> {
        Box::pin(async { Ok(self.restore_rules().await?) })
    }

    fn remove<'a>(&'a self) -> ProxyFuture<'a> {
        Box::pin(async { Ok(self.clear().await?) })
    }

    fn set_pod_ranges(&self, ranges: &[Cidr]) {
        *self.pod_ranges.lock().unwrap_or_else(PoisonError::into_inner) = ranges.to_vec();
    }

    fn shares_machine_with(&self, node: &str) -> bool {
        super::presence::is_announced(node)
    }

    fn name(&self) -> &'static str {
        "nftables"
    }
}
