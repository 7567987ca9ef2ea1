//! IP addresses and their ranges (upstream: `library.IP` and `library.CIDR`).
use crate::error::Error;
use crate::function::{Function, Library};
use crate::meter::Meter;
use crate::value::{Opaque, Value};
use core::net::IpAddr;
use ipnet::IpNet;
use std::any::Any;

pub(super) static LIBRARY: Library = Library {
    functions: &[
        Function::global("ip", 1, |only, _| Ok(Value::opaque(parse_ip(only[0].as_str()?)?))),
        Function::global("isIP", 1, |only, _| Ok(Value::Bool(parse_ip(only[0].as_str()?).is_ok()))),
        Function::global("ip.isCanonical", 1, |only, _| {
            let text = only[0].as_str()?;
            Ok(Value::Bool(parse_ip(text)?.to_string() == text))
        }),
        Function::global("cidr", 1, |only, _| Ok(Value::opaque(parse_cidr(only[0].as_str()?)?))),
        Function::global("isCIDR", 1, |only, _| {
            Ok(Value::Bool(parse_cidr(only[0].as_str()?).is_ok()))
        }),
    ],
    methods: &[
        ("family", 0),
        ("isUnspecified", 0),
        ("isLoopback", 0),
        ("isLinkLocalMulticast", 0),
        ("isLinkLocalUnicast", 0),
        ("isGlobalUnicast", 0),
        ("containsIP", 1),
        ("containsCIDR", 1),
        ("ip", 0),
        ("masked", 0),
        ("prefixLength", 0),
    ],
};

impl Opaque for IpAddr {
    fn type_name(&self) -> &'static str {
        "net.IP"
    }

    fn call<'a>(&self, method: &str, _: &[Value<'a>], _: &mut Meter) -> Result<Value<'a>, Error>
    where
        Self: 'a,
    {
        let is_link_local = match self {
            Self::V4(address) => address.is_link_local(),
            Self::V6(address) => address.is_unicast_link_local(),
        };
        Ok(Value::Bool(match (method, self) {
            ("family", _) => return Ok(Value::Int(if self.is_ipv4() { 4 } else { 6 })),
            ("isUnspecified", _) => self.is_unspecified(),
            ("isLoopback", _) => self.is_loopback(),
            ("isLinkLocalUnicast", _) => is_link_local,
            ("isLinkLocalMulticast", Self::V4(address)) => address.octets()[..3] == [224, 0, 0],
            ("isLinkLocalMulticast", Self::V6(address)) => address.segments()[0] & 0xff0f == 0xff02,
            ("isGlobalUnicast", Self::V4(address)) if address.is_broadcast() => false,
            ("isGlobalUnicast", _) => {
                !(self.is_unspecified()
                    || self.is_loopback()
                    || self.is_multicast()
                    || is_link_local)
            }
            _ => return Err(Error::NoSuchOverload),
        }))
    }

    fn as_any(&self) -> Option<&dyn Any> {
        Some(self)
    }

    fn equals(&self, other: &Value<'_>) -> bool {
        other.downcast() == Ok(self)
    }

    fn text(&self) -> Option<String> {
        Some(self.to_string())
    }
}

impl Opaque for IpNet {
    fn type_name(&self) -> &'static str {
        "net.CIDR"
    }

    fn call<'a>(&self, method: &str, other: &[Value<'a>], _: &mut Meter) -> Result<Value<'a>, Error>
    where
        Self: 'a,
    {
        Ok(match (method, other) {
            ("containsIP", [Value::String(text)]) => Value::Bool(self.contains(&parse_ip(text)?)),
            ("containsIP", [other]) => Value::Bool(self.contains(other.downcast::<IpAddr>()?)),
            ("containsCIDR", [Value::String(text)]) => {
                Value::Bool(self.contains(&parse_cidr(text)?))
            }
            ("containsCIDR", [other]) => Value::Bool(self.contains(other.downcast::<Self>()?)),
            ("ip", _) => Value::opaque(self.addr()),
            ("masked", _) => Value::opaque(self.trunc()),
            ("prefixLength", _) => Value::Int(self.prefix_len().into()),
            _ => return Err(Error::NoSuchOverload),
        })
    }

    fn as_any(&self) -> Option<&dyn Any> {
        Some(self)
    }

    fn equals(&self, other: &Value<'_>) -> bool {
        other.downcast() == Ok(self)
    }

    fn text(&self) -> Option<String> {
        Some(self.to_string())
    }
}

fn parse_ip(text: &str) -> Result<IpAddr, Error> {
    match text.parse::<IpAddr>() {
        Ok(address) if address.to_canonical() == address => Ok(address),
        Ok(_) => Err(Error::failed(format!("IPv4-mapped IPv6 address {text:?} is not allowed"))),
        Err(_) if text.contains('%') => {
            Err(Error::failed(format!("IP address {text:?} with zone value is not allowed")))
        }
        Err(_) => Err(Error::failed(format!(
            "IP Address {text:?} parse error during conversion from string: \
             ParseAddr({text:?}): unable to parse IP"
        ))),
    }
}

fn parse_cidr(text: &str) -> Result<IpNet, Error> {
    let parsed = text.split_once('/').and_then(|(address, length)| {
        let bits = length.parse::<u8>().ok().filter(|bits| bits.to_string() == length)?;
        IpNet::new(parse_ip(address).ok()?, bits).ok()
    });
    parsed.ok_or_else(|| {
        let problem = "network address parse error during conversion from string";
        Error::failed(format!("{problem}: {text:?} is not an address with a prefix length"))
    })
}
