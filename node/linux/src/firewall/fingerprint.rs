//! Notices that the kernel's packet filters have changed, with a few system calls and no program.
use crate::nfnetlink::{self, BUFFER_BYTES};
use model::ip_family::IpFamily;
use nix::libc;
use std::hash::Hasher as _;
use std::io;
use std::os::fd::AsRawFd as _;

// The numbers of `linux/netfilter/nf_tables.h`, in the subsystem 10.
const NFT_MSG_GETRULE: u16 = 0xa07;
const NFT_MSG_GETGEN: u16 = 0xa10;
const NFTA_GEN_ID: u16 = 1;
/// `IPT_SO_GET_INFO` and `IP6T_SO_GET_INFO`, and the size of their `struct ipt_getinfo`.
const GET_INFO: libc::c_int = 64;
const INFO_BYTES: usize = 84;

/// A value that differs after a change of the rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Fingerprint {
    /// The number of nftables' last transaction; `None` if the kernel does not tell it.
    generation: Option<Vec<u8>>,
    /// For each family, the sizes of the chains in the table `filter` of iptables-legacy.
    legacy: [Option<[u8; INFO_BYTES]>; 2],
}

impl Fingerprint {
    pub(super) fn read() -> Self {
        // After an error, `may_miss_changes` makes the caller read the rules now and then.
        let generation = generation().ok();
        Self { generation, legacy: [IpFamily::Ipv4, IpFamily::Ipv6].map(legacy_sizes) }
    }

    /// In iptables-legacy, a new policy or a replaced rule changes no size.
    pub(super) fn may_miss_changes(&self) -> bool {
        self.generation.is_none() || self.legacy.iter().any(Option::is_some)
    }
}

/// A hash of the rules in a table of the family `inet`; `None` if it has none.
pub(super) fn of_table(name: &str) -> io::Result<Option<u64>> {
    let socket = nfnetlink::open()?;
    let table = nfnetlink::name_attribute(crate::nft::NFTA_TABLE, name);
    nfnetlink::send(&socket, libc::NFPROTO_INET, NFT_MSG_GETRULE, libc::NLM_F_DUMP, &table)?;
    let mut hasher: Option<std::hash::DefaultHasher> = None;
    let visit = |rule: &[u8]| hasher.get_or_insert_default().write(rule);
    nfnetlink::receive(&socket, &mut vec![0; BUFFER_BYTES], visit)?;
    Ok(hasher.map(|hasher| hasher.finish()))
}

/// Whether a program has used the table `filter` of iptables-legacy. Reading it would create it.
pub(super) fn has_legacy_table(family: IpFamily) -> bool {
    let list = format!("/proc/net/{}_tables_names", crate::nft::keyword(family));
    // The file exists only if the kernel has iptables-legacy.
    std::fs::read_to_string(list).is_ok_and(|names| names.lines().any(|name| name == "filter"))
}

fn generation() -> io::Result<Vec<u8>> {
    let socket = nfnetlink::open()?;
    nfnetlink::send(&socket, libc::AF_UNSPEC, NFT_MSG_GETGEN, libc::NLM_F_ACK, &[])?;
    let mut generation = None;
    nfnetlink::receive(&socket, &mut [0; 512], |attributes| {
        generation = nfnetlink::find(attributes, NFTA_GEN_ID).map(<[u8]>::to_vec);
    })?;
    generation.ok_or(io::ErrorKind::InvalidData.into())
}

fn legacy_sizes(family: IpFamily) -> Option<[u8; INFO_BYTES]> {
    if !has_legacy_table(family) {
        return None;
    }
    let mut info = [0; INFO_BYTES];
    info[.."filter".len()].copy_from_slice(b"filter");
    // After an error the sizes stay 0, and only the periodic reading finds a change.
    if let Ok(socket) = std::net::UdpSocket::bind((family.unspecified(), 0)) {
        let level = if family == IpFamily::Ipv4 { libc::IPPROTO_IP } else { libc::IPPROTO_IPV6 };
        let mut length = INFO_BYTES as libc::socklen_t;
        let buffer = info.as_mut_ptr().cast();
        // SAFETY: the kernel writes at most `length` bytes, which is the size of `info`.
        unsafe { libc::getsockopt(socket.as_raw_fd(), level, GET_INFO, buffer, &raw mut length) };
    }
    Some(info)
}
