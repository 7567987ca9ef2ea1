//! Chooses the node's address, and follows the machine's addresses through netlink. The node keeps
//! its address for as long as the machine has it.
//!
//! The address is that of the route to a member. The members of `--join` go before those that the
//! node has learned. Without any such route the node guesses, and corrects the address when a route
//! appears.
use crate::limits::{ADDRESS_RETRY_MAX, ADDRESS_SETTLE};
use futures::{FutureExt as _, StreamExt as _};
use model::backoff::doubling;
use model::ip_family::IpFamily;
use nix::sys::socket::SockaddrStorage;
use node::agent::KnownMembers;
use rtnetlink::MulticastGroup;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

const LOCALHOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
/// The names of the addresses and links that agents create for pods.
const OWN_LINKS: [&str; 2] = ["lo:", "rub"];
/// The names of links whose addresses other machines cannot reach, unless a route says so.
const LOCAL_LINKS: [&str; 4] = ["lo", "ru", "br-", "docker"];

/// How the node has got its address.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// `--node-ip`.
    Flag,
    Route,
    /// The machine had no route to a member.
    Guess,
}

/// Which of the machine's addresses a node can have.
#[derive(Clone, Copy)]
pub(crate) enum Wanted {
    /// Any address, because an IPv4 cluster also admits a machine without IPv4.
    Any,
    /// An address of this family that other machines can reach.
    Family(IpFamily),
}

/// One address of the node.
#[derive(Clone, Copy)]
pub(crate) struct OwnAddress {
    pub(crate) ip: IpAddr,
    pub(crate) origin: Origin,
    pub(crate) wanted: Wanted,
}

/// The addresses of the machine, each with the name of its link.
pub(crate) struct Interfaces(Vec<(String, IpAddr)>);

impl Interfaces {
    pub(crate) fn read() -> Self {
        // Without the list, the node keeps its address or has the loopback address.
        let all = nix::ifaddrs::getifaddrs()
            .into_iter()
            .flatten()
            .filter_map(|interface| Some((interface.interface_name, ip_of(&interface.address?)?)));
        let is_link_local = |ip: &IpAddr| match ip {
            IpAddr::V4(four) => four.is_link_local(),
            IpAddr::V6(six) => six.is_unicast_link_local(),
        };
        Self(all.filter(|(_, ip)| !is_link_local(ip)).collect())
    }

    /// Whether the machine has `ip`, and a node can use it.
    pub(crate) fn has(&self, ip: IpAddr) -> bool {
        self.except(&OWN_LINKS).any(|own| own == ip)
    }

    /// Whether the node keeps `current`, whatever the routes say.
    fn keeps(&self, current: IpAddr, origin: Origin) -> bool {
        origin != Origin::Guess && !current.is_loopback() && self.has(current)
    }

    /// Chooses by `source`, the address from which the machine reaches a member. IPv4 goes first,
    /// because the pod network needs it. A loopback address comes last, because pods have their
    /// own.
    fn choose(&self, source: Option<IpAddr>) -> IpAddr {
        let source = source.filter(|ip| !ip.is_loopback());
        let others = || self.except(&LOCAL_LINKS).filter(|ip| !ip.is_loopback());
        let four = source.into_iter().chain(others()).find(IpAddr::is_ipv4);
        four.or(source).unwrap_or(LOCALHOST)
    }

    /// Returns `None` if the machine has no address of the wanted family. If the members are
    /// reached in the other family, an address of the same link is preferred.
    fn choose_wanted(&self, wanted: Wanted, source: Option<IpAddr>) -> Option<IpAddr> {
        let Wanted::Family(family) = wanted else { return Some(self.choose(source)) };
        let source = source.filter(|ip| !ip.is_loopback());
        let link = self.0.iter().find(|(_, ip)| Some(*ip) == source).map(|(name, _)| name);
        let on_link = self.0.iter().filter(|(name, _)| Some(name) == link).map(|(_, ip)| *ip);
        let mut all = source.into_iter().chain(on_link).chain(self.except(&LOCAL_LINKS));
        all.find(|ip| family.has(*ip) && !ip.is_loopback())
    }

    fn except(&self, links: &[&str]) -> impl Iterator<Item = IpAddr> {
        let is_listed = |name: &str| links.iter().any(|prefix| name.starts_with(prefix));
        self.0.iter().filter(move |(name, _)| !is_listed(name)).map(|(_, ip)| *ip)
    }
}

/// The address of a node that starts, or `None` if the machine has no such address.
pub(crate) async fn detect(wanted: Wanted, members: &KnownMembers) -> Option<OwnAddress> {
    let interfaces = Interfaces::read();
    let routed = source(&interfaces, members).await;
    let origin = if routed.is_some() { Origin::Route } else { Origin::Guess };
    Some(OwnAddress { ip: interfaces.choose_wanted(wanted, routed)?, origin, wanted })
}

/// Returns `None` for a socket address that is not of IP.
pub(crate) fn ip_of(address: &SockaddrStorage) -> Option<IpAddr> {
    let four = address.as_sockaddr_in().map(|four| IpAddr::V4(four.ip()));
    four.or_else(|| Some(IpAddr::V6(address.as_sockaddr_in6()?.ip())))
}

/// Reads an address of 4 or 16 bytes in network order.
pub(crate) fn ip_from_bytes(bytes: &[u8]) -> Option<IpAddr> {
    let four = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    four.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

/// Waits until the machine has lost `own` and reaches a member from another address, and
/// returns that. A node with the loopback address or a guessed one takes any better one.
/// An address from `--node-ip` never changes.
pub(crate) async fn next(own: OwnAddress, members: &KnownMembers) -> IpAddr {
    let OwnAddress { ip: current, origin, wanted } = own;
    if origin == Origin::Flag {
        return std::future::pending().await;
    }
    let groups = [MulticastGroup::Ipv4Ifaddr, MulticastGroup::Ipv6Ifaddr];
    let (connection, _handle, changes) = match rtnetlink::new_multicast_connection(&groups) {
        Ok(opened) => opened,
        Err(error) => {
            tracing::warn!(%error, "cannot watch addresses; restart the agent if the node moves");
            return std::future::pending().await;
        }
    };
    // After a failure of the connection, only the timeout below wakes the loop.
    let mut changes = changes.chain(futures::stream::pending());
    let listening = async {
        if let Err(error) = connection.await {
            tracing::warn!(%error, "cannot watch addresses any more; polling them instead");
        }
        std::future::pending().await
    };
    let checking = async {
        let mut retries = 0_u32;
        let mut origin = origin;
        loop {
            let interfaces = Interfaces::read();
            let mut wait = ADDRESS_RETRY_MAX;
            if !interfaces.keeps(current, origin) {
                let routed = source(&interfaces, members).await;
                match routed.and_then(|ip| interfaces.choose_wanted(wanted, Some(ip))) {
                    Some(chosen) if chosen != current => return chosen,
                    Some(_) => origin = Origin::Route,
                    // A route follows its address, and causes no message here.
                    None => wait = doubling(ADDRESS_SETTLE, retries, ADDRESS_RETRY_MAX),
                }
            }
            // The timeout also covers messages that the kernel has dropped.
            let has_changed = rt::timeout(wait, changes.next()).await.is_some();
            retries = if has_changed { 0 } else { retries.saturating_add(1) };
            rt::sleep(ADDRESS_SETTLE).await;
            while let Some(Some(_)) = changes.next().now_or_never() {}
        }
    };
    rt::race(listening, checking).await
}

/// The address from which the machine reaches the first member to which it has a route.
async fn source(interfaces: &Interfaces, members: &KnownMembers) -> Option<IpAddr> {
    let from = |to: SocketAddr| {
        let any: IpAddr =
            if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        let socket = UdpSocket::bind((any, 0)).ok()?;
        socket.connect(to).ok()?;
        Some(socket.local_addr().ok()?.ip()).filter(|ip| ip.is_loopback() || interfaces.has(*ip))
    };
    // A new membership must not change the address that the node has after a restart.
    for member in members.configured_first() {
        // The agent reports an unknown name when it connects.
        let found = tokio::net::lookup_host(&member).await;
        if let Some(source) = found.into_iter().flatten().find_map(from) {
            return Some(source);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state_file::DiskStateFile;
    use node::state_file::StateFile as _;
    use std::sync::Arc;

    async fn known(configured: &[String], learned: &[&str]) -> KnownMembers {
        let dir = tempfile::tempdir().expect("a directory");
        let file = DiskStateFile::new(dir.path());
        file.replace(serde_json::to_vec(learned).expect("JSON")).await.expect("writes");
        KnownMembers::load(configured.to_vec(), Arc::new(file)).await
    }

    #[tokio::test]
    async fn an_address_without_a_route_is_a_guess_that_the_node_does_not_keep() {
        assert!(
            detect(Wanted::Any, &known(&[], &[]).await).await.expect("has one").origin
                == Origin::Guess
        );
        assert!(
            detect(Wanted::Any, &known(&[], &["127.0.0.1:1"]).await).await.expect("has one").origin
                == Origin::Route
        );

        let ip = IpAddr::from([192, 0, 2, 7]);
        let machine = Interfaces(vec![("eth0".to_owned(), ip)]);
        assert!(machine.keeps(ip, Origin::Route) && !machine.keeps(ip, Origin::Guess));
    }

    #[tokio::test]
    async fn the_route_to_a_configured_member_counts_before_that_to_a_learned_one() {
        // On a machine with only the loopback address, both routes are the same.
        let interfaces = Interfaces::read();
        let own = interfaces.choose(None);
        let configured = format!("{own}:1");
        let members = known(std::slice::from_ref(&configured), &["127.0.0.1:2"]).await;
        assert_eq!(members.configured_first(), [configured.as_str(), "127.0.0.1:2"]);
        assert_eq!(source(&interfaces, &members).await, Some(own));
    }

    #[test]
    fn the_route_to_a_member_decides_unless_it_is_local_or_ipv4_is_available() {
        let ip = |text: &str| text.parse::<IpAddr>().expect("an address");
        let machine = |links: &[(&str, &str)]| {
            Interfaces(links.iter().map(|(name, text)| ((*name).to_owned(), ip(text))).collect())
        };
        let six = [("lo", "127.0.0.1"), ("rub1", "10.244.0.1"), ("eth0", "2001:db8::7")];
        let both = [("docker0", "172.17.0.1"), ("eth0", "192.0.2.7"), ("eth1", "198.51.100.7")];

        for (links, source, expected) in [
            (&six, "2001:db8::7", "2001:db8::7"),
            (&six, "127.0.0.1", "127.0.0.1"),
            (&both, "198.51.100.7", "198.51.100.7"),
            (&both, "2001:db8::7", "192.0.2.7"),
            (&both, "127.0.0.1", "192.0.2.7"),
        ] {
            assert_eq!(machine(links).choose(Some(ip(source))), ip(expected), "{source}");
        }
        assert!(!machine(&six).has(ip("10.244.0.1")), "it belongs to the pod network");
    }
}
