//! The cluster's pod range, Service range and DNS domain (k3s: `--cluster-cidr`, `--service-cidr`,
//! `--cluster-domain`). The founding member writes them to the log, and they never change.
use crate::typed::core_v1::Namespace;
use crate::validation::names;
use core::net::Ipv4Addr;
use core::ops::RangeInclusive;
use ipnet::{Ipv4Net, Ipv4Subnets};
use model::cluster::RESOURCE;
use model::command::Write;
use model::object::reader::ObjectReader;
use serde_json::{Value, json};
use std::borrow::Cow;

const NAME: &str = "network";
/// The prefix length of one node's pod CIDR.
const NODE_PREFIX: u8 = 24;
/// The pod addresses of a cluster that an earlier version has founded.
const EARLIER_PODS: RangeInclusive<Ipv4Addr> =
    Ipv4Addr::new(10, 244, 0, 0)..=Ipv4Addr::new(10, 255, 255, 255);
/// Enough for 8,192 nodes. It ends with `EARLIER_PODS`.
const DEFAULT_PODS: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 224, 0, 0), 11);
const DEFAULT_SERVICES: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 96, 0, 0), 16);
const DEFAULT_DOMAIN: &str = "cluster.local";
/// Leaves space for a host name, a Service and a namespace of 63 bytes each in a name of 253.
const DOMAIN_BYTES_MAX: usize = 253 - 3 * 64 - "svc.".len();
/// "This network", loopback, link-local, and multicast with the reserved addresses above it.
const SPECIAL: [Ipv4Net; 4] = [
    Ipv4Net::new_assert(Ipv4Addr::UNSPECIFIED, 8),
    Ipv4Net::new_assert(Ipv4Addr::new(127, 0, 0, 0), 8),
    Ipv4Net::new_assert(Ipv4Addr::new(169, 254, 0, 0), 16),
    Ipv4Net::new_assert(Ipv4Addr::new(224, 0, 0, 0), 3),
];

/// The settings that a member's flags name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NetworkChoice {
    pub pods: Option<Ipv4Net>,
    pub services: Option<Ipv4Net>,
    pub domain: Option<String>,
}

/// The settings of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterNetwork {
    /// `None` stands for `EARLIER_PODS`, which is no CIDR.
    pods: Option<Ipv4Net>,
    /// The range of the ServiceCIDR `kubernetes`.
    pub services: Ipv4Net,
    pub domain: Cow<'static, str>,
}

impl NetworkChoice {
    /// Reads what [`Self::to_json`] has written.
    #[must_use]
    pub fn from_json(value: &Value) -> Self {
        let range = |field: &str| value[field].as_str()?.parse().ok();
        let domain = value["clusterDomain"].as_str().map(str::to_owned);
        Self { pods: range("clusterCIDR"), services: range("serviceCIDR"), domain }
    }

    #[must_use]
    pub fn to_json(&self) -> Value {
        let text = |range: Option<Ipv4Net>| range.map(|range| range.to_string());
        json!({
            "clusterCIDR": text(self.pods), "serviceCIDR": text(self.services),
            "clusterDomain": self.domain,
        })
    }

    /// The settings of a new cluster.
    ///
    /// # Errors
    /// If the two ranges overlap.
    pub fn for_new_cluster(&self) -> Result<ClusterNetwork, String> {
        let pods = self.pods.unwrap_or(DEFAULT_PODS);
        let network = ClusterNetwork::from(Self { pods: Some(pods), ..self.clone() });
        if overlap(pods, network.services) {
            return Err(format!(
                "the pod range {pods} (--cluster-cidr) overlaps the Service range {} \
                 (--service-cidr)",
                network.services
            ));
        }
        Ok(network)
    }

    /// Checks that the chosen ranges and domain are the cluster's.
    ///
    /// # Errors
    /// Names the first flag that differs from the cluster's setting.
    pub fn check_against(&self, cluster: &ClusterNetwork) -> Result<(), String> {
        let differs = |flag: &str, chosen: &dyn ToString, actual: &dyn ToString| {
            let chosen = chosen.to_string();
            let actual = actual.to_string();
            Err(format!("{flag} is {chosen}, but the cluster has {actual}, which cannot change"))
        };
        match self {
            Self { pods: Some(pods), .. } if self.pods != cluster.pods => {
                differs("--cluster-cidr", pods, &cluster.describe_pods())
            }
            Self { services: Some(services), .. } if *services != cluster.services => {
                differs("--service-cidr", services, &cluster.services)
            }
            Self { domain: Some(domain), .. } if *domain != cluster.domain => {
                differs("--cluster-domain", domain, &cluster.domain)
            }
            _ => Ok(()),
        }
    }
}

/// What is not chosen is as in a cluster of an earlier version.
impl From<NetworkChoice> for ClusterNetwork {
    fn from(NetworkChoice { pods, services, domain }: NetworkChoice) -> Self {
        let domain = domain.map_or(Cow::Borrowed(DEFAULT_DOMAIN), Cow::Owned);
        Self { pods, services: services.unwrap_or(DEFAULT_SERVICES), domain }
    }
}

impl ClusterNetwork {
    /// Reads the settings. A cluster that an earlier version has founded has no such object.
    #[must_use]
    pub fn read(cluster: &dyn ObjectReader) -> Self {
        let stored = cluster.get(RESOURCE, "", NAME);
        stored.map(|one| NetworkChoice::from_json(&one.value())).unwrap_or_default().into()
    }

    /// Like [`Self::read`], but `None` if the view is from before the cluster's first objects.
    #[must_use]
    pub fn read_if_founded(cluster: &dyn ObjectReader) -> Option<Self> {
        let first = cluster
            .get(RESOURCE, "", NAME)
            .or_else(|| cluster.get(Namespace::RESOURCE, "", "default"));
        first.map(|_| Self::read(cluster))
    }

    /// The flags that choose these settings.
    #[must_use]
    pub fn choice(&self) -> NetworkChoice {
        let domain = Some(self.domain.to_string());
        NetworkChoice { pods: self.pods, services: Some(self.services), domain }
    }

    /// The write that gives a new cluster these settings.
    #[must_use]
    pub fn write(&self) -> Write {
        model::cluster::write(NAME, self.choice().to_json(), None).expect("the object is valid")
    }

    /// The addresses from which the nodes' pod CIDRs are allocated.
    #[must_use]
    pub fn pod_addresses(&self) -> RangeInclusive<Ipv4Addr> {
        self.pods.map_or(EARLIER_PODS, |pods| pods.network()..=pods.broadcast())
    }

    /// The pod CIDRs, in the order of allocation. The default range starts at 10.244.0.0, which CNI
    /// plug-ins expect and few networks use. It reaches 10.224.0.0, which clouds use, last.
    pub fn node_cidrs(&self) -> impl Iterator<Item = Ipv4Net> + use<> {
        let (lowest, last) = self.pod_addresses().into_inner();
        let first = if self.pods == Some(DEFAULT_PODS) { *EARLIER_PODS.start() } else { lowest };
        let below = (lowest.to_bits()..first.to_bits()).step_by(1 << (32 - NODE_PREFIX)).rev();
        let below = below.map(|bits| Ipv4Net::new_assert(Ipv4Addr::from_bits(bits), NODE_PREFIX));
        Ipv4Subnets::new(first, last, NODE_PREFIX).chain(below)
    }

    /// The pod range, for messages.
    #[must_use]
    pub fn describe_pods(&self) -> String {
        let earlier = || format!("{} to {}", EARLIER_PODS.start(), EARLIER_PODS.end());
        self.pods.map_or_else(earlier, |pods| pods.to_string())
    }

    /// The address of the Service `kubernetes`.
    #[must_use]
    pub fn api_address(&self) -> Ipv4Addr {
        Ipv4Addr::from_bits(self.services.network().to_bits() | 1)
    }

    /// The address of the Service `kube-system/kube-dns`.
    #[must_use]
    pub fn dns_address(&self) -> Ipv4Addr {
        Ipv4Addr::from_bits(self.services.network().to_bits() | 10)
    }

    /// The full name of the Service `kubernetes`.
    #[must_use]
    pub fn api_name(&self) -> String {
        format!("kubernetes.default.svc.{}", self.domain)
    }

    /// The issuer and default audience of service account tokens.
    #[must_use]
    pub fn issuer(&self) -> String {
        format!("https://{}", self.api_name())
    }
}

/// Parses `--cluster-cidr`.
///
/// # Errors
/// Says what is wrong with the range.
pub fn parse_pod_range(text: &str) -> Result<Ipv4Net, String> {
    parse_range(text, 8..=NODE_PREFIX, "each node takes a /24")
}

/// Parses `--service-cidr`.
///
/// # Errors
/// Says what is wrong with the range.
pub fn parse_service_range(text: &str) -> Result<Ipv4Net, String> {
    parse_range(text, 12..=28, "the DNS server takes its tenth address")
}

/// Parses `--cluster-domain`.
///
/// # Errors
/// If it is no DNS name, or is too long for the names below it.
pub fn parse_domain(text: &str) -> Result<String, String> {
    if !names::subdomain(text).is_empty() || text.len() > DOMAIN_BYTES_MAX {
        return Err(format!(
            "expected a DNS name in lower case, of at most {DOMAIN_BYTES_MAX} characters and \
             without a final dot, such as {DEFAULT_DOMAIN}"
        ));
    }
    Ok(text.to_owned())
}

fn parse_range(text: &str, lengths: RangeInclusive<u8>, need: &str) -> Result<Ipv4Net, String> {
    if text.contains(':') {
        return Err("pods and Services have only IPv4 addresses: give one IPv4 range".into());
    }
    // `ipnet` accepts leading zeros, which other programs read as octal.
    let range = text.parse::<Ipv4Net>().ok().filter(|range| range.to_string() == text);
    let range = range.ok_or("expected one IPv4 range, such as 10.42.0.0/16")?;
    let (shortest, longest) = lengths.into_inner();
    if range.prefix_len() > longest {
        return Err(format!("the range is too small, because {need}: use at least a /{longest}"));
    }
    if range.prefix_len() < shortest {
        return Err(format!("the range is too large: use at most a /{shortest}"));
    }
    if range != range.trunc() {
        return Err(format!("the address is not the first of its range: use {}", range.trunc()));
    }
    match SPECIAL.into_iter().find(|special| overlap(*special, range)) {
        Some(special) => Err(format!("{special} is reserved: use a private range")),
        None => Ok(range),
    }
}

fn overlap(one: Ipv4Net, other: Ipv4Net) -> bool {
    one.contains(&other.network()) || other.contains(&one.network())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn choice(pods: &str, services: &str) -> NetworkChoice {
        NetworkChoice { pods: pods.parse().ok(), services: services.parse().ok(), domain: None }
    }

    #[test]
    fn a_new_cluster_has_8192_node_cidrs_and_starts_with_those_of_an_earlier_cluster() {
        let new = NetworkChoice::default().for_new_cluster().expect("the defaults are valid");
        let new: Vec<Ipv4Net> = new.node_cidrs().collect();
        let earlier: Vec<_> = ClusterNetwork::from(NetworkChoice::default()).node_cidrs().collect();

        assert_eq!((earlier.len(), BTreeSet::from_iter(&new).len()), (3_072, 8_192));
        assert!(new.starts_with(&earlier) && new.iter().all(|one| DEFAULT_PODS.contains(one)));
        assert_eq!(new[8_191].to_string(), "10.224.0.0/24");
    }

    #[test]
    fn chosen_ranges_give_the_addresses_and_survive_their_json() {
        let domain = Some("a.example".to_owned());
        let chosen = NetworkChoice { domain, ..choice("10.42.0.0/23", "10.43.0.16/28") };
        let network = chosen.for_new_cluster().expect("is valid");

        let cidrs: Vec<String> = network.node_cidrs().map(|one| one.to_string()).collect();
        assert_eq!(cidrs, ["10.42.0.0/24", "10.42.1.0/24"]);
        assert_eq!(network.api_address().to_string(), "10.43.0.17");
        assert_eq!(network.dns_address().to_string(), "10.43.0.26");
        assert_eq!(network.issuer(), "https://kubernetes.default.svc.a.example");
        assert_eq!(NetworkChoice::from_json(&network.choice().to_json()), chosen);
    }

    #[test]
    fn overlapping_and_disagreeing_ranges_are_refused() {
        for (pods, services) in [("10.0.0.0/8", ""), ("", "10.250.0.0/16")] {
            let error = choice(pods, services).for_new_cluster().expect_err("they overlap");
            assert!(error.contains("overlaps the Service range"), "{error}");
        }

        let earlier = ClusterNetwork::from(NetworkChoice::default());
        assert_eq!(choice("", "10.96.0.0/16").check_against(&earlier), Ok(()));
        let error = choice("10.224.0.0/11", "").check_against(&earlier).expect_err("differs");
        assert!(error.contains("the cluster has 10.244.0.0 to 10.255.255.255"), "{error}");
        assert!(choice("", "10.43.0.0/16").check_against(&earlier).is_err());
    }

    #[test]
    fn invalid_flags_are_explained() {
        for (text, word) in [
            ("10.42.0.0/25", "too small"),
            ("8.0.0.0/7", "too large"),
            ("10.42.0.1/16", "use 10.42.0.0/16"),
            ("10.042.0.0/16", "expected one"),
            ("10.42.0.0", "expected one"),
            ("10.42.0.0/16,fd00::/56", "only IPv4"),
            ("127.1.0.0/16", "reserved"),
            ("169.0.0.0/8", "reserved"),
        ] {
            assert!(parse_pod_range(text).is_err_and(|error| error.contains(word)), "{text}");
        }
        assert!(parse_service_range("10.43.0.0/29").is_err_and(|error| error.contains("small")));
        for text in ["", "Cluster.local", "cluster.local.", "a b", &"a".repeat(58)] {
            assert!(parse_domain(text).is_err(), "{text}");
        }
    }
}
