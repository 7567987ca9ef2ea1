//! The cluster's pod range, Service range and DNS domain (k3s: `--cluster-cidr`, `--service-cidr`,
//! `--cluster-domain`). The founding member writes them to the log, and they never change.
//!
//! The ranges also choose the IP families: one range gives a single stack, and two give dual stack.
//!
//! Every /11 of 10.0.0.0/8 contains some product's default network. The default pod range
//! 10.224.0.0/11 is used from 10.244.0.0 on, so it reaches the default network of AKS,
//! 10.224.0.0/16, last.
use crate::pod_range::{Cidr, Cidrs};
use crate::typed::core_v1::Namespace;
use crate::validation::names;
use core::net::{IpAddr, Ipv4Addr};
use core::ops::RangeInclusive;
use ipnet::{IpNet, Ipv4Net};
use model::cluster::RESOURCE;
use model::command::Write;
use model::ip_family::{IpFamilies, IpFamily, address_bits};
use model::object::reader::ObjectReader;
use serde_json::{Value, json};
use std::borrow::Cow;

const NAME: &str = "network";
/// The default prefix lengths of a node's pod CIDRs, as in Kubernetes.
const NODE_PREFIX_IPV4: u8 = 24;
const NODE_PREFIX_IPV6: u8 = 64;
/// As in Kubernetes, an IPv6 pod range has at most 65,536 pod CIDRs.
const IPV6_NODE_BITS_MAX: u8 = 16;
/// A range has at least 16 addresses.
const HOST_BITS_MIN: u8 = 4;
/// The pod addresses of a cluster that an earlier version has founded.
const EARLIER_PODS: RangeInclusive<IpAddr> =
    IpAddr::V4(Ipv4Addr::new(10, 244, 0, 0))..=IpAddr::V4(Ipv4Addr::new(10, 255, 255, 255));
/// Enough for 8,192 nodes. It ends with `EARLIER_PODS`.
const DEFAULT_PODS: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 224, 0, 0), 11);
const DEFAULT_SERVICES: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 96, 0, 0), 16);
const DEFAULT_DOMAIN: &str = "cluster.local";
/// Leaves space for a host name, a Service and a namespace of 63 bytes each in a name of 253.
const DOMAIN_BYTES_MAX: usize = 253 - 3 * 64 - "svc.".len();
/// "This network", loopback, link-local, and multicast with the reserved addresses above it.
/// IPv6 has its loopback and the mapped IPv4 addresses in `::/8`.
const SPECIAL: [&str; 7] =
    ["0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/3", "::/8", "fe80::/10", "ff00::/8"];

/// The settings that a member's flags name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NetworkChoice {
    pub pods: Option<Cidrs>,
    pub services: Option<Cidrs>,
    pub domain: Option<String>,
    pub node_prefixes: NodePrefixes,
}

/// The chosen prefix lengths of a node's pod CIDRs (Kubernetes: `--node-cidr-mask-size`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodePrefixes {
    /// The length for the only family of a single-stack cluster.
    pub single: Option<u8>,
    pub ipv4: Option<u8>,
    pub ipv6: Option<u8>,
}

/// The settings of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterNetwork {
    /// `None` stands for `EARLIER_PODS`, which is no CIDR.
    pods: Option<Cidrs>,
    /// The range of the ServiceCIDR `kubernetes`.
    pub services: Cidrs,
    pub domain: Cow<'static, str>,
    node_prefixes: NodePrefixes,
}

impl NodePrefixes {
    /// Returns the flag, the family and the value of each chosen length.
    ///
    /// # Errors
    /// If a flag would have no effect in a cluster with these families.
    fn chosen(self, families: IpFamilies) -> Result<Vec<(&'static str, IpFamily, u8)>, String> {
        if self.single.is_some() && families.secondary().is_some() {
            return Err("a dual-stack cluster needs --node-cidr-mask-size-ipv4 or \
                --node-cidr-mask-size-ipv6 in place of --node-cidr-mask-size"
                .into());
        }
        let mut chosen = Vec::new();
        for (flag, family, length) in [
            ("--node-cidr-mask-size", families.primary(), self.single),
            ("--node-cidr-mask-size-ipv4", IpFamily::Ipv4, self.ipv4),
            ("--node-cidr-mask-size-ipv6", IpFamily::Ipv6, self.ipv6),
        ] {
            let Some(length) = length else { continue };
            if !families.contains(family) {
                return Err(format!("{flag} is set, but --cluster-cidr has no {family} range"));
            }
            chosen.push((flag, family, length));
        }
        Ok(chosen)
    }
}

impl NetworkChoice {
    /// Reads what [`Self::to_json`] has written.
    #[must_use]
    pub fn from_json(value: &Value) -> Self {
        let range = |field: &str| {
            let ranges = value[field].as_str()?.split(',').map(Cidr::parse_any);
            Cidrs::new(&ranges.collect::<Option<Vec<_>>>()?)
        };
        let length = |field: &str| value["nodeCIDRMaskSizes"][field].as_u64()?.try_into().ok();
        let node_prefixes =
            NodePrefixes { single: length("single"), ipv4: length("ipv4"), ipv6: length("ipv6") };
        let domain = value["clusterDomain"].as_str().map(str::to_owned);
        Self { pods: range("clusterCIDR"), services: range("serviceCIDR"), domain, node_prefixes }
    }

    #[must_use]
    pub fn to_json(&self) -> Value {
        let text = |range: Option<Cidrs>| range.map(|range| range.to_string());
        let mut value = json!({
            "clusterCIDR": text(self.pods), "serviceCIDR": text(self.services),
            "clusterDomain": self.domain,
        });
        if self.node_prefixes != NodePrefixes::default() {
            let NodePrefixes { single, ipv4, ipv6 } = self.node_prefixes;
            value["nodeCIDRMaskSizes"] = json!({"single": single, "ipv4": ipv4, "ipv6": ipv6});
        }
        value
    }

    /// The settings of a new cluster.
    ///
    /// # Errors
    /// If the ranges overlap or have different families, or if a node's range does not fit.
    pub fn for_new_cluster(&self) -> Result<ClusterNetwork, String> {
        let pods = self.pods.unwrap_or_else(|| only(DEFAULT_PODS));
        let network = ClusterNetwork::from(Self { pods: Some(pods), ..self.clone() });
        if pods.families() != network.families() {
            return Err(format!(
                "--cluster-cidr is {pods} and --service-cidr is {}, but both must have the same IP \
                 families in the same order",
                network.services
            ));
        }
        self.node_prefixes.chosen(network.families())?;
        for (pods, services) in pods.iter().zip(network.services.iter()) {
            if pods.overlaps(services) {
                return Err(format!(
                    "the pod range {pods} (--cluster-cidr) overlaps the Service range {services} \
                     (--service-cidr)"
                ));
            }
            check_node_prefix(pods, network.node_prefix(pods.family()))?;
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
        for (flag, family, length) in self.node_prefixes.chosen(cluster.families())? {
            if length != cluster.node_prefix(family) {
                return differs(flag, &length, &cluster.node_prefix(family));
            }
        }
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
    fn from(NetworkChoice { pods, services, domain, node_prefixes }: NetworkChoice) -> Self {
        let domain = domain.map_or(Cow::Borrowed(DEFAULT_DOMAIN), Cow::Owned);
        Self {
            pods,
            services: services.unwrap_or_else(|| only(DEFAULT_SERVICES)),
            domain,
            node_prefixes,
        }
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
        NetworkChoice {
            pods: self.pods,
            services: Some(self.services),
            domain,
            node_prefixes: self.node_prefixes,
        }
    }

    /// The write that gives a new cluster these settings.
    #[must_use]
    pub fn write(&self) -> Write {
        model::cluster::write(NAME, self.choice().to_json(), None).expect("the object is valid")
    }

    #[must_use]
    pub fn families(&self) -> IpFamilies {
        self.services.families()
    }

    /// The prefix length of a node's pod CIDR.
    #[must_use]
    pub fn node_prefix(&self, family: IpFamily) -> u8 {
        let NodePrefixes { single, ipv4, ipv6 } = self.node_prefixes;
        match family {
            IpFamily::Ipv4 => ipv4.or(single).unwrap_or(NODE_PREFIX_IPV4),
            IpFamily::Ipv6 => ipv6.or(single).unwrap_or(NODE_PREFIX_IPV6),
        }
    }

    /// For each family, the addresses from which the nodes' pod CIDRs are allocated.
    #[must_use]
    pub fn pod_pools(&self) -> Vec<RangeInclusive<IpAddr>> {
        let Some(pods) = self.pods else { return vec![EARLIER_PODS] };
        pods.iter().map(|range| range.network()..=range.last()).collect()
    }

    #[must_use]
    pub fn is_pod_address(&self, address: IpAddr) -> bool {
        self.pod_pools().iter().any(|pool| pool.contains(&address))
    }

    /// The pod CIDRs of one of the pools, in the order of allocation. The default range starts at
    /// 10.244.0.0, which CNI plug-ins expect and few networks use. It reaches 10.224.0.0, which
    /// clouds use, last, because it goes downwards only after 3,072 ranges of the size /24.
    pub fn node_cidrs(&self, pool: &RangeInclusive<IpAddr>) -> impl Iterator<Item = Cidr> + use<> {
        let family = IpFamily::of(*pool.start());
        let length = self.node_prefix(family);
        let host_bits = family.bits() - length;
        let is_default = self.pods == Some(only(DEFAULT_PODS));
        let first = if is_default { *EARLIER_PODS.start() } else { *pool.start() };

        let [lowest, first, last] =
            [*pool.start(), first, *pool.end()].map(|ip| address_bits(ip) >> host_bits);
        let prefixes = (first..=last).chain((lowest..first).rev());
        prefixes.map(move |prefix| Cidr::around(family.address(prefix << host_bits), length))
    }

    /// The pod range, for messages.
    #[must_use]
    pub fn describe_pods(&self) -> String {
        let earlier = || format!("{} to {}", EARLIER_PODS.start(), EARLIER_PODS.end());
        self.pods.map_or_else(earlier, |pods| pods.to_string())
    }

    /// The address of the Service `kubernetes`.
    #[must_use]
    pub fn api_address(&self) -> IpAddr {
        self.services.primary().address(1)
    }

    /// The address of the Service `kube-system/kube-dns`.
    #[must_use]
    pub fn dns_address(&self) -> IpAddr {
        self.services.primary().address(10)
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
pub fn parse_pod_range(text: &str) -> Result<Cidrs, String> {
    let shortest = |family| if family == IpFamily::Ipv4 { 8 } else { 32 };
    parse_ranges(text, shortest, "each node takes a part of it")
}

/// Parses `--service-cidr`.
///
/// # Errors
/// Says what is wrong with the range.
pub fn parse_service_range(text: &str) -> Result<Cidrs, String> {
    let shortest = |family| if family == IpFamily::Ipv4 { 12 } else { 64 };
    parse_ranges(text, shortest, "the DNS server takes its tenth address")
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

/// `shortest` gives the prefix length of the largest range, and `need` the reason for the smallest.
fn parse_ranges(text: &str, shortest: fn(IpFamily) -> u8, need: &str) -> Result<Cidrs, String> {
    let ranges = text.split(',').map(|range| parse_range(range.trim(), shortest, need));
    let ranges: Vec<Cidr> = ranges.collect::<Result<_, _>>()?;
    Cidrs::new(&ranges).ok_or_else(|| "give at most one range of IPv4 and one of IPv6".into())
}

fn parse_range(text: &str, shortest: fn(IpFamily) -> u8, need: &str) -> Result<Cidr, String> {
    // `ipnet` accepts leading zeros in IPv4, which other programs read as octal.
    let is_unambiguous = |range: &IpNet| range.addr().is_ipv6() || range.to_string() == text;
    let range = text.parse().ok().filter(is_unambiguous);
    let range = range.ok_or("expected one range or two, such as 10.42.0.0/16,fd00:42::/56")?;
    let shortest = shortest(IpFamily::of(range.addr()));
    let longest = range.max_prefix_len() - HOST_BITS_MIN;
    if range.prefix_len() > longest {
        return Err(format!("the range is too small, because {need}: use at least a /{longest}"));
    }
    if range.prefix_len() < shortest {
        return Err(format!("the range is too large: use at most a /{shortest}"));
    }
    if range != range.trunc() {
        return Err(format!("the address is not the first of its range: use {}", range.trunc()));
    }
    let range = Cidr::from(range);
    match SPECIAL.into_iter().filter_map(Cidr::parse_any).find(|special| special.overlaps(range)) {
        Some(special) => Err(format!("{special} is reserved: use a private range")),
        None => Ok(range),
    }
}

/// Checks that the pod range `pods` can be divided into pod CIDRs with this prefix length.
fn check_node_prefix(pods: Cidr, length: u8) -> Result<(), String> {
    let family = pods.family();
    let flag = format!("--node-cidr-mask-size-{}", family.as_str().to_lowercase());
    let shortest = if family == IpFamily::Ipv4 { 16 } else { 48 };
    let longest = family.bits() - HOST_BITS_MIN;
    if !(shortest..=longest).contains(&length) {
        return Err(format!(
            "a node's {family} range must be a /{shortest} to /{longest}, not a /{length} ({flag})"
        ));
    }
    if length < pods.length() {
        return Err(format!(
            "the pod range {pods} is too small, because each node takes a /{length} ({flag})"
        ));
    }
    if family == IpFamily::Ipv6 && length - pods.length() > IPV6_NODE_BITS_MAX {
        return Err(format!(
            "the pod range {pods} may be at most a /{}, as each node takes a /{length} ({flag})",
            length - IPV6_NODE_BITS_MAX
        ));
    }
    Ok(())
}

fn only(range: Ipv4Net) -> Cidrs {
    Cidr::from(IpNet::V4(range)).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn choice(pods: &str, services: &str) -> NetworkChoice {
        NetworkChoice {
            pods: parse_pod_range(pods).ok(),
            services: parse_service_range(services).ok(),
            ..NetworkChoice::default()
        }
    }

    fn node_cidrs(network: &ClusterNetwork) -> Vec<Cidr> {
        network.pod_pools().iter().flat_map(|pool| network.node_cidrs(pool)).collect()
    }

    #[test]
    fn a_dual_stack_cluster_divides_each_range_by_its_own_prefix_length() {
        let mut chosen = choice("fd00:42::/63,10.42.0.0/22", "fd00:43::/112,10.43.0.0/16");
        chosen.node_prefixes.ipv4 = Some(23);
        let network = chosen.for_new_cluster().expect("is valid");

        let cidrs = Vec::from_iter(node_cidrs(&network).iter().map(Cidr::to_string));
        assert_eq!(cidrs, ["fd00:42::/64", "fd00:42:0:1::/64", "10.42.0.0/23", "10.42.2.0/23"]);
        assert_eq!(network.dns_address().to_string(), "fd00:43::a");
        assert_eq!(NetworkChoice::from_json(&chosen.to_json()), chosen);

        chosen.node_prefixes.ipv4 = Some(24);
        assert!(chosen.check_against(&network).is_err_and(|error| error.contains("has 23")));
    }

    #[test]
    fn families_and_prefix_lengths_that_do_not_fit_are_refused() {
        let both = "10.43.0.0/16,fd00:43::/112";
        for (pods, services, single, ipv6, words) in [
            ("fd00:42::/56", "", None, None, "same IP families"),
            ("fd00:42::/56,10.42.0.0/16", both, None, None, "same order"),
            ("10.42.0.0/16,fd00:43::/56", both, None, None, "overlaps"),
            ("10.42.0.0/16,fd00:42::/56", both, Some(23), None, "in place of"),
            ("10.42.0.0/16,fd00:42::/56", both, None, Some(80), "at most a /64"),
            ("10.42.0.0/25", "", None, None, "too small"),
            ("", "", Some(64), None, "/16 to /28"),
            ("", "", None, Some(64), "no IPv6 range"),
        ] {
            let node_prefixes = NodePrefixes { single, ipv4: None, ipv6 };
            let chosen = NetworkChoice { node_prefixes, ..choice(pods, services) };
            let error = chosen.for_new_cluster().expect_err(words);
            assert!(error.contains(words), "{error}");
        }
    }

    #[test]
    fn a_new_cluster_has_8192_node_cidrs_and_starts_with_those_of_an_earlier_cluster() {
        let new = NetworkChoice::default().for_new_cluster().expect("the defaults are valid");
        let new = node_cidrs(&new);
        let earlier = node_cidrs(&NetworkChoice::default().into());

        assert_eq!((earlier.len(), BTreeSet::from_iter(&new).len()), (3_072, 8_192));
        assert!(
            new.starts_with(&earlier)
                && new.iter().all(|one| only(DEFAULT_PODS).primary().contains(*one))
        );
        assert_eq!(new[8_191].to_string(), "10.224.0.0/24");
    }

    #[test]
    fn chosen_ranges_give_the_addresses_and_survive_their_json() {
        let domain = Some("a.example".to_owned());
        let chosen = NetworkChoice { domain, ..choice("10.42.0.0/23", "10.43.0.16/28") };
        let network = chosen.for_new_cluster().expect("is valid");

        let cidrs: Vec<String> = node_cidrs(&network).iter().map(Cidr::to_string).collect();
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
            ("10.42.0.0/29", "too small"),
            ("8.0.0.0/7", "too large"),
            ("10.42.0.1/16", "use 10.42.0.0/16"),
            ("10.042.0.0/16", "expected one"),
            ("10.42.0.0", "expected one"),
            ("fd01::/56,fd00::/56", "at most one"),
            ("fe80::/56", "reserved"),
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
