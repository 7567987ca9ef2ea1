//! Parses and validates IP addresses and CIDRs. As in Kubernetes, legacy fields accept leading
//! zeros, and newer fields require the canonical form.
use crate::validation::checks::invalid_each;
use crate::validation::errors::FieldErrors;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};

pub(crate) const INVALID_IP: &str = "must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)";
pub(crate) const INVALID_CIDR: &str =
    "must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)";

/// Parses an IP address, accepting leading zeros.
pub(crate) fn parse(text: &str) -> Option<IpAddr> {
    if text.contains(':') {
        return text.parse::<Ipv6Addr>().ok().map(IpAddr::V6);
    }
    let mut octets = [0_u8; 4];
    let mut parts = text.split('.');
    for octet in &mut octets {
        let part = parts.next().filter(|part| part.bytes().all(|byte| byte.is_ascii_digit()))?;
        *octet = part.parse::<u32>().ok().and_then(|number| u8::try_from(number).ok())?;
    }
    parts.next().is_none().then(|| IpAddr::V4(Ipv4Addr::from(octets)))
}

/// Parses a CIDR into address and prefix length.
pub(crate) fn parse_cidr(text: &str) -> Option<(IpAddr, u8)> {
    let (address, bits) = text.split_once('/')?;
    let address = parse(address)?;
    let max = if address.is_ipv4() { 32 } else { 128 };
    let bits =
        bits.parse::<u8>().ok().filter(|number| *number <= max && number.to_string() == bits)?;
    Some((address, bits))
}

/// Validates an address that need not be canonical, but has only one meaning (KEP-4858).
pub(crate) fn validate_legacy(text: &str, path: &str, errors: &mut FieldErrors) {
    if !text.parse::<IpAddr>().is_ok_and(|address| address == address.to_canonical()) {
        invalid_each(path, text, check_canonical(text), errors);
    }
}

/// The same for a range. Returns the range if it can be parsed.
pub(crate) fn validate_legacy_cidr(
    text: &str,
    path: &str,
    errors: &mut FieldErrors,
) -> Option<(IpAddr, u8)> {
    let range = parse_cidr(text);
    if range.is_none_or(|(first, bits)| first.is_ipv4() || network_address(first, bits) != first) {
        invalid_each(path, text, check_canonical_cidr(text), errors);
    }
    range
}

/// Validates an IP address that must be in canonical form.
pub(crate) fn check_canonical(text: &str) -> Vec<String> {
    let Some(address) = parse(text) else { return vec![INVALID_IP.into()] };
    if text.parse::<IpAddr>().is_err() {
        return vec!["must not have leading 0s".into()];
    }
    if let IpAddr::V6(six) = address
        && six.to_ipv4_mapped().is_some()
    {
        return vec!["must not be an IPv4-mapped IPv6 address".into()];
    }
    if address.to_string() == text {
        Vec::new()
    } else {
        vec![format!("must be in canonical form ({:?})", address.to_string())]
    }
}

/// Validates a CIDR that must be in canonical form.
pub(crate) fn check_canonical_cidr(text: &str) -> Vec<String> {
    let Some((address, bits)) = parse_cidr(text) else { return vec![INVALID_CIDR.into()] };
    if text.split('/').next().is_some_and(|address| address.parse::<IpAddr>().is_err()) {
        return vec!["must not have leading 0s in IP or prefix length".into()];
    }
    let first = network_address(address, bits);
    if first != address {
        return vec!["must not have bits set beyond the prefix length".into()];
    }
    let canonical = format!("{first}/{bits}");
    if canonical == text {
        Vec::new()
    } else {
        vec![format!("must be in canonical form ({canonical:?})")]
    }
}

/// Clears the host bits of an address.
pub(crate) fn network_address(address: IpAddr, bits: u8) -> IpAddr {
    match address {
        IpAddr::V4(four) => {
            let mask = u32::MAX.checked_shl(32 - u32::from(bits)).unwrap_or(0);
            IpAddr::V4(Ipv4Addr::from(u32::from(four) & mask))
        }
        IpAddr::V6(six) => {
            let mask = u128::MAX.checked_shl(128 - u32::from(bits)).unwrap_or(0);
            IpAddr::V6(Ipv6Addr::from(u128::from(six) & mask))
        }
    }
}

/// Rejects unspecified, loopback and link-local addresses, which cannot be endpoints.
pub(crate) fn validate_not_special(text: &str, path: &str, errors: &mut FieldErrors) {
    let Some(address) = parse(text) else { return };
    let (link, group) = match address {
        IpAddr::V4(four) => (four.is_link_local(), four.octets()[..3] == [224, 0, 0]),
        IpAddr::V6(six) => {
            (six.segments()[0] & 0xffc0 == 0xfe80, six.segments()[0] & 0xff0f == 0xff02)
        }
    };
    if address.is_unspecified() {
        errors.invalid_text(path, text, &format!("may not be unspecified ({text})"));
    }
    if address.is_loopback() && !errors.allows_loopback {
        errors.invalid_text(path, text, "may not be in the loopback range (127.0.0.0/8, ::1/128)");
    }
    if link {
        errors.invalid_text(
            path,
            text,
            "may not be in the link-local range (169.254.0.0/16, fe80::/10)",
        );
    }
    if group {
        errors.invalid_text(
            path,
            text,
            "may not be in the link-local multicast range (224.0.0.0/24, ff02::/10)",
        );
    }
}

#[cfg(test)]
mod tests {
    use super::{check_canonical, check_canonical_cidr, parse, parse_cidr};

    #[test]
    fn ipv4_and_ipv6_addresses_are_parsed() {
        for valid in ["10.0.0.1", "010.0.0.1", "::1", "2001:db8::1"] {
            assert!(parse(valid).is_some(), "{valid}");
        }
        for bad in ["", "10.0.0", "10.0.0.256", "10.0.0.1.2", "a", ":", "1.2.3.+4"] {
            assert!(parse(bad).is_none(), "{bad}");
        }
        assert_eq!(check_canonical("010.0.0.1"), ["must not have leading 0s"]);
        assert_eq!(
            check_canonical("2001:0db8::1"),
            ["must be in canonical form (\"2001:db8::1\")"]
        );
        assert!(
            check_canonical("2001:db8::1").is_empty()
                && check_canonical("::ffff:1.2.3.4").len() == 1
        );
        assert!(
            parse_cidr("10.0.0.0/8").is_some()
                && parse_cidr("10.0.0.0/33").is_none()
                && parse_cidr("10.0.0.0/08").is_none()
        );
        assert!(
            check_canonical_cidr("10.0.0.0/8").is_empty()
                && check_canonical_cidr("::/0").is_empty()
        );
        assert_eq!(
            check_canonical_cidr("10.0.0.1/8"),
            ["must not have bits set beyond the prefix length"]
        );
    }
}
