//! The request headers that endpoints trust because a proxy sets them. No proxy passes on a
//! client's own.
//!
//! Spellings such as `X_Forwarded_For` are dropped too. `X-Forwarded-Port` is the port of the
//! header `Host`, or else 80 or 443.

/// The beginning of the names of most of them.
pub(super) const PREFIX: &str = "x-forwarded-";
/// The other names. CGI programs take `proxy` for the variable `HTTP_PROXY` (CVE-2016-5385), and
/// some frameworks take the URL headers for the request's path.
pub(super) const NAMES: [&str; 13] = [
    "forwarded",
    "forwarded-for",
    "front-end-https",
    "proxy",
    "x-forwarded",
    "x-original-forwarded-for",
    "x-original-forwarded-host",
    "x-original-uri",
    "x-original-url",
    "x-real-ip",
    "x-rewrite-url",
    "x-scheme",
    "x-url-scheme",
];

/// Whether a lower-case name is one of them. CGI, WSGI and PHP do not distinguish the punctuation
/// in a name, so neither does this function.
pub(super) fn is_reserved(name: &str) -> bool {
    let starts_with = |reserved: &str| {
        let same = |(a, b): (u8, u8)| a == b || b == b'-' && !a.is_ascii_alphanumeric();
        name.len() >= reserved.len() && name.bytes().zip(reserved.bytes()).all(same)
    };
    starts_with(PREFIX) || NAMES.iter().any(|other| other.len() == name.len() && starts_with(other))
}

/// Returns [`is_reserved`] as a regular expression.
pub(super) fn pattern() -> String {
    format!("^({PREFIX}.*|{})$", NAMES.join("|")).replace('-', "[^a-z0-9]")
}
