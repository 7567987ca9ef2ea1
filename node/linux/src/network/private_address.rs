//! The addresses that clusters on one machine give their nodes, so that each has all ports.
//!
//! A node's ports usually answer at each address of its machine. Two clusters would then take each
//! other's Ingresses, node ports and host ports. So a node with a private address serves only that
//! one, and any other node leaves all private addresses alone.
use api::pod_range::Cidr;
use model::ip_family::IpFamily;
use std::net::{IpAddr, Ipv4Addr};

/// RFC 6890 keeps this block from networks, so no machine has such an address for another reason.
const FIRST: Ipv4Addr = Ipv4Addr::new(192, 0, 0, 64);
const PREFIX_LENGTH: u8 = 26;

/// The range of all private addresses.
pub(crate) fn range() -> Cidr {
    Cidr::around(FIRST.into(), PREFIX_LENGTH)
}

/// An address of this machine that other machines do not reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PrivateAddress(IpAddr);

impl PrivateAddress {
    /// `None` if the range has no address with this number.
    #[must_use]
    pub fn numbered(number: u8) -> Option<Self> {
        Self::of(Ipv4Addr::from_bits(FIRST.to_bits() + 1 + u32::from(number)).into())
    }

    /// `None` for an ordinary address.
    #[must_use]
    pub fn of(ip: IpAddr) -> Option<Self> {
        range().holds(ip).then_some(Self(ip))
    }

    #[must_use]
    pub fn ip(self) -> IpAddr {
        self.0
    }
}

/// The match of nftables for those local addresses at which a node's ports answer. It ends with a
/// space, unless it is empty.
pub(crate) fn nft_match(own: Option<PrivateAddress>, family: IpFamily) -> String {
    match (family, own) {
        (IpFamily::Ipv4, Some(own)) => format!("ip daddr {} ", own.0),
        (IpFamily::Ipv4, None) => format!("ip daddr != {} ", range()),
        (IpFamily::Ipv6, _) => String::new(),
    }
}
