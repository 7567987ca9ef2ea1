//! Finds the registry credentials for an image in a pod's `imagePullSecrets` (kubelet:
//! `pkg/credentialprovider`). Pure.
use crate::image::digest_of;
use crate::image::reference::Reference;
use crate::pod::env::texts;
use crate::pod::spec::Pod;
use crate::runtime::Credentials;
use api::typed::core_v1::Secret;
use base64::Engine as _;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use serde_json::{Map, Value};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct PullCredentials {
    /// The credentials for the most specific address come first.
    pub(crate) credentials: Vec<Credential>,
    /// Secrets that do not exist or are not registry Secrets.
    pub(crate) missing: Vec<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Credential {
    pub(crate) login: Credentials,
    /// What the record of a pull keeps: a hash of the login, and the UID of its Secret. So both a
    /// copy of the Secret and a new password in it give access to the image.
    pub(crate) keys: Vec<String>,
}

impl Credential {
    fn new(login: Credentials, secret: &Value) -> Self {
        let mut keys = vec![digest_of(format!("{:?}:{:?}", login.user, login.password).as_bytes())];
        let uid = Secret::new(secret).metadata().uid();
        if !uid.is_empty() {
            keys.push(uid.to_owned());
        }
        Self { login, keys }
    }
}

/// Reads Base64 as the kubelet does, with or without padding.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// Returns the credentials for `image` from the pod's pull Secrets.
#[must_use]
pub(crate) fn find(
    pod: &Pod,
    secrets: &BTreeMap<String, Arc<Value>>,
    image: &Reference,
) -> PullCredentials {
    let mut found = PullCredentials::default();
    let mut matching: Vec<(String, Credential)> = Vec::new();
    for name in pod
        .spec
        .image_pull_secrets
        .iter()
        .map(|secret| &secret.name)
        .filter(|name| !name.is_empty())
    {
        let secret = secrets.get(name).and_then(|secret| Some((secret, entries(secret)?)));
        let Some((secret, entries)) = secret else {
            found.missing.push(name.clone());
            continue;
        };
        matching.extend(entries.into_iter().filter_map(|(address, entry)| {
            let address = normalize_address(&address);
            if !matches_image(&address, image) {
                return None;
            }
            Some((address, Credential::new(login(&entry)?, secret)))
        }));
    }

    // In descending order, `example.com/team` comes before its prefix `example.com`.
    matching.sort_by_key(|(address, _)| Reverse(address.clone()));
    found.credentials = matching.into_iter().map(|(_, credentials)| credentials).collect();
    found
}

/// The entries of a pull Secret by their addresses; `None` if it is no such Secret.
fn entries(secret: &Value) -> Option<Map<String, Value>> {
    let data = texts(secret);
    let parse = |key: &str| serde_json::from_str::<Value>(data.get(key)?).ok();
    let entries = match Secret::new(secret).r#type() {
        "kubernetes.io/dockerconfigjson" => {
            go_field(&parse(".dockerconfigjson")?, "auths").cloned().unwrap_or_default()
        }
        "kubernetes.io/dockercfg" => parse(".dockercfg")?,
        _ => return None,
    };
    match entries {
        Value::Object(entries) => Some(entries),
        Value::Null => Some(Map::new()),
        _ => None,
    }
}

/// A field as Go's `encoding/json` finds it: in any case of its letters, and `null` is absent.
fn go_field<'a>(object: &'a Value, name: &str) -> Option<&'a Value> {
    let mut fields = object.as_object()?.iter().rev();
    let found = fields.find(|(key, value)| key.eq_ignore_ascii_case(name) && !value.is_null());
    found.map(|(_, value)| value)
}

/// The login of one entry; `None` if it has none that can be read.
fn login(entry: &Value) -> Option<Credentials> {
    let [auth, user, password] = ["auth", "username", "password"]
        .map(|name| go_field(entry, name).and_then(Value::as_str).unwrap_or_default());
    // `auth` has `username:password`, and overrules the other two. Go's decoder skips line
    // breaks, which the command `base64` writes into a long value.
    let auth = auth.trim().replace(['\r', '\n'], "");
    if auth.is_empty() {
        let login = Credentials { user: user.into(), password: password.into() };
        return (!login.user.is_empty()).then_some(login);
    }

    let pair = String::from_utf8(BASE64.decode(auth).ok()?).ok()?;
    let (user, password) = pair.split_once(':')?;
    Some(Credentials { user: user.into(), password: password.trim_end_matches('\0').into() })
}

/// Removes the scheme and API version from an address. Docker calls its own registry
/// `https://index.docker.io/v1/`. A slash after a path stays, so that `example.com/team/` does not
/// match `example.com/teammate`.
fn normalize_address(address: &str) -> String {
    let address = address.trim_start_matches("https://").trim_start_matches("http://");
    let (host, path) = address.split_once('/').unwrap_or((address, ""));
    let path = path
        .strip_prefix("v1")
        .or_else(|| path.strip_prefix("v2"))
        .filter(|rest| rest.is_empty() || rest.starts_with('/'))
        .unwrap_or(path);
    let host = if host == "index.docker.io" { "docker.io" } else { host };
    match path.trim_start_matches('/') {
        "" => host.to_owned(),
        path => format!("{host}/{path}"),
    }
}

/// Matches the host label by label with wildcards, the port exactly, and the path by prefix.
fn matches_image(address: &str, image: &Reference) -> bool {
    let (host, path) = address.split_once('/').unwrap_or((address, ""));
    let (patterns, pattern_port) = split_host(host);
    let (parts, port) = split_host(&image.registry);
    port == pattern_port
        && patterns.len() == parts.len()
        && patterns
            .iter()
            .zip(&parts)
            .all(|(pattern, part)| matches_glob(pattern.as_bytes(), part.as_bytes()))
        && format!("{}/", image.path).starts_with(path)
}

/// Splits `a.example:5000` into the labels of the name and the port, which may be empty.
fn split_host(host: &str) -> (Vec<String>, String) {
    let (name, port) = host.rsplit_once(':').unwrap_or((host, ""));
    (name.split('.').map(str::to_owned).collect(), port.to_owned())
}

/// Returns whether `text` matches the pattern, in which `*` matches any characters and `?` matches
/// one. A tenant writes the pattern, so this neither recurses nor tries a position twice.
fn matches_glob(pattern: &[u8], text: &[u8]) -> bool {
    // The first part must begin the text, and the last part must end it. Each part between them
    // takes its earliest match, which leaves the most text for the later ones.
    let mut parts = pattern.split(|byte| *byte == b'*');
    let first = parts.next().unwrap_or_default();
    let Some(last) = parts.next_back() else { return matches_part(first, text) };
    let Some(end) = text.len().checked_sub(last.len()).filter(|end| *end >= first.len()) else {
        return false;
    };

    let mut rest = &text[first.len()..end];
    for part in parts.filter(|part| !part.is_empty()) {
        let Some(at) = rest.windows(part.len()).position(|window| matches_part(part, window))
        else {
            return false;
        };
        rest = &rest[at + part.len()..];
    }
    matches_part(first, &text[..first.len()]) && matches_part(last, &text[end..])
}

/// Returns whether a part of a pattern, which has no `*`, matches the whole of `text`.
fn matches_part(part: &[u8], text: &[u8]) -> bool {
    part.len() == text.len() && part.iter().zip(text).all(|(a, b)| *a == b'?' || a == b)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn secret(kind: &str, key: &str, content: &Value) -> Arc<Value> {
        let data = base64::engine::general_purpose::STANDARD.encode(content.to_string());
        json!({"kind": "Secret", "type": kind, "data": {key: data}}).into()
    }

    #[test]
    fn a_pattern_of_any_length_is_matched() {
        let stars = "*".repeat(500_000);
        for (pattern, expected) in [
            ("r?g*t*y", true),
            ("*", true),
            ("reg", false),
            ("registry*y", false),
            ("*g*g*", false),
        ] {
            let pattern = pattern.replace('*', &stars);
            assert_eq!(matches_glob(pattern.as_bytes(), b"registry"), expected);
        }
    }

    #[test]
    fn an_entry_is_read_as_the_kubelet_reads_it() {
        for (entry, expected) in [
            (json!({"auth": "YW5uOnNlY3JldA=="}), Some("ann:secret")),
            (json!({"auth": "YW5uOnNlY3JldA"}), Some("ann:secret")),
            (json!({"auth": "YW5uOnNl\r\nY3JldB==\n", "username": "bob"}), Some("ann:secret")),
            (
                json!({"auth": null, "username": "ann", "password": "1", "email": null}),
                Some("ann:1"),
            ),
            (json!({"Username": "ann", "PASSWORD": "1"}), Some("ann:1")),
            (json!({"username": "ann", "password": null}), Some("ann:")),
            (json!({"auth": "YW5u"}), None),
            (json!({}), None),
            (Value::Null, None),
        ] {
            let config = json!({"Auths": {"a": entry, "b": null}, "HttpHeaders": null});
            let secret = secret("kubernetes.io/dockerconfigjson", ".dockerconfigjson", &config);
            let found = login(&entries(&secret).expect("a pull Secret")["a"]);
            let found = found.map(|login| format!("{}:{}", login.user, login.password));
            assert_eq!(found.as_deref(), expected, "{entry}");
        }
    }

    #[test]
    fn matching_pull_secrets_are_ordered_by_the_most_specific_address() {
        let auths = json!({"auths": {
            "https://index.docker.io/v1/": {"username": "hub", "password": "1"},
            "reg.corp:5000": {"auth": base64::engine::general_purpose::STANDARD.encode("all:2:3")},
            "reg.corp:5000/team": {"username": "team", "password": "4"},
            "https://reg.corp:5000/v2/ops/": {"username": "ops", "password": "7"},
            "*.example.com": {"username": "any", "password": "5"},
            "broken.example.com": {"auth": "?"}}});
        let old = json!({"reg.corp:5000": {"username": "old", "password": "6"}});
        let secrets = BTreeMap::from([
            (
                "new".to_owned(),
                secret("kubernetes.io/dockerconfigjson", ".dockerconfigjson", &auths),
            ),
            ("old".to_owned(), secret("kubernetes.io/dockercfg", ".dockercfg", &old)),
            ("opaque".to_owned(), secret("Opaque", ".dockerconfigjson", &auths)),
        ]);
        let names = ["new", "old", "opaque", "none"].map(|name| json!({"name": name}));
        let pod = json!({"metadata": {"name": "p", "namespace": "d", "uid": "u"},
            "spec": {"containers": [{"name": "c"}], "imagePullSecrets": names}});
        let pod = Pod::read(&pod).expect("a pod");
        let find = |image: &str| find(&pod, &secrets, &Reference::parse(image).expect("a name"));
        let users = |image: &str| -> Vec<String> {
            find(image)
                .credentials
                .into_iter()
                .map(|one| format!("{}:{}", one.login.user, one.login.password))
                .collect()
        };
        assert_eq!(users("busybox"), ["hub:1"]);
        assert_eq!(users("reg.corp:5000/team/app:1"), ["team:4", "all:2:3", "old:6"]);
        assert_eq!(users("index.docker.io/team/app"), ["hub:1"]);
        assert_eq!(users("reg.corp:5000/ops/app"), ["ops:7", "all:2:3", "old:6"]);
        assert_eq!(users("reg.corp:5000/opsother"), ["all:2:3", "old:6"]);
        assert_eq!(users("a.example.com/x"), ["any:5"]);
        assert_eq!(
            users("broken.example.com/x"),
            ["any:5"],
            "an entry that cannot be read is left out"
        );
        for none in ["reg.corp/team/app", "example.com/x", "a.b.example.com/x", "quay.io/x"] {
            assert!(users(none).is_empty(), "{none}");
        }
        assert_eq!(find("busybox").missing, ["opaque", "none"]);
    }
}
