//! Requests to the kernel's netfilter over netlink, for connection tracking and nftables. The crate
//! netlink-packet-netfilter has no types for filters, ids and zones.
use nix::libc;
use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket};
use std::fs::File;
use std::io::{self, Read as _, Write as _};

const NLA_F_NESTED: u16 = 0x8000;
/// The sizes of `nlmsghdr` and of `nfgenmsg`.
const HEADER_BYTES: usize = 16;
const FAMILY_BYTES: usize = 4;
/// The kernel sends at most 32 KiB at once.
pub(crate) const BUFFER_BYTES: usize = 64 * 1024;

/// Opens a socket in the network namespace of this thread.
pub(crate) fn open() -> io::Result<File> {
    let protocol = SockProtocol::NetlinkNetFilter;
    Ok(socket(AddressFamily::Netlink, SockType::Raw, SockFlag::SOCK_CLOEXEC, protocol)?.into())
}

/// Sends one request. `family` is that of `nfgenmsg`, such as `AF_INET`.
pub(crate) fn send(
    mut socket: &File,
    family: libc::c_int,
    kind: u16,
    flags: libc::c_int,
    attributes: &[u8],
) -> io::Result<()> {
    let mut message = Vec::new();
    message.extend(((HEADER_BYTES + FAMILY_BYTES + attributes.len()) as u32).to_ne_bytes());
    message.extend(kind.to_ne_bytes());
    message.extend(((libc::NLM_F_REQUEST | flags) as u16).to_ne_bytes());
    // Neither a sequence number nor a port is needed: one request is open at a time.
    message.extend([0; 8]);
    message.extend([family as u8, 0, 0, 0]);
    message.extend(attributes);
    socket.write_all(&message)
}

/// Passes the attributes of each entry to `visit`, until the answer to the request ends.
pub(crate) fn receive(
    mut socket: &File,
    buffer: &mut [u8],
    mut visit: impl FnMut(&[u8]),
) -> io::Result<()> {
    let invalid = || io::Error::from(io::ErrorKind::InvalidData);
    loop {
        let length = socket.read(buffer)?;
        let mut rest = &buffer[..length];
        while let Some(&[a, b, c, d, e, f]) = rest.first_chunk() {
            let length = u32::from_ne_bytes([a, b, c, d]) as usize;
            let payload = rest.get(HEADER_BYTES..length).ok_or_else(invalid)?;
            let (first, attributes) = payload.split_first_chunk().ok_or_else(invalid)?;
            if matches!(u16::from_ne_bytes([e, f]).into(), libc::NLMSG_DONE | libc::NLMSG_ERROR) {
                return match i32::from_ne_bytes(*first) {
                    0 => Ok(()),
                    code => Err(io::Error::from_raw_os_error(-code)),
                };
            }
            visit(attributes);
            rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
        }
    }
}

/// The value of the first attribute of this kind.
pub(crate) fn find(mut attributes: &[u8], kind: u16) -> Option<&[u8]> {
    loop {
        let &[a, b, c, d] = attributes.first_chunk()?;
        let length = usize::from(u16::from_ne_bytes([a, b]));
        let value = attributes.get(4..length)?;
        if u16::from_ne_bytes([c, d]) & libc::NLA_TYPE_MASK as u16 == kind {
            return Some(value);
        }
        attributes = attributes.get(length.next_multiple_of(4)..)?;
    }
}

pub(crate) fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let length = 4 + value.len() as u16;
    let mut bytes = [&length.to_ne_bytes()[..], &kind.to_ne_bytes(), value].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

/// An attribute with a string of C.
pub(crate) fn name_attribute(kind: u16, name: &str) -> Vec<u8> {
    attribute(kind, format!("{name}\0").as_bytes())
}

pub(crate) fn nested(kind: u16, attributes: &[u8]) -> Vec<u8> {
    attribute(kind | NLA_F_NESTED, attributes)
}
