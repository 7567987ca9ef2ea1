//! The flags for the cluster's ranges, its domain and the names of its API. They have k3s's names.
use crate::named::slot::Slot;
use api::cluster_network::{
    NetworkChoice, NodePrefixes, parse_domain, parse_pod_range, parse_service_range,
};
use api::pod_range::{Cidr, Cidrs};
use api::validation::names;
use control::config::AddressSettings;
use std::net::IpAddr;

#[derive(Clone, Debug, Default, clap::Args)]
pub struct AddressFlags {
    /// Further host names or addresses for the API server's certificate, such as those of a load
    /// balancer. Separated by commas; may be repeated.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = certificate_name)]
    tls_san: Vec<String>,
    /// Range of pod addresses in a new cluster. For dual stack, give one of IPv4 and one of IPv6,
    /// separated by a comma; the first is the primary family. Default: 10.224.0.0/11, or for a
    /// second `rutter up` a free range.
    #[arg(long, value_name = "CIDR", value_parser = parse_pod_range)]
    cluster_cidr: Option<Cidrs>,
    /// Range of Service addresses in a new cluster, with the families of --cluster-cidr in the same
    /// order. Default: 10.96.0.0/16, or for a second `rutter up` a free range.
    #[arg(long, value_name = "CIDR", value_parser = parse_service_range)]
    service_cidr: Option<Cidrs>,
    /// Prefix length of each node's pod range in a new cluster with one IP family. A /24 holds 253
    /// pods, and a /23 holds 509. Default: 24 for IPv4, 64 for IPv6.
    #[arg(long, value_name = "BITS")]
    node_cidr_mask_size: Option<u8>,
    /// Prefix length of each node's IPv4 pod range in a new cluster. Default: 24.
    #[arg(long, value_name = "BITS", conflicts_with = "node_cidr_mask_size")]
    node_cidr_mask_size_ipv4: Option<u8>,
    /// Prefix length of each node's IPv6 pod range in a new cluster. Default: 64.
    #[arg(long, value_name = "BITS", conflicts_with = "node_cidr_mask_size")]
    node_cidr_mask_size_ipv6: Option<u8>,
    /// DNS domain of a new cluster. Default: cluster.local.
    #[arg(long, value_name = "DOMAIN", value_parser = parse_domain)]
    cluster_domain: Option<String>,
}

impl AddressFlags {
    pub(crate) fn network(&self) -> NetworkChoice {
        let domain = self.cluster_domain.clone();
        let node_prefixes = NodePrefixes {
            single: self.node_cidr_mask_size,
            ipv4: self.node_cidr_mask_size_ipv4,
            ipv6: self.node_cidr_mask_size_ipv6,
        };
        NetworkChoice {
            pods: self.cluster_cidr,
            services: self.service_cidr,
            domain,
            node_prefixes,
        }
    }

    /// The ranges of a new cluster with these flags. It has none if they contradict each other.
    pub(crate) fn ranges(&self) -> Vec<Cidr> {
        let chosen = self.network().for_new_cluster().map(|network| network.choice());
        let both = chosen.into_iter().flat_map(|chosen| [chosen.pods, chosen.services]);
        both.flatten().flat_map(Cidrs::iter).collect()
    }

    /// These flags, with the ranges of `slot` where they name none.
    pub(crate) fn or_ranges_of(&self, slot: Slot) -> Self {
        let flags = Self {
            cluster_cidr: self.cluster_cidr.or(Some(slot.pods())),
            service_cidr: self.service_cidr.or(Some(slot.services())),
            ..self.clone()
        };
        // A slot has only IPv4, and may be too small for the chosen ranges of the nodes.
        if flags.network().for_new_cluster().is_ok() { flags } else { self.clone() }
    }

    /// `hints` are the addresses of `--join`.
    pub(crate) fn settings(&self, hints: &[String]) -> AddressSettings {
        let tls_names = self.tls_san.clone();
        AddressSettings { hints: hints.to_vec(), tls_names, network: self.network() }
    }

    /// The same flags for a child process.
    pub(crate) fn arguments(&self) -> Vec<String> {
        let names = self.tls_san.iter().map(|name| format!("--tls-san={name}"));
        let others = [
            self.cluster_cidr.map(|range| format!("--cluster-cidr={range}")),
            self.service_cidr.map(|range| format!("--service-cidr={range}")),
            self.node_cidr_mask_size.map(|bits| format!("--node-cidr-mask-size={bits}")),
            self.node_cidr_mask_size_ipv4.map(|bits| format!("--node-cidr-mask-size-ipv4={bits}")),
            self.node_cidr_mask_size_ipv6.map(|bits| format!("--node-cidr-mask-size-ipv6={bits}")),
            self.cluster_domain.as_ref().map(|domain| format!("--cluster-domain={domain}")),
        ];
        names.chain(others.into_iter().flatten()).collect()
    }
}

fn certificate_name(text: &str) -> Result<String, String> {
    let name = text.to_ascii_lowercase();
    let host = name.strip_prefix("*.").unwrap_or(&name);
    if name.parse::<IpAddr>().is_err() && !names::subdomain(host).is_empty() {
        return Err("expected a host name or an IP address, without a port".into());
    }
    Ok(name)
}
