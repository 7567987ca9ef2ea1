//! The data of DNS records, and the limits of names.
use std::net::IpAddr;

/// Maximum lengths of a name and of a label (RFC 1035, 2.3.4).
const NAME_MAX: usize = 253;
const LABEL_MAX: usize = 63;

/// The data of a DNS record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecordData {
    Address(IpAddr),
    /// CNAME.
    Alias(String),
    /// SRV.
    Service {
        weight: u16,
        port: u16,
        host: String,
    },
    /// PTR.
    Pointer(String),
    Text(String),
    /// NS.
    Server(String),
}

pub(super) fn is_valid_name(name: &str) -> bool {
    name.len() <= NAME_MAX && name.split('.').all(|label| (1..=LABEL_MAX).contains(&label.len()))
}
