//! Finds the registry credentials for an image in a pod's `imagePullSecrets` (kubelet:
//! `pkg/credentialprovider`). Pure.
use crate::image::digest_of;
use crate::image::reference::Reference;
use crate::pod::env::texts;
use crate::pod::spec::Pod;
use crate::runtime::Credentials;
use api::typed::core_v1::Secret;
use base64::Engine as _;
use serde::Deserialize;
use serde_json::Value;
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

/// `.dockerconfigjson`; a `.dockercfg` is the inner map alone.
#[derive(Deserialize)]
struct DockerConfig {
    #[serde(default)]
    auths: BTreeMap<String, DockerAuth>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct DockerAuth {
    username: String,
    password: String,
    /// `username:password` in base64.
    auth: String,
}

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
            Some((address, Credential::new(entry.credentials()?, secret)))
        }));
    }

    // In descending order, `example.com/team` comes before its prefix `example.com`.
    matching.sort_by_key(|(address, _)| Reverse(address.clone()));
    found.credentials = matching.into_iter().map(|(_, credentials)| credentials).collect();
    found
}

fn entries(secret: &Value) -> Option<BTreeMap<String, DockerAuth>> {
    let data = texts(secret);
    match Secret::new(secret).r#type() {
        "kubernetes.io/dockerconfigjson" => {
            serde_json::from_str::<DockerConfig>(data.get(".dockerconfigjson")?)
                .ok()
                .map(|config| config.auths)
        }
        "kubernetes.io/dockercfg" => serde_json::from_str(data.get(".dockercfg")?).ok(),
        _ => None,
    }
}

impl DockerAuth {
    fn credentials(self) -> Option<Credentials> {
        if self.auth.is_empty() {
            return (!self.username.is_empty())
                .then_some(Credentials { user: self.username, password: self.password });
        }
        let pair = base64::engine::general_purpose::STANDARD.decode(self.auth.trim()).ok()?;
        let pair = String::from_utf8(pair).ok()?;
        let (user, password) = pair.split_once(':')?;
        Some(Credentials { user: user.into(), password: password.trim_end_matches('\0').into() })
    }
}

/// Removes the scheme and API version from an address. Docker calls its own registry
/// `https://index.docker.io/v1/`.
fn normalize_address(address: &str) -> String {
    let address = address.trim_start_matches("https://").trim_start_matches("http://");
    let (host, path) = address.split_once('/').unwrap_or((address, ""));
    let path = path
        .strip_prefix("v1")
        .or_else(|| path.strip_prefix("v2"))
        .filter(|rest| rest.is_empty() || rest.starts_with('/'))
        .unwrap_or(path);
    let host = if host == "index.docker.io" { "docker.io" } else { host };
    format!("{host}/{}", path.trim_matches('/')).trim_end_matches('/').to_owned()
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
        && image.path.starts_with(path)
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
    fn matching_pull_secrets_are_ordered_by_the_most_specific_address() {
        let auths = json!({"auths": {
            "https://index.docker.io/v1/": {"username": "hub", "password": "1"},
            "reg.corp:5000": {"auth": base64::engine::general_purpose::STANDARD.encode("all:2:3")},
            "reg.corp:5000/team": {"username": "team", "password": "4"},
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
        assert_eq!(users("reg.corp:5000/other"), ["all:2:3", "old:6"]);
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
