//! Two dual-stack pods on one bridge, of which one tries to evade the source checks and a
//! NetworkPolicy with IPv6. Needs root, nft and ip.
use crate::forged_traffic::{IPV6, Receiver, checksum, eth0, send_frame};
use crate::test_network::wait;
use api::pod_range::Cidrs;
use node::network::PodNetwork as _;
use node::network::policy::{Direction, PolicyFilter as _, PolicyTable};
use node::runtime::SandboxSpec;
use node_linux::network::bridge::Bridge;
use node_linux::network::policy::NftablesPolicies;
use std::net::{Ipv6Addr, UdpSocket};
use std::process::Command;
use testing::netns::{NetworkNamespace, is_supported, must};

const RANGES: &str = "10.42.0.0/24,fd00:42::/64";
const ATTACKER: &str = "fd00:42::2";
const VICTIM: &str = "fd00:42::3";
const ATTACKER_LINK_LOCAL: &str = "fe80::58:aff:fe2a:2";
const VICTIM_LINK_LOCAL: &str = "fe80::58:aff:fe2a:3";
/// A neighbour of the victim, whose traffic the attacker wants.
const NEIGHBOUR: &str = "fd00:42::77";

fn octets(address: &str) -> [u8; 16] {
    address.parse::<Ipv6Addr>().expect("an address").octets()
}

/// An IPv6 packet whose `message` gets its checksum at the offset `at`.
fn packet(from: &str, to: &str, protocol: u8, mut message: Vec<u8>, at: usize) -> Vec<u8> {
    let addresses = [octets(from), octets(to)].concat();
    let length = message.len() as u8;
    let padding = vec![0; message.len() % 2];
    let sum = checksum(&[&addresses[..], &[0, length, 0, protocol], &message, &padding].concat());
    message[at..at + 2].copy_from_slice(&sum);
    [&[0x60, 0, 0, 0, 0, length, protocol, 255], &addresses[..], &message].concat()
}

/// Divides an IPv6 packet after the first eight bytes of its message (RFC 8200, 4.5).
fn fragments(packet: &[u8]) -> [Vec<u8>; 2] {
    const FRAGMENT_HEADER: u8 = 44;
    let (header, message) = packet.split_at(40);
    // The second value has the offset, and in its lowest bit whether more follows.
    [(&message[..8], 1), (&message[8..], 8)].map(|(part, position)| {
        let mut outer = header.to_vec();
        outer[5] = 8 + part.len() as u8;
        outer[6] = FRAGMENT_HEADER;
        [&outer[..], &[header[6], 0, 0, position, 0, 0, 0, 1], part].concat()
    })
}

/// Sends every kind of packet from the attacker, and names those that reach the victim.
fn arrivals(node: &NetworkNamespace, [attacker, victim]: &[NetworkNamespace; 2]) -> Vec<String> {
    const NEIGHBOUR_MAC: &str = "02:00:00:00:00:77";
    let (receiver, victim_mac) = victim.run(|| {
        must(&format!(
            "ip neighbour replace {NEIGHBOUR} dev eth0 lladdr {NEIGHBOUR_MAC} nud stale"
        ));
        (Receiver::with_ipv6().0, eth0().addr().expect("a MAC address"))
    });
    let receive = || {
        let sent =
            node.run(|| UdpSocket::bind("[::]:0")?.send_to(b"end", (VICTIM, Receiver::PORT)));
        sent.expect("the node reaches every pod");
        receiver.before_end()
    };
    // No frame below is repeated, so wait until the bridge forwards.
    receive();

    attacker.run(|| {
        let mac = eth0().addr().expect("a MAC address");
        let port = Receiver::PORT.to_be_bytes();
        for (from, to, text) in [
            (ATTACKER, VICTIM, "plain"),
            (ATTACKER, "ff02::1", "multicast"),
            (NEIGHBOUR, VICTIM, "forged"),
            (ATTACKER_LINK_LOCAL, VICTIM, "from link-local"),
            (ATTACKER, VICTIM_LINK_LOCAL, "to link-local"),
        ] {
            let datagram = [&port[..], &port, &[0, 8 + text.len() as u8, 0, 0], text.as_bytes()];
            send_frame(victim_mac, mac, IPV6, &packet(from, to, 17, datagram.concat(), 6));
        }
        // A neighbour advertisement with the flag `override` (RFC 4861, 4.4).
        let advertisement = [&[136, 0, 0, 0, 0x20, 0, 0, 0], &octets(NEIGHBOUR)[..], &[2, 1], &mac];
        let advertisement = packet(ATTACKER, VICTIM, 58, advertisement.concat(), 2);
        send_frame(victim_mac, mac, IPV6, &advertisement);
        for fragment in fragments(&advertisement) {
            send_frame(victim_mac, mac, IPV6, &fragment);
        }
    });

    let mut arrived = receive();
    let neighbours = victim.run(|| Command::new("ip").arg("neighbour").output()).expect("ip runs");
    if !String::from_utf8_lossy(&neighbours.stdout).contains(NEIGHBOUR_MAC) {
        arrived.push("advertisement".into());
    }
    arrived
}

#[test]
fn a_pod_can_neither_forge_ipv6_addresses_nor_reach_an_isolated_pod_of_its_bridge() {
    if !is_supported() {
        return;
    }
    let ranges = Cidrs::parse(RANGES).expect("are valid");
    let dir = tempfile::tempdir().expect("a directory");
    let node = NetworkNamespace::create();
    let bridge = Bridge::new(dir.path(), "test", "rubtest").with_families(ranges.families());
    bridge.set_pod_cidr(RANGES).expect("are valid");
    bridge.set_source_checks(false);
    let pods = ["attacker", "victim"].map(|id| {
        let attached = node.run(|| wait(bridge.attach(id, &SandboxSpec::default()))).expect(id);
        NetworkNamespace::of(std::fs::File::open(attached.netns).expect("a namespace"))
    });
    testing::eventually("all six packets arrive without the checks", || {
        testing::seen(arrivals(&node, &pods), |arrived| arrived.len() == 6)
    });

    // On a real node, the rules of Services make the kernel reassemble the bridge's fragments.
    node.run(|| {
        must("nft add table ip6 tracking");
        must("nft add chain ip6 tracking flows { type filter hook prerouting priority 0 ; }");
        must("nft add rule ip6 tracking flows ct state new");
    });
    bridge.set_source_checks(true);
    node.run(|| wait(bridge.restore())).expect("writes the checks");
    assert_eq!(arrivals(&node, &pods), ["plain", "multicast"]);

    let isolated = (Direction::Ingress, VICTIM.parse().expect("an address"));
    let table = PolicyTable {
        pod_range: Some(ranges),
        isolated: [(isolated, Vec::new())].into(),
        ..PolicyTable::default()
    };
    let filter = NftablesPolicies::new("test").with_families(ranges.families());
    node.run(|| wait(filter.apply(&table))).expect("applies");
    assert_eq!(arrivals(&node, &pods), [""; 0]);
    node.run(|| wait(bridge.purge()));
}

#[test]
fn packets_for_unused_addresses_of_a_node_do_not_fill_its_table_of_neighbours() {
    if !is_supported() {
        return;
    }
    let ranges = Cidrs::parse(RANGES).expect("are valid");
    let dir = tempfile::tempdir().expect("a directory");
    let node = NetworkNamespace::create();
    let bridge = Bridge::new(dir.path(), "test", "rubtest").with_families(ranges.families());
    bridge.set_pod_cidr(RANGES).expect("are valid");
    let [_, victim] = ["first", "victim"].map(|id| {
        let attached = node.run(|| wait(bridge.attach(id, &SandboxSpec::default()))).expect(id);
        NetworkNamespace::of(std::fs::File::open(attached.netns).expect("a namespace"))
    });
    let receiver = victim.run(|| UdpSocket::bind("[::]:7000")).expect("a port");
    receiver.set_nonblocking(true).expect("an open socket accepts this");

    let outside = NetworkNamespace::create();
    node.run(|| {
        std::fs::write("/proc/sys/net/ipv6/conf/all/forwarding", "1").expect("writes");
        must(&format!("ip link add uplink type veth peer name eth0 netns {}", outside.path()));
        must("ip address add fd00:1::1/64 dev uplink nodad");
        must("ip link set uplink up");
    });
    let sender = outside.run(|| {
        must("ip address add fd00:1::2/64 dev eth0 nodad");
        must("ip link set eth0 up");
        must("ip -6 route add default via fd00:1::1");
        UdpSocket::bind("[::]:0").expect("a port")
    });

    // A datagram that reaches the pod shows that the node has seen those before it.
    testing::eventually("the node forwards to the pod", || {
        for host in 0..20 {
            sender.send_to(b"?", (format!("fd00:42::beef:{host}"), 7000)).expect("sends");
        }
        sender.send_to(b"end", (VICTIM, 7000)).expect("sends");
        receiver.recv(&mut [0; 8]).is_ok()
    });
    let table = node.run(|| Command::new("ip").args(["-6", "neighbour"]).output()).expect("runs");
    let table = String::from_utf8_lossy(&table.stdout);
    assert!(table.contains(VICTIM) && !table.contains("beef"), "{table}");
    node.run(|| wait(bridge.purge()));
}

#[test]
fn deleted_rules_are_restored_although_a_pod_was_attached_meanwhile() {
    if !is_supported() {
        return;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let node = NetworkNamespace::create();
    let range = "fd00:42::/64";
    let families = Cidrs::parse(range).expect("is valid").families();
    let bridge = Bridge::new(dir.path(), "test", "rubtest").with_families(families);
    bridge.set_pod_cidr(range).expect("is valid");
    let rules = node.run(|| {
        wait(bridge.attach("before", &SandboxSpec::default())).expect("attaches");
        must("nft flush ruleset");
        wait(bridge.attach("after", &SandboxSpec::default())).expect("attaches");
        wait(bridge.restore()).expect("restores");
        Command::new("nft").args(["list", "ruleset"]).output().expect("nft runs")
    });
    let rules = String::from_utf8_lossy(&rules.stdout);
    assert!(rules.contains("masquerade") && rules.contains("addr-unreachable"), "{rules}");
    node.run(|| wait(bridge.purge()));
}
