//! Gives each cluster on a machine its own ports and address ranges.
//!
//! No slot has the default port or the default ranges, so `rutter up` without a name finds those
//! free.
use api::pod_range::{Cidr, Cidrs};
use serde::{Deserialize, Serialize};
use std::net::{Ipv4Addr, TcpListener, UdpSocket};

/// The ports of all slots lie between those that servers usually have and the node ports.
const FIRST_PORT: u16 = 20_000;
const PORTS_PER_SLOT: u16 = 200;
pub(crate) const SLOTS: u8 = 50;
/// The slots have the networks from 10.160.0.0/16 on, which lie between the default ranges.
const FIRST_NETWORK: u8 = 160;

/// The distances of a cluster's ports from that of its API. The members have those from 1 to 5 for
/// TCP, and from 101 to 105 for UDP.
pub(crate) const HTTPS_OFFSET: u16 = 43;
pub(crate) const REGISTRY_OFFSET: u16 = 50;
pub(crate) const RELAY_OFFSET: u16 = 51;
pub(crate) const HTTP_OFFSET: u16 = 80;
/// For the load balancers whose own port is not free on localhost.
pub(crate) const SPARE_OFFSETS: std::ops::Range<u16> = 120..PORTS_PER_SLOT;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Slot(u8);

impl Slot {
    pub(crate) fn all() -> impl DoubleEndedIterator<Item = Self> + Clone {
        (0..SLOTS).map(Self)
    }

    pub(crate) fn number(self) -> u8 {
        self.0
    }

    pub(crate) fn api_port(self) -> u16 {
        FIRST_PORT + PORTS_PER_SLOT * u16::from(self.number())
    }

    /// Enough for 128 nodes.
    pub(crate) fn pods(self) -> Cidrs {
        self.half(0)
    }

    pub(crate) fn services(self) -> Cidrs {
        self.half(128)
    }

    /// Whether one of `networks` would be hidden by the slot's ranges, or would hide them. A much
    /// wider one, such as a VPN's 10.0.0.0/8, overlaps each slot, so it cannot count.
    pub(crate) fn collides(self, networks: &[Cidr]) -> bool {
        let all = Cidr::around(Ipv4Addr::new(10, FIRST_NETWORK, 0, 0).into(), 10);
        let own = Cidr::around(self.pods().primary().network(), 16);
        networks.iter().any(|network| network.overlaps(own) && !network.contains(all))
    }

    pub(crate) fn has_free_ports(self) -> bool {
        let address = |offset: u16| (Ipv4Addr::LOCALHOST, self.api_port() + offset);
        let mut stream = (0..=5).chain([HTTPS_OFFSET, REGISTRY_OFFSET, RELAY_OFFSET, HTTP_OFFSET]);
        stream.all(|offset| TcpListener::bind(address(offset)).is_ok())
            && (101..=105).all(|offset| UdpSocket::bind(address(offset)).is_ok())
    }

    fn half(self, third_byte: u8) -> Cidrs {
        let first = Ipv4Addr::new(10, FIRST_NETWORK + self.0, third_byte, 0);
        Cidrs::new(&[Cidr::around(first.into(), 17)]).expect("one range has one family")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_slot_shares_a_range_with_another_or_with_the_defaults() {
        let range = |text| Cidr::parse(text).expect("a range");
        let mut taken = vec![range("10.224.0.0/11"), range("10.96.0.0/16"), range("10.0.0.0/8")];
        for slot in Slot::all() {
            assert!(!slot.collides(&taken) && slot.api_port() + PORTS_PER_SLOT <= 30_000);
            taken.extend([slot.pods().primary(), slot.services().primary()]);
            assert!(slot.collides(&taken));
        }
    }
}
