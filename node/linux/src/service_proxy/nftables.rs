//! The nftables Service proxy. It remembers the last ruleset and applies only the difference, in
//! one transaction.
pub mod render;
pub mod ruleset;

use super::conntrack;
use super::listeners::HealthChecks;
use crate::nft;
use node::network::address::Cidr;
use node::network::nft::NftError;
use node::service_proxy::table::{Protocol, ServicePort};
use node::service_proxy::{ProxyFuture, ServiceProxy, UnservedPort, remove_taken_ports};
use render::{NodeNetwork, render};
use ruleset::Ruleset;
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
    servers: Vec<ServicePort>,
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

    async fn write(&self, servers: Vec<ServicePort>) -> Result<(), NftError> {
        let ruleset = render(&servers, &self.node_network());
        let mut written = self.written.lock().await;
        if written.ruleset.as_ref() == Some(&ruleset) {
            return Ok(());
        }
        // Take the ruleset out, so that it counts as unknown if this call fails or is cancelled.
        match written.ruleset.take() {
            Some(before) => {
                if let Err(error) = nft::apply(&ruleset.diff_script(&before, &self.table)).await {
                    tracing::warn!(%error,
                        "incremental update of the Service rules failed; rewriting the whole \
                         nftables table"
                    );
                    nft::apply(&ruleset.replace_script(&self.table)).await?;
                }
            }
            None => nft::apply(&ruleset.replace_script(&self.table)).await?,
        }
        let stale = conntrack::stale(&written.servers, &servers);
        *written = AppliedRules { ruleset: Some(ruleset), servers };
        conntrack::delete_entries(stale).await;
        Ok(())
    }

    async fn restore_rules(&self) -> Result<(), NftError> {
        let written = self.written.lock().await;
        match &written.ruleset {
            Some(ruleset) if !nft::table_exists(&self.table).await => {
                tracing::warn!(
                    "another program deleted the nftables table of Services; restoring it"
                );
                nft::apply(&ruleset.replace_script(&self.table)).await
            }
            _ => Ok(()),
        }
    }

    async fn clear(&self) -> Result<(), NftError> {
        self.health_checks.apply(&[]).await;
        let mut written = self.written.lock().await;
        *written = AppliedRules::default();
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
            self.write(served).await?;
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
