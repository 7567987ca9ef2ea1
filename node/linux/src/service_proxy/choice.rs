//! Chooses a node's Service proxy, and removes the rules of the one that it had before.
use super::dual_stack::DualStack;
use super::external::External;
use super::iptables::Iptables;
use super::nftables::Nftables;
use super::userspace::Userspace;
use crate::context::Context as _;
use crate::network::private_address::PrivateAddress;
use crate::shim::protocol;
use model::ip_family::IpFamilies;
use node::service_proxy::{ServiceProxy, ServiceProxyError};
use node::system_error::SystemError;
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::sync::Arc;

/// Names the proxy whose rules may be in the kernel. It is relative to the agent's directory.
const FILE: &str = "network/services.json";

/// The value of `--services`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ProxyChoice {
    Nftables,
    Iptables,
    Userspace,
    External,
}

impl std::str::FromStr for ProxyChoice {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        serde_json::from_value(text.into()).map_err(|_| {
            format!("unknown proxy {text:?}: choose nftables, iptables, userspace or external")
        })
    }
}

impl std::fmt::Display for ProxyChoice {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.serialize(f)
    }
}

impl ProxyChoice {
    /// The last proxy of the agent in `dir`, which has a pod network.
    pub(crate) fn last(dir: &Path) -> Result<Self, SystemError> {
        Ok(protocol::read_record(&dir.join(FILE))?.unwrap_or(Self::Nftables))
    }

    pub(crate) fn open(
        self,
        agent: &str,
        families: IpFamilies,
        private: Option<PrivateAddress>,
    ) -> Arc<dyn ServiceProxy> {
        match self {
            Self::Nftables if families.secondary().is_some() => Arc::new(DualStack::new(agent)),
            Self::Nftables => Arc::new(Nftables::for_family(agent, families.primary()).at(private)),
            Self::Iptables => Arc::new(Iptables::new(agent, "iptables").at(private)),
            Self::Userspace => Arc::new(Userspace::new()),
            Self::External => Arc::new(External::new(agent)),
        }
    }

    /// Makes this the proxy of the agent in `dir`.
    pub(crate) async fn replace_last(
        self,
        agent: &str,
        dir: &Path,
        families: IpFamilies,
    ) -> Result<(), ServiceProxyError> {
        let last = Self::last(dir)?;
        if last != self {
            last.open(agent, families, None).remove().await?;
            // Fail before the choice is saved if its programs are missing: it could not be undone.
            self.open(agent, families, None).remove().await?;
            let file = dir.join(FILE);
            protocol::write_file(&file, &self).cannot_on("write", &file)?;
        }
        Ok(())
    }
}
