//! Decides which requests may use the identity that `rutter console` lends, and which headers pass.
use api::status::{Reason, Status};
use hyper::HeaderMap;
use hyper::header::{self, HeaderValue};
use loopback::forwarding::is_same_secret;
use percent_encoding::percent_decode_str;

/// The browser's headers that reach the cluster. Credentials and cookies are not among them.
const REQUEST_HEADERS: [&str; 6] = [
    "accept",
    "accept-encoding",
    "content-type",
    "sec-websocket-key",
    "sec-websocket-protocol",
    "sec-websocket-version",
];
/// The cluster's headers that reach the browser. Cookies, redirects and CORS are not among them.
const RESPONSE_HEADERS: [&str; 9] = [
    "audit-id",
    "content-encoding",
    "content-length",
    "content-type",
    "date",
    "retry-after",
    "sec-websocket-accept",
    "sec-websocket-protocol",
    "warning",
];
const USER_AGENT: &str = concat!("rutter-console/", env!("CARGO_PKG_VERSION"));

/// Refuses a request that another site has caused.
pub(super) fn check_sender(headers: &HeaderMap) -> Result<(), Status> {
    let text = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or_default());

    // Any other name may belong to a site that resolves it to this machine. The port may differ
    // behind `ssh -L`.
    let host = text("host").unwrap_or_default();
    let (name, port) = host.split_once(':').unwrap_or((host, "80"));
    if !matches!(name, "127.0.0.1" | "localhost") || port.parse::<u16>().is_err() {
        return Err(forbidden("the host is not 127.0.0.1 or localhost"));
    }

    let site = text("sec-fetch-site");
    let is_own_origin = match text("origin") {
        None => true,
        // The page's referrer policy can hide its origin.
        Some("null") => site == Some("same-origin"),
        Some(origin) => origin.strip_prefix("http://") == Some(host),
    };
    if !is_own_origin || !matches!(site, None | Some("same-origin" | "none")) {
        return Err(forbidden("the request comes from another site"));
    }
    Ok(())
}

/// Refuses an API request that the console never makes.
pub(super) fn check_api_request(path: &str, headers: &HeaderMap) -> Result<(), Status> {
    // Without the header, the request would have more rights than its sender intends.
    if headers.keys().any(|name| name.as_str().starts_with("impersonate-")) {
        return Err(Status::new(
            403,
            Reason::Forbidden,
            "the console does not impersonate; use kubectl",
        ));
    }

    let segments = path.strip_suffix('/').unwrap_or(path).split('/').skip(1);
    let decoded: Vec<_> = segments.map(|raw| percent_decode_str(raw).decode_utf8_lossy()).collect();
    let segments: Vec<&str> = decoded.iter().map(|segment| &**segment).collect();
    // A server could read such a path as another one than that which is checked here.
    if segments.iter().any(|segment| matches!(*segment, "" | "." | "..") || segment.contains('/')) {
        return Err(Status::new(403, Reason::Forbidden, "a segment of the path is not valid"));
    }
    if matches!(segments[..], ["rutter", ..] | ["asof", _, "rutter", ..])
        && !matches!(segments[..], ["rutter", "v1", "status"] | ["rutter", "v1", "yaml", _])
    {
        return Err(Status::new(
            403,
            Reason::Forbidden,
            "the console has no such operation; use `rutter`",
        ));
    }
    if is_proxy(&segments) {
        let message = "the console shows no pages of pods, Services or nodes; use `kubectl \
                       port-forward`";
        return Err(Status::new(403, Reason::Forbidden, message));
    }
    Ok(())
}

/// Returns the path after `/SECRET`. The time taken does not depend on how much of it is right.
pub(super) fn strip_secret<'a>(path: &'a str, secret: &str) -> Option<&'a str> {
    let (given, rest) = path.strip_prefix('/')?.split_at_checked(secret.len())?;
    (is_same_secret(given.as_bytes(), secret.as_bytes()) && rest.starts_with('/')).then_some(rest)
}

pub(super) fn is_websocket(headers: &HeaderMap) -> bool {
    let upgrade = headers.get(header::UPGRADE);
    upgrade.is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"websocket"))
}

/// The headers for the cluster, given those of the browser.
pub(super) fn request_headers(browser: &HeaderMap) -> HeaderMap {
    let mut headers = select(browser, &REQUEST_HEADERS);
    headers.insert(header::USER_AGENT, HeaderValue::from_static(USER_AGENT));
    headers
}

/// The headers for the browser, given those of the cluster.
pub(super) fn response_headers(cluster: &HeaderMap) -> HeaderMap {
    select(cluster, &RESPONSE_HEADERS)
}

/// Copies the named headers, and the upgrade to a WebSocket.
fn select(from: &HeaderMap, names: &[&str]) -> HeaderMap {
    let kept = from.iter().filter(|(name, _)| names.contains(&name.as_str()));
    let mut headers: HeaderMap = kept.map(|(name, value)| (name.clone(), value.clone())).collect();
    if is_websocket(from) {
        headers.insert(header::UPGRADE, HeaderValue::from_static("websocket"));
        headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    }
    headers
}

/// Whether the path is that of the subresource `proxy`.
fn is_proxy(segments: &[&str]) -> bool {
    let rest = match segments {
        ["asof", _, rest @ ..] => return is_proxy(rest),
        ["api", _, "watch", rest @ ..] | ["apis", _, _, "watch", rest @ ..] => rest,
        ["api", _, rest @ ..] | ["apis", _, _, rest @ ..] => rest,
        _ => return false,
    };
    // The subresource follows a resource and a name, which may follow a namespace.
    matches!(rest, [_, _, "proxy", ..] | [_, _, _, _, "proxy", ..])
}

fn forbidden(reason: &str) -> Status {
    let message = format!("{reason}; paste the URL that `rutter console` printed into a new tab");
    Status::new(403, Reason::Forbidden, message)
}
