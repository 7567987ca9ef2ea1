//! Parses request paths (Kubernetes' `endpoints/request/requestinfo.go`) and the `/asof/` prefix.
//! It does not check that a resource exists.
use api::as_of::AsOf;
use api::kinds::apiregistration::api_service::is_builtin_group;
use api::status::Status;
use hyper::Method;

/// The start of the URLs that print, read and merge YAML. Their bodies may have Secrets.
pub(crate) const YAML_PREFIX: &str = "/rutter/v1/yaml/";

/// A parsed path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Route {
    /// `/api`, `/apis`.
    Groups {
        core: bool,
    },
    /// `/apis/apps`.
    Group {
        group: String,
    },
    /// `/api/v1`, `/apis/apps/v1`.
    Version {
        group: String,
        version: String,
    },
    Resource(RequestInfo),
    /// Everything else, without its trailing slash: `/version`, `/healthz`.
    Other(String),
}

/// The path of a collection, an object or a subresource.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestInfo {
    pub group: String,
    pub version: String,
    pub resource: String,
    /// Empty: all namespaces, or a cluster-scoped resource.
    pub namespace: String,
    /// Empty: the collection.
    pub name: String,
    /// `status`, `log`; empty: the object itself.
    pub subresource: String,
    /// The path after the subresource, with its leading slash.
    pub rest: String,
    /// The old `/watch/` prefix.
    pub watch_prefix: bool,
}

/// Parses a path that has no `/asof/` prefix. Returns `None` for a malformed path (invalid escapes,
/// empty or too many segments).
#[must_use]
pub fn parse(path: &str) -> Option<Route> {
    let trimmed = path.trim_end_matches('/');
    let mut parts = Vec::with_capacity(8);
    for part in trimmed.split('/').skip(1) {
        parts.push(unescape(part, false)?);
    }
    let (group, version, rest) = match parts.first().map(String::as_str) {
        Some("api") => match parts.len() {
            1 => return Some(Route::Groups { core: true }),
            2 => {
                return Some(Route::Version {
                    group: String::new(),
                    version: parts.swap_remove(1),
                });
            }
            _ => (String::new(), parts[1].clone(), parts.split_off(2)),
        },
        Some("apis") => match parts.len() {
            1 => return Some(Route::Groups { core: false }),
            // An empty segment must not stand for the core group.
            _ if parts[1].is_empty() => return None,
            2 => return Some(Route::Group { group: parts.swap_remove(1) }),
            3 => {
                return Some(Route::Version {
                    version: parts.swap_remove(2),
                    group: parts.swap_remove(1),
                });
            }
            _ => (parts[1].clone(), parts[2].clone(), parts.split_off(3)),
        },
        _ => return Some(Route::Other(trim_path(path).into())),
    };
    target(group, version, rest).map(Route::Resource)
}

/// Parses the segments after the version, such as `namespaces/default/pods/web/log`.
fn target(group: String, version: String, mut parts: Vec<String>) -> Option<RequestInfo> {
    let mut target = RequestInfo { group, version, ..RequestInfo::default() };
    if parts.first().is_some_and(|part| part == "watch") && parts.len() > 1 {
        target.watch_prefix = true;
        parts.remove(0);
    }
    // `namespaces/n/pods/p` is a pod, but `namespaces/n`, `namespaces/n/status` and
    // `namespaces/n/finalize` are a namespace.
    let is_namespace_itself = parts.len() <= 2
        || (parts.len() == 3 && matches!(parts[2].as_str(), "status" | "finalize"));
    if parts[0] == "namespaces" && !is_namespace_itself {
        // An empty segment must not stand for all namespaces.
        target.namespace = Some(parts.remove(1)).filter(|name| !name.is_empty())?;
        parts.remove(0);
    }
    let mut parts = parts.into_iter();
    target.resource = parts.next()?;
    target.name = parts.next().unwrap_or_default();
    target.subresource = parts.next().unwrap_or_default();
    for part in parts {
        target.rest.push('/');
        target.rest.push_str(&part);
    }
    let has_empty_segment =
        target.resource.is_empty() || (target.name.is_empty() && !target.subresource.is_empty());
    // Only an aggregated API server or a proxy can have further segments after the subresource.
    let is_too_long = !target.is_local_path() && is_builtin_group(&target.group);
    if has_empty_segment || is_too_long {
        return None;
    }
    Some(target)
}

impl RequestInfo {
    /// Whether Rutter itself can have this path. Those of aggregated API servers may be longer.
    pub(crate) fn is_local_path(&self) -> bool {
        self.rest.is_empty() || self.subresource == "proxy"
    }

    /// Whether the target is a streaming subresource.
    pub(crate) fn is_stream(&self) -> bool {
        self.group.is_empty()
            && matches!(
                (self.resource.as_str(), self.subresource.as_str()),
                ("pods", "log" | "exec" | "attach" | "portforward" | "proxy")
                    | ("services" | "nodes", "proxy")
            )
    }
}

/// Splits the raw `path` of `target` after the subresource, without decoding it.
#[must_use]
pub(crate) fn split_after_subresource<'a>(
    path: &'a str,
    target: &RequestInfo,
) -> (&'a str, &'a str) {
    let version = if target.group.is_empty() { 2 } else { 3 };
    let scope = usize::from(target.watch_prefix) + if target.namespace.is_empty() { 0 } else { 2 };
    let slashes = version + scope + 3;
    path.split_at(path.match_indices('/').nth(slashes).map_or(path.len(), |(at, _)| at))
}

/// Splits `/asof/<moment>` off a path.
///
/// # Errors
/// 400 if the moment is invalid.
pub fn split_as_of(path: &str) -> Result<(Option<AsOf>, &str), Status> {
    let Some(rest) = path.strip_prefix("/asof/") else { return Ok((None, path)) };
    let (first, path) = match rest.split_once('/') {
        Some((first, tail)) => (first, &rest[rest.len() - tail.len() - 1..]),
        None => (rest, "/"),
    };
    let text = unescape(first, false).unwrap_or_default();
    Ok((Some(AsOf::parse(&text).ok_or_else(|| invalid_moment(&text))?), path))
}

/// The path by which a non-resource URL is authorized and served: without `/asof/<moment>`, and
/// without trailing slashes.
#[must_use]
pub(crate) fn served_path(path: &str) -> &str {
    // A request with an invalid moment is refused, so its path only appears in the audit log.
    let path = split_as_of(path).map_or(path, |(_, path)| path);
    trim_path(path)
}

/// Removes trailing slashes, except that of the root.
#[must_use]
pub(crate) fn trim_path(path: &str) -> &str {
    let trimmed = path.trim_end_matches('/');
    if trimmed.is_empty() { "/" } else { trimmed }
}

fn invalid_moment(text: &str) -> Status {
    let example = "/asof/1200, /asof/2026-11-22T09:00:00Z or /asof/-15m";
    Status::bad_request(format!(
        "invalid moment {text:?}; use a revision, an RFC 3339 time or an age: {example}"
    ))
}

/// Percent-decoding; in a query `+` is a space. Returns `None` for a malformed escape or invalid
/// UTF-8.
#[must_use]
pub(crate) fn unescape(text: &str, query: bool) -> Option<String> {
    if !text.contains(['%', '+']) {
        return Some(text.to_owned());
    }
    // The library would keep a malformed escape as it is.
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if !text.split('%').skip(1).all(is_escape) {
        return None;
    }
    let text = if query { text.replace('+', " ") } else { text.to_owned() };
    Some(percent_encoding::percent_decode_str(&text).decode_utf8().ok()?.into_owned())
}

/// The verb of a request for a non-resource URL, which is its method in lower case. It is empty for
/// a method that HTTP does not define.
#[must_use]
pub(crate) fn non_resource_verb(method: &Method) -> &'static str {
    let verbs = ["get", "post", "put", "patch", "delete", "head", "options", "trace", "connect"];
    verbs.into_iter().find(|verb| verb.eq_ignore_ascii_case(method.as_str())).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(path: &str) -> [String; 6] {
        match parse(path) {
            Some(Route::Resource(t)) => {
                [t.group, t.version, t.resource, t.namespace, t.name, t.subresource]
            }
            other => panic!("{path} led to {other:?}"),
        }
    }

    #[test]
    fn unescape_rejects_malformed_escapes_and_invalid_utf8() {
        assert_eq!(unescape("a+%2b%C3%a9%2541", true).as_deref(), Some("a +é%41"));
        assert_eq!(unescape("a+%2F", false).as_deref(), Some("a+/"));
        for text in ["%", "a%4", "%zz", "%%41", "%+1", "%4é", "%ff"] {
            assert_eq!(unescape(text, true), None, "{text}");
        }
    }

    #[test]
    fn paths_are_parsed_as_in_kubernetes() {
        let table = [
            ("/api/v1/pods", ["", "v1", "pods", "", "", ""]),
            ("/api/v1/namespaces", ["", "v1", "namespaces", "", "", ""]),
            ("/api/v1/namespaces/a", ["", "v1", "namespaces", "", "a", ""]),
            ("/api/v1/namespaces/a/", ["", "v1", "namespaces", "", "a", ""]),
            ("/api/v1/namespaces/a/finalize", ["", "v1", "namespaces", "", "a", "finalize"]),
            ("/api/v1/namespaces/a/pods", ["", "v1", "pods", "a", "", ""]),
            ("/api/v1/namespaces/a/pods/p/log", ["", "v1", "pods", "a", "p", "log"]),
            (
                "/apis/apps/v1/namespaces/a/deployments/d/scale",
                ["apps", "v1", "deployments", "a", "d", "scale"],
            ),
            ("/apis/g.io/v1/things/t%2Fx", ["g.io", "v1", "things", "", "t/x", ""]),
            ("/api/v1/watch/namespaces/a/pods", ["", "v1", "pods", "a", "", ""]),
        ];
        for (path, want) in table {
            assert_eq!(target(path), want, "{path}");
        }
        assert_eq!(parse("/apis/"), Some(Route::Groups { core: false }));
        assert_eq!(
            parse("/apis/apps/v1"),
            Some(Route::Version { group: "apps".into(), version: "v1".into() })
        );
        assert_eq!(parse("/version/"), Some(Route::Other("/version".into())));
        assert_eq!(parse("/"), Some(Route::Other("/".into())));
        for bad in [
            "/api/v1/namespaces/a/pods/p/log/x",
            "/api/v1/pods/%zz",
            "/api/v1//x",
            "/api/v1/namespaces//pods",
            "/apis//v1/pods",
            "/api/v1/pods/%ff",
        ] {
            assert_eq!(parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn the_path_after_a_subresource_is_kept_verbatim() {
        for (path, follows) in [
            ("/api/v1/namespaces/proxy-1/pods/proxy/proxy/proxy/a%2Fb/", "/proxy/a%2Fb/"),
            ("/api/v1/nodes/proxy/proxy/", "/"),
            ("/api/v1/namespaces/a/services/b/proxy", ""),
        ] {
            let Some(Route::Resource(target)) = parse(path) else { panic!("{path}") };
            assert_eq!(
                split_after_subresource(path, &target),
                (path.strip_suffix(follows).expect("its end"), follows)
            );
        }
    }

    #[test]
    fn the_as_of_prefix_is_split_from_the_path() {
        assert_eq!(split_as_of("/asof/12/api"), Ok((Some(AsOf::Revision(12)), "/api")));
        assert_eq!(split_as_of("/asof/-1h30m/api/v1"), Ok((Some(AsOf::Ago(5_400_000)), "/api/v1")));
        assert_eq!(split_as_of("/asof/1970-01-01T00:00:01Z"), Ok((Some(AsOf::At(1_000)), "/")));
        assert_eq!(split_as_of("/api"), Ok((None, "/api")));
        assert_eq!(served_path("/asof/12/metrics/"), "/metrics");
        for bad in
            ["/asof//api", "/asof/-/api", "/asof/yesterday/api", "/asof/-99999999999999999d/x"]
        {
            assert!(split_as_of(bad).is_err(), "{bad}");
        }
    }

    proptest::proptest! {
        #[test]
        fn arbitrary_paths_do_not_panic(path in "[/a-z%0-9.]{0,60}") {
            let _ = parse(&path);
            let _ = split_as_of(&path);
        }
    }
}
