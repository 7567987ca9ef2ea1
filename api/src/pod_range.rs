//! IPv4 CIDRs and the allocation of pod addresses.
use core::net::Ipv4Addr;
use ipnet::{IpNet, Ipv4Net};
use std::collections::BTreeSet;
use std::fmt;

/// An IPv4 range as CIDR.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cidr(Ipv4Net);

/// Why a text is not a pod CIDR.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CidrError {
    #[error("podCIDR {0:?} is not in CIDR notation")]
    Malformed(String),
    #[error("podCIDR {0:?}: only IPv4 ranges are supported")]
    NotIpv4(String),
    #[error("podCIDR {0:?}: the prefix length must be 8 to 29")]
    PrefixLength(String),
}

impl Cidr {
    /// Parses a pod CIDR such as `10.244.3.0/24`.
    ///
    /// # Errors
    /// If it is invalid, or its prefix length is not 8 to 29.
    pub fn parse(text: &str) -> Result<Self, CidrError> {
        match text.parse() {
            Ok(IpNet::V4(net)) if (8..=29).contains(&net.prefix_len()) => Ok(Self(net.trunc())),
            Ok(IpNet::V4(_)) => Err(CidrError::PrefixLength(text.to_owned())),
            Ok(IpNet::V6(_)) => Err(CidrError::NotIpv4(text.to_owned())),
            Err(_) => Err(CidrError::Malformed(text.to_owned())),
        }
    }

    /// The CIDR that contains `ip`. Any prefix length is allowed.
    #[must_use]
    pub fn around(ip: Ipv4Addr, length: u8) -> Self {
        Self(Ipv4Net::new_assert(ip, length.min(32)).trunc())
    }

    /// The prefix length in bits.
    #[must_use]
    pub fn length(self) -> u8 {
        self.0.prefix_len()
    }

    /// The network address, which no pod gets.
    #[must_use]
    pub fn network(self) -> Ipv4Addr {
        self.0.addr()
    }

    #[must_use]
    pub fn holds(self, ip: Ipv4Addr) -> bool {
        self.0.contains(&ip)
    }

    /// Whether `other` is a subnet of this CIDR or equal to it.
    #[must_use]
    pub fn contains(self, other: Self) -> bool {
        self.0.contains(&other.0)
    }

    #[must_use]
    pub fn overlaps(self, other: Self) -> bool {
        self.contains(other) || other.contains(self)
    }

    fn base(self) -> u32 {
        self.network().to_bits()
    }

    fn size(self) -> u32 {
        1 << (32 - u32::from(self.length()))
    }

    /// The node's address in the pod network: the first host address.
    #[must_use]
    pub fn gateway(self) -> Ipv4Addr {
        Ipv4Addr::from_bits(self.base() + 1)
    }

    /// Whether a pod can get `ip`.
    #[must_use]
    pub fn is_free(self, ip: Ipv4Addr, used: &BTreeSet<Ipv4Addr>) -> bool {
        (self.base() + 2..self.base() + (self.size() - 1)).contains(&ip.to_bits())
            && !used.contains(&ip)
    }

    /// The next free address after `last`, wrapping around, so that a released address is reused as
    /// late as possible.
    #[must_use]
    pub fn next(self, used: &BTreeSet<Ipv4Addr>, last: Option<Ipv4Addr>) -> Option<Ipv4Addr> {
        // Skip the network, gateway and broadcast addresses.
        let first = self.base() + 2;
        let count = self.size() - 3;
        let after = last
            .map(Ipv4Addr::to_bits)
            .filter(|last| (first..first + count).contains(last))
            .map_or(0, |last| last - first + 1);
        (0..count)
            .map(|step| Ipv4Addr::from_bits(first + (after + step) % count))
            .find(|ip| !used.contains(ip))
    }
}

impl From<Ipv4Net> for Cidr {
    fn from(range: Ipv4Net) -> Self {
        Self(range.trunc())
    }
}

impl fmt::Display for Cidr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_pod_cidr_is_ipv4_with_a_prefix_length_of_8_to_29() {
        assert_eq!(
            Cidr::parse("10.244.3.7/24")
                .map(|range| (range.to_string(), range.gateway().to_string())),
            Ok(("10.244.3.0/24".into(), "10.244.3.1".into()))
        );
        for text in
            ["", "10.0.0.0", "fd00::/64", "10.0.0.0/30", "10.0.0.0/x", "10.0.0.0/0", "1.2.3/24"]
        {
            assert!(Cidr::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn cidrs_contain_their_subnets_and_overlap_them() {
        let range = |text: &str| Cidr(text.parse::<Ipv4Net>().expect("a range").trunc());
        let pods = range("10.244.3.0/24");
        assert!(
            pods.contains(range("10.244.3.9/32"))
                && pods.contains(pods)
                && !pods.contains(range("10.244.0.0/16"))
        );
        assert!(pods.overlaps(range("10.244.0.0/16")) && pods.overlaps(range("0.0.0.0/0")));
        assert!(!pods.overlaps(range("10.244.2.0/24")) && !pods.overlaps(range("10.244.4.1/32")));
    }

    proptest! {
        #[test]
        fn each_pod_ip_is_allocated_exactly_once(length in 26_u8..=29, start in any::<u32>()) {
            let text = format!("{}/{length}", Ipv4Addr::from_bits(start));
            let range = Cidr::parse(&text).expect("a range");
            let mut used = BTreeSet::new();
            let mut last = None;
            while let Some(ip) = range.next(&used, last) {
                prop_assert!(range.is_free(ip, &used) && used.insert(ip));
                prop_assert!(ip != range.gateway() && range.holds(ip));
                last = Some(ip);
            }
            let mut nearby =
                (0..=range.size()).map(|step| Ipv4Addr::from_bits(range.base().wrapping_add(step)));
            prop_assert!(!nearby.any(|ip| range.is_free(ip, &used)));
            prop_assert_eq!(used.len(), (1 << (32 - length)) - 3);
        }
    }
}
