//! The URLs that a registry names, and the check that they do not lead to the node itself.
use crate::limits::REGISTRY_WAIT;
use hyper::Uri;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::net::IpAddr;

pub(super) async fn has_local_address(uri: &Uri) -> bool {
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    // Behind a proxy, the node may be unable to resolve the name.
    let found = rt::timeout(REGISTRY_WAIT, tokio::net::lookup_host((host, 443))).await;
    let mut found = found.and_then(Result::ok).into_iter().flatten();
    found.any(|found| is_local(found.ip()))
}

/// Whether only the node or its link reaches the address, such as a cloud's metadata service.
fn is_local(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(ip) => ip.is_loopback() || ip.is_link_local() || ip.octets()[0] == 0,
        IpAddr::V6(ip) => ip.is_loopback() || ip.is_unicast_link_local() || ip.is_unspecified(),
    }
}

/// Errors become Events, and the query of a redirect to a storage service has a signature that
/// grants access.
pub(super) fn without_query(address: &str) -> &str {
    address.split_once('?').map_or(address, |(path, _)| path)
}

/// The target of a redirect from `address` (RFC 3986, section 5.2).
pub(super) fn redirect_target(address: &str, location: &str) -> String {
    let path = without_query(address);
    let scheme = address.split("//").next().unwrap_or_default();
    match location.split(['/', '?']).next().unwrap_or_default() {
        first if first.ends_with(':') => location.to_owned(),
        "" if location.starts_with("//") => format!("{scheme}{location}"),
        "" if location.starts_with('?') => format!("{path}{location}"),
        "" => format!("{}{location}", origin_of(address)),
        _ => resolve_relative(path, location),
    }
}

/// Replaces the last segment of `base`, and one more for each `../` with which `location` begins.
fn resolve_relative(base: &str, mut location: &str) -> String {
    let origin = origin_of(base);
    // The first three parts are the scheme, an empty text and the host.
    let mut segments: Vec<&str> = base.split('/').skip(3).collect();
    segments.pop();
    while let Some((first @ ("." | ".."), rest)) = location.split_once('/') {
        if first == ".." {
            segments.pop();
        }
        location = rest;
    }
    segments.push(location);
    format!("{origin}/{}", segments.join("/"))
}

/// Scheme and host of an address in lower case, and its port unless that is the default.
pub(super) fn origin_of(address: &str) -> String {
    let from = address.find("://").map_or(0, |at| at + 3);
    let end = address[from..].find(['/', '?', '#']).map_or(address.len(), |at| from + at);
    let origin = address[..end].to_ascii_lowercase();
    let default_port = if origin.starts_with("https:") { ":443" } else { ":80" };
    origin.strip_suffix(default_port).unwrap_or(&origin).to_owned()
}

/// Whether a password that is meant for the server at `intended` may go to `address`. That is the
/// same origin, or the same host after a redirect from HTTP to HTTPS.
pub(super) fn is_same_server(intended: &str, address: &str) -> bool {
    let intended = origin_of(intended);
    let origin = origin_of(address);
    origin == intended || origin == intended.replacen("http://", "https://", 1)
}

/// Encodes the query of a URL, or a form.
pub(super) fn query(parameters: &[(&str, &str)]) -> String {
    let pairs = parameters.iter().map(|(name, value)| format!("{name}={}", encode(value)));
    pairs.collect::<Vec<_>>().join("&")
}

/// Encodes one value of a query or a form.
pub(super) fn encode(value: &str) -> String {
    const RESERVED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(value, RESERVED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirect_is_relative_to_the_server_that_sent_it() {
        for (location, expected) in [
            ("http://b/c", "http://b/c"),
            ("//b/c", "https://b/c"),
            ("/c", "https://a/c"),
            ("./../../c/d", "https://a/c/d"),
            ("c?d=e://f", "https://a/x/c?d=e://f"),
        ] {
            assert_eq!(redirect_target("https://a/x/y?z=/", location), expected);
        }
    }

    #[test]
    fn a_password_stays_with_its_server_and_with_tls() {
        for (intended, address, expected) in [
            ("https://a", "https://A:443/x", true),
            ("https://a:1", "https://a:1?x=/", true),
            ("http://a", "https://a/x", true),
            ("https://a", "http://a/x", false),
            ("https://a", "https://a:1/x", false),
            ("https://a", "https://b.a/x", false),
            ("https://a", "https://a@b/x", false),
            ("https://a", "odd", false),
        ] {
            assert_eq!(is_same_server(intended, address), expected, "{intended} and {address}");
        }
    }

    #[test]
    fn the_values_of_a_query_are_escaped() {
        assert_eq!(query(&[("a", "b:c/d e"), ("f", "&")]), "a=b%3Ac%2Fd%20e&f=%26");
    }
}
