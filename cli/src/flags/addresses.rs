//! The flags for the cluster's ranges, its domain and the names of its API. They have k3s's names.
use api::cluster_network::{NetworkChoice, parse_domain, parse_pod_range, parse_service_range};
use api::validation::names;
use control::config::AddressSettings;
use ipnet::Ipv4Net;
use std::net::IpAddr;

#[derive(Clone, Debug, Default, clap::Args)]
pub struct AddressFlags {
    /// Further host names or addresses for the API server's certificate, such as those of a load
    /// balancer. Separated by commas; may be repeated.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = certificate_name)]
    tls_san: Vec<String>,
    /// Range of pod addresses in a new cluster. Each node takes a /24. Default: 10.224.0.0/11.
    #[arg(long, value_name = "CIDR", value_parser = parse_pod_range)]
    cluster_cidr: Option<Ipv4Net>,
    /// Range of Service addresses in a new cluster. Default: 10.96.0.0/16.
    #[arg(long, value_name = "CIDR", value_parser = parse_service_range)]
    service_cidr: Option<Ipv4Net>,
    /// DNS domain of a new cluster. Default: cluster.local.
    #[arg(long, value_name = "DOMAIN", value_parser = parse_domain)]
    cluster_domain: Option<String>,
}

impl AddressFlags {
    pub(crate) fn network(&self) -> NetworkChoice {
        let domain = self.cluster_domain.clone();
        NetworkChoice { pods: self.cluster_cidr, services: self.service_cidr, domain }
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
