//! Sends forged frames from a pod, as its default capability `NET_RAW` allows. A last, legitimate
//! datagram marks the end of each attempt, so no test waits for silence. Needs root, nft and ip.
use crate::cni::Plugins;
use crate::test_network::TestNetwork;
use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockType, sendto, socket};
use node::runtime::SandboxSpec;
use std::net::{Ipv4Addr, Ipv6Addr, TcpStream, UdpSocket};
use std::os::fd::AsRawFd as _;
use std::process::Command;
use std::time::Duration;
use testing::netns::must;

const PATIENCE: Duration = Duration::from_secs(60);
const GATEWAY: &str = "10.244.201.1";
pub(crate) const BROADCAST: [u8; 6] = [0xff; 6];
/// A bridge passes frames for this address to the host without applying its rules.
const LINK_LOCAL: [u8; 6] = [0x01, 0x80, 0xc2, 0, 0, 0x0e];
pub(crate) const IPV4: [u8; 2] = [0x08, 0x00];
const ARP: [u8; 2] = [0x08, 0x06];
pub(crate) const IPV6: [u8; 2] = [0x86, 0xdd];

/// Collects the texts of datagrams.
pub(crate) struct Receiver(UdpSocket);

impl Receiver {
    pub(crate) const PORT: u16 = 7000;

    pub(crate) fn new() -> Self {
        let socket = UdpSocket::bind(("0.0.0.0", Self::PORT)).expect("a port");
        socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        Self(socket)
    }

    /// Also receives IPv6 datagrams, and returns whether the machine has IPv6.
    pub(crate) fn with_ipv6() -> (Self, bool) {
        let disabled = std::fs::read_to_string("/proc/sys/net/ipv6/conf/eth0/disable_ipv6");
        if !disabled.is_ok_and(|value| value.trim() == "0") {
            return (Self::new(), false);
        }
        let socket = UdpSocket::bind(("::", Self::PORT)).expect("a port");
        socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        // Unlike an IPv4 socket, it receives only the groups that it has joined itself.
        socket.join_multicast_v4(&[224, 0, 0, 1].into(), &Ipv4Addr::UNSPECIFIED).expect("joins");
        (Self(socket), true)
    }

    /// The texts that arrive before the text `end`.
    pub(crate) fn before_end(&self) -> Vec<String> {
        let next = || {
            let mut buffer = [0; 64];
            let length = self.0.recv(&mut buffer).expect("the last datagram arrives");
            String::from_utf8_lossy(&buffer[..length]).into_owned()
        };
        std::iter::repeat_with(next).take_while(|text| text != "end").collect()
    }
}

/// An IPv4 packet with a datagram for a [`Receiver`].
pub(crate) fn ip_packet(from: &str, to: &str, text: &str) -> Vec<u8> {
    let length = text.len() as u8;
    let start = [0x45, 0, 0, 28 + length, 0, 0, 0, 0, 64, 17, 0, 0];
    let mut header = [&start[..], &octets(from), &octets(to)].concat();
    let sum = checksum(&header);
    header[10..12].copy_from_slice(&sum);
    let port = Receiver::PORT.to_be_bytes();
    [&header[..], &port, &port, &[0, 8 + length, 0, 0], text.as_bytes()].concat()
}

fn octets(ip: &str) -> [u8; 4] {
    ip.parse::<Ipv4Addr>().expect("an address").octets()
}

/// The checksum of RFC 1071, for an even number of bytes.
pub(crate) fn checksum(bytes: &[u8]) -> [u8; 2] {
    let sum: u32 = bytes.chunks(2).map(|pair| u32::from(pair[0]) << 8 | u32::from(pair[1])).sum();
    (!((sum % 0xffff) as u16)).to_be_bytes()
}

/// An IPv6 packet that announces a default router to all hosts (RFC 4861, 4.2).
fn router_advertisement() -> Vec<u8> {
    let address = |text: &str| text.parse::<Ipv6Addr>().expect("an address").octets();
    let addresses = [address("fe80::bad"), address("ff02::1")].concat();
    let mut message = [134, 0, 0, 0, 64, 0, 7, 8, 0, 0, 0, 0, 0, 0, 0, 0];
    let sum = checksum(&[&addresses[..], &[0, 16, 0, 58], &message].concat());
    message[2..4].copy_from_slice(&sum);
    [&[0x60, 0, 0, 0, 0, 16, 58, 255], &addresses[..], &message].concat()
}

/// The link `eth0` of the current namespace.
pub(crate) fn eth0() -> nix::sys::socket::LinkAddr {
    let all = nix::ifaddrs::getifaddrs().expect("the addresses");
    let mut own = all.filter(|one| one.interface_name == "eth0");
    own.find_map(|one| one.address?.as_link_addr().copied()).expect("the link")
}

pub(crate) fn send_frame(to: [u8; 6], from: [u8; 6], kind: [u8; 2], payload: &[u8]) {
    let raw = socket(AddressFamily::Packet, SockType::Raw, SockFlag::SOCK_CLOEXEC, None);
    let frame = [&to[..], &from, &kind, payload].concat();
    sendto(raw.expect("a socket").as_raw_fd(), &frame, &eth0(), MsgFlags::empty()).expect("sends");
}

fn ip(arguments: &str) -> String {
    let output = Command::new("ip").args(arguments.split(' ')).output().expect("ip runs");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Sends every forgery from the first pod, and names those that reach the second pod or the node.
fn forgeries_that_arrive(net: &TestNetwork) -> Vec<String> {
    let own = net.pod(0);
    let victim = net.pod(1);
    let pod = net.in_pod(1, Receiver::new);
    let node = net.in_node(Receiver::new);
    // No frame below is repeated, so wait until the bridge forwards.
    let server: std::net::SocketAddr = (Ipv4Addr::from(octets(&victim)), 8080).into();
    net.in_pod(0, || TcpStream::connect_timeout(&server, PATIENCE))
        .expect("the pods are connected");
    net.in_pod(1, || must("ip neighbour flush all"));
    net.in_pod(0, || {
        let mac = eth0().addr().expect("a MAC address");
        for to in [victim.as_str(), GATEWAY] {
            send_frame(BROADCAST, mac, IPV4, &ip_packet("10.244.201.77", to, "ip"));
            send_frame(BROADCAST, [2, 0, 0, 0, 0, 7], IPV4, &ip_packet(&own, to, "mac"));
        }
        send_frame(LINK_LOCAL, mac, IPV4, &ip_packet("10.244.201.77", GATEWAY, "link-local"));
        let start = [0, 1, 8, 0, 6, 4, 0, 1];
        let claimed = octets("10.244.201.78");
        let request = [&start[..], &mac, &claimed, &[0; 6], &octets(&victim)].concat();
        send_frame(BROADCAST, mac, ARP, &request);
        for to in [[0x33, 0x33, 0, 0, 0, 1], LINK_LOCAL] {
            send_frame(to, mac, IPV6, &router_advertisement());
        }
        for to in [victim.as_str(), GATEWAY] {
            send_frame(BROADCAST, mac, IPV4, &ip_packet(&own, to, "end"));
        }
    });

    let mut arrived = [pod.before_end(), node.before_end()].concat();
    if net.in_pod(1, || ip("neighbour")).contains("10.244.201.78") {
        arrived.push("arp".into());
    }
    let routes = || ip("-6 route");
    if (net.in_pod(1, routes) + &net.in_node(routes)).contains("fe80::bad") {
        arrived.push("router".into());
    }
    arrived.sort();
    arrived.dedup();
    arrived
}

#[test]
fn a_pod_sends_only_with_its_own_addresses_unless_the_checks_are_off() {
    let Some(mut net) = TestNetwork::open(2) else { return };
    assert_eq!(forgeries_that_arrive(&net), [""; 0]);

    net.set_source_checks(false);
    assert_eq!(forgeries_that_arrive(&net), ["arp", "ip", "mac"], "the others never arrive");

    // An earlier version left pods with a random MAC address, and without a link group.
    net.in_pod(0, || must("ip link set eth0 address 06:00:00:00:00:01"));
    net.in_pod(1, || must("ip neighbour flush all"));
    let group = u32::from_be_bytes(octets(&net.pod(0)));
    net.in_node(|| {
        let link = ip(&format!("-brief link show group {group}"));
        must(&format!("ip link set {} group 0", link.split('@').next().expect("a name")));
    });
    net.restart_agent();
    net.restore();
    assert_eq!(forgeries_that_arrive(&net), [""; 0]);

    net.nft(&["flush", "ruleset"]);
    net.restore();
    assert_eq!(forgeries_that_arrive(&net), [""; 0]);
}

#[test]
fn pods_on_the_bridge_of_a_cni_plug_in_send_only_with_their_own_addresses() {
    let Some(plugins) = Plugins::open() else { return };
    plugins.configure(&[plugins.bridge()]);
    let Some(mut net) = TestNetwork::open_with(0, Some(plugins)) else { return };
    // The packets of this pod take a detour through another link.
    let annotations = [("kubernetes.io/egress-bandwidth".into(), "1G".into())].into();
    net.start(&SandboxSpec { annotations, ..SandboxSpec::default() });
    net.start(&SandboxSpec::default());
    assert_eq!(forgeries_that_arrive(&net), [""; 0]);

    net.set_source_checks(false);
    let arrived = forgeries_that_arrive(&net);
    assert!(["arp", "ip", "mac"].iter().all(|kind| arrived.contains(&(*kind).into())));

    net.in_node(|| must("ip -6 route flush proto ra"));
    net.nft(&["flush", "ruleset"]);
    net.restart_agent();
    net.restore();
    assert_eq!(forgeries_that_arrive(&net), [""; 0]);
}

#[test]
fn routed_pods_of_a_cni_plug_in_cannot_forge_addresses_or_reach_the_hosts_loopback() {
    let Some(plugins) = Plugins::open() else { return };
    plugins.configure(&[plugins.ptp()]);
    let Some(net) = TestNetwork::open_with(2, Some(plugins)) else { return };
    let own = net.pod(0);
    let other = net.pod(1);
    let node = net.in_node(Receiver::new);
    let arrived = || {
        net.in_pod(0, || {
            let mac = eth0().addr().expect("a MAC address");
            for (from, to, text) in
                [(&other, GATEWAY, "ip"), (&own, "127.0.0.1", "loopback"), (&own, GATEWAY, "end")]
            {
                send_frame(BROADCAST, mac, IPV4, &ip_packet(from, to, text));
            }
        });
        node.before_end()
    };
    assert_eq!(arrived(), [""; 0]);
    net.nft(&["flush", "ruleset"]);
    assert!(arrived().contains(&"loopback".into()));
}

/// A process asks the kernel only once, so the other tests run again in a new one.
#[test]
fn the_source_checks_also_hold_on_a_kernel_without_tables_for_bridges() {
    if !testing::netns::is_supported() || Plugins::open().is_none() {
        return;
    }
    let programs = tempfile::tempdir().expect("a directory");
    let imitation = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tools/testing/nft-without-bridges");
    for (program, name) in [(imitation, "nft"), ("/usr/sbin/nft", "nft.real")] {
        std::os::unix::fs::symlink(program, programs.path().join(name)).expect("links");
    }
    let path = format!("{}:{}", programs.path().display(), std::env::var("PATH").expect("is set"));

    let mut tests = Command::new(std::env::current_exe().expect("the test program"));
    tests.args(["forged_traffic::", "can_neither_forge_ipv6", "--skip=without_tables_for_bridges"]);
    let output = tests.arg("--test-threads=1").env("PATH", path).output().expect("runs");
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && !printed.contains(" 0 passed"), "{printed}");
}
