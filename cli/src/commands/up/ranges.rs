//! Keeps the address ranges of the clusters on one machine apart.
//!
//! Two clusters with one range would share the address of their DNS servers, and translate each
//! other's Service addresses. So a running `rutter up` reserves each of its ranges as an abstract
//! Unix socket. That is atomic, counts for all users of one network namespace, and ends with the
//! process. The pods of a stopped cluster still have their bridge.
//!
//! A cluster with a slot also has a private address for its nodes, which counts as a further range.
use crate::failure::Failure;
use crate::flags::addresses::AddressFlags;
use crate::named::slot::Slot;
use crate::named::{NamedCluster, unwritable};
use api::pod_range::Cidr;
use model::ip_family::IpFamily;
use node::network::plan::HostNetwork;
use node_linux::network::private_address::PrivateAddress;
use rt::durable::{self, Readers};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::path::Path;

const SOCKET_PREFIX: &str = "rutter/range/";
/// The file with the ranges of the cluster, which its later starts reserve again.
const FILE: &str = "ranges";
/// How the names of the nodes' bridges begin.
const BRIDGE_PREFIX: &str = "rub";

/// Ranges that no other cluster gets until this is dropped.
pub(super) struct RangeReservation(
    #[expect(dead_code, reason = "they stay bound")] Vec<UnixListener>,
);

/// The ranges of all running clusters, and the networks of this machine.
pub(crate) async fn in_use() -> Result<Vec<Cidr>, Failure> {
    let networks = host_networks().await?.into_iter().map(|network| network.range);
    Ok(reserved().into_iter().chain(networks).collect())
}

/// Reserves the ranges with which the cluster in `dir` was founded. If an earlier version has
/// founded it, only its node notices a collision.
pub(super) fn reserve_again(dir: &Path) -> Result<RangeReservation, Failure> {
    reserve(&saved(dir), &[]).map_err(|range| {
        Failure::new(
            format!("another cluster on this machine has addresses of this one's range {range}"),
            "stop that one of `rutter clusters` with `rutter down`",
        )
    })
}

/// The address that the cluster in `dir` has for its nodes, if it does not use the machine's.
pub(crate) fn private_address(dir: &Path) -> Option<PrivateAddress> {
    saved(dir).into_iter().find_map(|range| PrivateAddress::of(range.network()))
}

/// Takes the private address of a stopped cluster from the machine, unless another one has it now.
pub(crate) async fn remove_private_address(dir: &Path) -> Result<(), Failure> {
    let Some(address) = private_address(dir) else { return Ok(()) };
    let Ok(_reservation) = reserve(&[Cidr::single(address.ip())], &[]) else { return Ok(()) };
    let removed = node_linux::network::remove_private_address(address).await;
    removed.map_err(|error| Failure::new(error, "repeat the command as root"))
}

fn saved(dir: &Path) -> Vec<Cidr> {
    let text = std::fs::read_to_string(dir.join(FILE)).unwrap_or_default();
    text.lines().filter_map(Cidr::parse_any).collect()
}

/// Reserves ranges for a new cluster, and returns `flags` with them. It takes those of its name,
/// or else the default ones, or else any that are free.
pub(super) async fn choose(
    dir: &Path,
    flags: &AddressFlags,
) -> Result<(AddressFlags, RangeReservation), Failure> {
    let networks = host_networks().await?;
    let bridges = networks.iter().filter(|network| network.link.starts_with(BRIDGE_PREFIX));
    let bridges = Vec::from_iter(bridges.map(|network| network.range));
    let networks = Vec::from_iter(networks.iter().map(|network| network.range));
    let named = NamedCluster::all()?;

    let own = NamedCluster::in_dir(dir)?.map(|cluster| cluster.record.slot);
    // Named clusters take the slots from the other end.
    let free = Slot::all().rev().filter(|slot| {
        !slot.collides(&networks) && named.iter().all(|cluster| cluster.record.slot != *slot)
    });
    let mut collision = None;
    for slot in [own].into_iter().chain(free.map(Some)) {
        let candidate = slot.map_or_else(|| flags.clone(), |slot| flags.or_ranges_of(slot));
        let mut ranges = candidate.ranges();
        // There are no private addresses of IPv6, so a dual-stack cluster has the machine's.
        if ranges.iter().all(|range| range.family() == IpFamily::Ipv4) {
            let address = slot.and_then(|slot| PrivateAddress::numbered(slot.number()));
            ranges.extend(address.map(|address| Cidr::single(address.ip())));
        }
        match reserve(&ranges, &bridges) {
            Ok(reservation) => {
                let text = String::from_iter(ranges.iter().map(|range| format!("{range}\n")));
                durable::write(&dir.join(FILE), text.as_bytes(), Readers::All)
                    .map_err(|error| unwritable(dir, &error))?;
                return Ok((candidate, reservation));
            }
            Err(range) => collision = Some(range),
        }
    }
    let range = collision.expect("there is at least one candidate");
    Err(Failure::new(
        format!("another cluster on this machine has addresses of {range}"),
        "leave out --cluster-cidr and --service-cidr, or give other ranges",
    ))
}

/// Returns the first of `ranges` that overlaps a reservation or one of `bridges`. The sockets come
/// before the search, so that of two clusters that start together, at least one sees the other.
fn reserve(ranges: &[Cidr], bridges: &[Cidr]) -> Result<RangeReservation, Cidr> {
    let bind = |range: &Cidr| {
        let address = SocketAddr::from_abstract_name(format!("{SOCKET_PREFIX}{range}"));
        address.and_then(|address| UnixListener::bind_addr(&address)).map_err(|_| *range)
    };
    let sockets = ranges.iter().map(bind).collect::<Result<_, _>>()?;

    let mut others = reserved();
    others.retain(|other| !ranges.contains(other));
    others.extend(bridges);
    let collides = |range: &&Cidr| others.iter().any(|other| other.overlaps(**range));
    ranges.iter().find(collides).map_or(Ok(RangeReservation(sockets)), |range| Err(*range))
}

fn reserved() -> Vec<Cidr> {
    // Without /proc, equal ranges still collide, because their sockets do.
    let sockets = std::fs::read("/proc/net/unix").unwrap_or_default();
    let sockets = String::from_utf8_lossy(&sockets);
    let names = sockets.lines().filter_map(|line| line.split_once(" @"));
    names.filter_map(|(_, name)| Cidr::parse_any(name.strip_prefix(SOCKET_PREFIX)?)).collect()
}

async fn host_networks() -> Result<Vec<HostNetwork>, Failure> {
    let networks = node_linux::network::host_networks().await;
    networks.map_err(|error| Failure::new(error, "check that `ip route` works here"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_reserved_until_its_cluster_ends() {
        let network = format!("fd{:02x}:{:04x}::", rt::random() % 256, rt::random() % 65_536);
        let range = |length: u8| Cidr::parse_any(&format!("{network}/{length}")).expect("a range");
        let first = reserve(&[range(48)], &[]).expect("it is free");
        for length in [40, 48, 64] {
            assert_eq!(reserve(&[range(length)], &[]).err(), Some(range(length)));
        }
        drop(first);
        assert!(reserve(&[range(48)], &[range(64)]).is_err() && reserve(&[range(48)], &[]).is_ok());
    }
}
