//! The ranges from which cluster IPs are allocated: those of all ServiceCIDRs (KEP-1880).
use crate::cluster_network::ClusterNetwork;
use crate::kinds::conditions;
use crate::typed::networking_v1::{IPAddress, ServiceCIDR};
use core::net::Ipv4Addr;
use ipnet::Ipv4Net;
use model::object::reader::ObjectReader;

/// The name of the ServiceCIDR that every cluster has.
pub const DEFAULT_NAME: &str = "kubernetes";
/// Stands for the members' loopback address in the endpoints of the Service `kubernetes`. Nodes
/// translate it. No Service gets it. It is the same whatever the ranges are, because agents of
/// all versions must know it.
pub const MEMBER_LOOPBACK: Ipv4Addr = Ipv4Addr::new(10, 96, 255, 255);
/// The label, with its value, of the EndpointSlices of the Service `kubernetes`.
pub const MEMBERS_MANAGER: (&str, &str) =
    ("endpointslice.kubernetes.io/managed-by", "members.rutter.dev");
/// The annotation of these slices that lists the members' link
/// addresses as `host:port`, separated by commas.
pub const LINK_ADDRESSES: &str = "rutter.dev/link-addresses";

/// The IPv4 range of a ServiceCIDR, if it has one.
#[must_use]
pub fn ipv4_range(cidr: ServiceCIDR<'_>) -> Option<Ipv4Net> {
    cidr.spec().cidrs().iter().find_map(|range| range.parse().ok())
}

/// Whether a Service can get `address` from `range`: the first and the last address are left out.
#[must_use]
pub fn is_usable(range: Ipv4Net, address: Ipv4Addr) -> bool {
    range.network() < address && address < range.broadcast()
}

/// The ranges for new addresses, the default one first. As in Kubernetes, a ServiceCIDR counts
/// unless it is being deleted or its condition `Ready` is false.
pub(super) fn ready_ranges(cluster: &dyn ObjectReader) -> Vec<Ipv4Net> {
    let mut stored = cluster.list(ServiceCIDR::RESOURCE, None);
    stored.sort_by_key(|cidr| &*cidr.key.name != DEFAULT_NAME);
    // The leader creates the default ServiceCIDR again if it is missing.
    let is_missing = stored.first().is_none_or(|cidr| &*cidr.key.name != DEFAULT_NAME);
    let ready = stored.iter().filter(|cidr| cidr.facet.deleting.is_none()).filter_map(|cidr| {
        let cidr = cidr.value();
        if conditions::find(&cidr, "Ready").is_some() && !conditions::is_true(&cidr, "Ready") {
            return None;
        }
        ipv4_range(ServiceCIDR::new(&cidr))
    });
    is_missing.then(|| ClusterNetwork::read(cluster).services).into_iter().chain(ready).collect()
}

/// The free addresses of `range`, from a start that `random` chooses. The lowest addresses come
/// last, so that they stay free for Services that ask for them (KEP-3070).
pub(super) fn free_addresses(
    cluster: &dyn ObjectReader,
    range: Ipv4Net,
    random: u64,
) -> impl Iterator<Item = Ipv4Addr> {
    let size = 1_u64 << (32 - range.prefix_len());
    let band = if size > 16 { (size / 16).clamp(16, 256) } else { 1 };
    let span = (size - band).saturating_sub(1);
    let dynamic = (0..span).map(move |step| band + (random % span + step) % span);
    // Each host number of an IPv4 range fits in 32 bits.
    dynamic
        .chain(1..band)
        .filter_map(|host| u32::try_from(host).ok())
        .map(move |host| Ipv4Addr::from_bits(range.network().to_bits() + host))
        .filter(|address| cluster.get(IPAddress::RESOURCE, "", &address.to_string()).is_none())
}
