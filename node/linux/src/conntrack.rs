//! Deletes UDP entries of the kernel's connection tracking, through ctnetlink. The first packet of
//! a flow decides its address translation, and each further packet keeps the entry alive. So after
//! a rule has changed, a client that keeps its socket would never reach the new target. TCP and
//! SCTP connections end by themselves, and must be allowed to finish.
use crate::address::{ip_from_bytes, ip_of};
use crate::context::Context as _;
use crate::nfnetlink::{self, BUFFER_BYTES, attribute, find, nested, receive, send};
use model::ip_family::IpFamily;
use nix::libc;
use node::system_error::SystemError;
use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::net::{IpAddr, SocketAddr};

// The numbers of `linux/netfilter/nfnetlink_conntrack.h`.
const IPCTNL_MSG_CT_GET: u16 = 0x101;
const IPCTNL_MSG_CT_DELETE: u16 = 0x102;
const CTA_TUPLE_ORIG: u16 = 1;
const CTA_TUPLE_REPLY: u16 = 2;
const CTA_ID: u16 = 12;
const CTA_ZONE: u16 = 18;
const CTA_FILTER: u16 = 25;
const CTA_TUPLE_IP: u16 = 1;
const CTA_TUPLE_PROTO: u16 = 2;
const CTA_IP_V4_SRC: u16 = 1;
const CTA_IP_V4_DST: u16 = 2;
const CTA_IP_V6_SRC: u16 = 3;
const CTA_IP_V6_DST: u16 = 4;
const CTA_PROTO_NUM: u16 = 1;
const CTA_PROTO_SRC_PORT: u16 = 2;
const CTA_PROTO_DST_PORT: u16 = 3;
const CTA_FILTER_ORIG_FLAGS: u16 = 1;
const CTA_FILTER_FLAG_PROTO_NUM: u32 = 1 << 3;

const UDP: u8 = libc::IPPROTO_UDP as u8;

/// A tracked UDP flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Flow {
    pub(crate) client: IpAddr,
    /// Where the client sends to.
    pub(crate) destination: SocketAddr,
    /// Where the packets arrive.
    pub(crate) target: SocketAddr,
}

impl Flow {
    pub(crate) fn is_translated(&self) -> bool {
        self.destination != self.target
    }
}

/// Deletes the flows that `is_stale` selects, with one pass over the table. The next packet of each
/// meets the current rules.
///
/// # Errors
/// If the kernel refuses a request.
pub(crate) async fn delete_flows(
    family: IpFamily,
    is_stale: impl Fn(&Flow) -> bool + Send + 'static,
) -> Result<(), SystemError> {
    const OPERATION: &str = "delete stale conntrack entries";
    let socket = nfnetlink::open().cannot(OPERATION)?;
    let deleted = rt::blocking("conntrack", move || delete_on(&socket, family, is_stale)).await;
    deleted.unwrap_or_else(|_| Err(io::ErrorKind::Interrupted.into())).cannot(OPERATION)
}

/// The addresses of this machine, as `fib daddr type local` matches them, except that it
/// matches all of 127.0.0.0/8.
///
/// # Errors
/// If the kernel does not list them.
pub(crate) fn local_addresses() -> Result<BTreeSet<IpAddr>, SystemError> {
    let all = nix::ifaddrs::getifaddrs().cannot("list the addresses of this machine")?;
    Ok(all.filter_map(|interface| ip_of(&interface.address?)).collect())
}

fn delete_on(socket: &File, family: IpFamily, is_stale: impl Fn(&Flow) -> bool) -> io::Result<()> {
    // Kernels before 5.8 ignore the filter.
    let protocol = nested(CTA_TUPLE_PROTO, &attribute(CTA_PROTO_NUM, &[UDP]));
    let flags = attribute(CTA_FILTER_ORIG_FLAGS, &CTA_FILTER_FLAG_PROTO_NUM.to_ne_bytes());
    let filter = [nested(CTA_TUPLE_ORIG, &protocol), nested(CTA_FILTER, &flags)].concat();

    let family = if family == IpFamily::Ipv4 { libc::AF_INET } else { libc::AF_INET6 };
    let mut buffer = vec![0; BUFFER_BYTES];
    let mut stale = Vec::new();
    send(socket, family, IPCTNL_MSG_CT_GET, libc::NLM_F_DUMP, &filter)?;
    receive(socket, &mut buffer, |entry| {
        if parse_flow(entry).is_some_and(|flow| is_stale(&flow)) {
            stale.extend(identity(entry));
        }
    })?;

    for entry in stale {
        send(socket, family, IPCTNL_MSG_CT_DELETE, libc::NLM_F_ACK, &entry)?;
        match receive(socket, &mut buffer, |_| {}) {
            // The entry has expired meanwhile.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            result => result?,
        }
    }
    Ok(())
}

/// `None` for an entry of another protocol.
fn parse_flow(entry: &[u8]) -> Option<Flow> {
    let original = find(entry, CTA_TUPLE_ORIG)?;
    let reply = find(entry, CTA_TUPLE_REPLY)?;
    if find(find(original, CTA_TUPLE_PROTO)?, CTA_PROTO_NUM)? != [UDP] {
        return None;
    }
    let address = |tuple: &[u8], [ipv4, ipv6]: [u16; 2], port| {
        let addresses = find(tuple, CTA_TUPLE_IP)?;
        let ip = ip_from_bytes(find(addresses, ipv4).or_else(|| find(addresses, ipv6))?)?;
        let port = find(find(tuple, CTA_TUPLE_PROTO)?, port)?.try_into().ok()?;
        Some(SocketAddr::new(ip, u16::from_be_bytes(port)))
    };
    Some(Flow {
        client: address(original, [CTA_IP_V4_SRC, CTA_IP_V6_SRC], CTA_PROTO_SRC_PORT)?.ip(),
        destination: address(original, [CTA_IP_V4_DST, CTA_IP_V6_DST], CTA_PROTO_DST_PORT)?,
        target: address(reply, [CTA_IP_V4_SRC, CTA_IP_V6_SRC], CTA_PROTO_SRC_PORT)?,
    })
}

/// The attributes that name exactly this entry. Without a tuple, a deletion would flush the table.
fn identity(entry: &[u8]) -> Option<Vec<u8>> {
    let mut attributes = nested(CTA_TUPLE_ORIG, find(entry, CTA_TUPLE_ORIG)?);
    for kind in [CTA_ID, CTA_ZONE] {
        attributes.extend(find(entry, kind).into_iter().flat_map(|value| attribute(kind, value)));
    }
    Some(attributes)
}
