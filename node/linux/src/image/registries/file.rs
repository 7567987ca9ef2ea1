//! Reads `registries.yaml`, and the certificates that it names.
//!
//! The file has passwords, and errors end up in logs. So an error names a line or a registry, and
//! never repeats the parser's message, which may quote a value.
use super::{Mirror, Registries, ServerAccess, WILDCARD};
use crate::context::Context as _;
use crate::image::endpoint::{RegistryEndpoint, has_tls, is_host, server_of};
use base64::Engine as _;
use https::{Identity, Tls, TlsError, Trust};
use node::runtime::Credentials;
use node::system_error::SystemError;
use regex::Regex;
use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, Visitor};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Why a `registries.yaml` cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum RegistriesError {
    #[error(
        "{}invalid YAML, an unknown key, or a value of the wrong type; an entry of `mirrors` has \
         the list `endpoint`, the map `rewrite` and the switch `forward_pull_secrets`, and one of \
         `configs` has `auth` (username, password, auth) and `tls` (ca_file, cert_file, key_file, \
         insecure_skip_verify)",
        .line.map(|line| format!("line {line}: ")).unwrap_or_default()
    )]
    Syntax { line: Option<u64> },
    #[error("each key of `{0}` must be \"*\" or a host with an optional port, without https://")]
    Host(&'static str),
    #[error("{host}: {problem}")]
    Entry { host: String, problem: &'static str },
    #[error("{host}: invalid rewrite: {source}")]
    Rewrite { host: String, source: regex::Error },
    #[error("{host}: {source}")]
    Tls { host: String, source: TlsError },
    /// It leaves out the path, because somebody may have written a key itself there.
    #[error("{host}: {field} must be the path of a file that the node can read: {source}")]
    TlsFile { host: String, field: &'static str, source: std::io::Error },
    #[error(transparent)]
    System(#[from] SystemError),
}

impl Registries {
    /// Reads a file in the format of k3s' `registries.yaml`.
    ///
    /// # Errors
    /// If a file cannot be read, or has anything on which the node would not act.
    pub fn read(path: &Path) -> Result<Self, RegistriesError> {
        Self::parse(&std::fs::read_to_string(path).cannot("read the file")?)
    }

    pub(super) fn parse(text: &str) -> Result<Self, RegistriesError> {
        let document: Option<Document> = serde_saphyr::from_str(text).map_err(|error| {
            RegistriesError::Syntax { line: error.location().map(|location| location.line()) }
        })?;
        let document = document.unwrap_or_default();

        let mut registries = Self::default();
        for (host, entry) in document.mirrors.unwrap_or_default() {
            check_host(&host, "mirrors")?;
            let mirror = mirror(&host, entry.unwrap_or_default())?;
            registries.mirrors.insert(host, mirror);
        }
        for (host, entry) in document.configs.unwrap_or_default() {
            check_host(&host, "configs")?;
            let entry = entry.unwrap_or_default();
            let server = ServerAccess {
                credentials: credentials(&host, entry.auth.unwrap_or_default())?,
                tls: entry.tls.map(|entry| tls(&host, &entry)).transpose()?,
            };
            // Docker Hub has three names. The one of its server sorts last, and wins as in k3s.
            registries.servers.insert(server_of(&host).to_owned(), server);
        }
        Ok(registries)
    }
}

/// Every value is optional, because a key without a value is common in these files.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    mirrors: Option<BTreeMap<String, Option<MirrorEntry>>>,
    configs: Option<BTreeMap<String, Option<ConfigEntry>>>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct MirrorEntry {
    endpoint: Option<Vec<String>>,
    rewrite: Option<Rewrites>,
    forward_pull_secrets: Option<bool>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct ConfigEntry {
    auth: Option<AuthEntry>,
    tls: Option<TlsEntry>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct AuthEntry {
    username: Option<String>,
    password: Option<String>,
    /// `username:password` in Base64.
    auth: Option<String>,
    #[serde(alias = "identitytoken", alias = "token")]
    identity_token: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TlsEntry {
    ca_file: Option<PathBuf>,
    cert_file: Option<PathBuf>,
    key_file: Option<PathBuf>,
    insecure_skip_verify: Option<bool>,
}

/// Patterns with their replacements, in the order of the file.
#[derive(Default)]
struct Rewrites(Vec<(String, String)>);

impl<'de> Deserialize<'de> for Rewrites {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self::default())
    }
}

impl<'de> Visitor<'de> for Rewrites {
    type Value = Self;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a map from patterns to replacements")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(rewrite) = map.next_entry()? {
            self.0.push(rewrite);
        }
        Ok(self)
    }
}

fn check_host(host: &str, section: &'static str) -> Result<(), RegistriesError> {
    if host == WILDCARD || is_host(host) { Ok(()) } else { Err(RegistriesError::Host(section)) }
}

fn invalid(host: &str, problem: &'static str) -> RegistriesError {
    RegistriesError::Entry { host: host.to_owned(), problem }
}

fn mirror(host: &str, entry: MirrorEntry) -> Result<Mirror, RegistriesError> {
    let mut endpoints = Vec::new();
    for url in entry.endpoint.unwrap_or_default() {
        let problem = "an endpoint must look like https://mirror.example:5000; credentials belong \
            below `configs`";
        let endpoint = RegistryEndpoint::of_mirror(host, &url);
        endpoints.push(endpoint.ok_or_else(|| invalid(host, problem))?);
    }

    let mut rewrites = Vec::new();
    for (pattern, replacement) in entry.rewrite.unwrap_or_default().0 {
        let pattern = Regex::new(&pattern)
            .map_err(|source| RegistriesError::Rewrite { host: host.to_owned(), source })?;
        rewrites.push((pattern, replacement));
    }
    if endpoints.is_empty() && !rewrites.is_empty() {
        return Err(invalid(host, "a rewrite applies only to listed endpoints, so add one"));
    }

    let gets_pull_secrets = entry.forward_pull_secrets == Some(true);
    if gets_pull_secrets && !endpoints.iter().all(|endpoint| has_tls(&endpoint.origin)) {
        let problem = "forward_pull_secrets would send passwords without TLS; use https:// for \
            each endpoint";
        return Err(invalid(host, problem));
    }
    Ok(Mirror { endpoints, rewrites, gets_pull_secrets })
}

fn credentials(host: &str, entry: AuthEntry) -> Result<Option<Credentials>, RegistriesError> {
    // Tools that generate the file write an empty text for each field that is not set.
    let fields = [entry.username, entry.password, entry.auth, entry.identity_token];
    let [user, password, encoded, token] =
        fields.map(|field| field.filter(|text| !text.is_empty()));
    if token.is_some() {
        return Err(invalid(host, "an identity token is not supported; use username and password"));
    }

    let credentials = match (user, password, encoded) {
        (None, None, None) => return Ok(None),
        (Some(user), Some(password), _) => Credentials { user, password },
        (None, None, Some(encoded)) => decode(&encoded)
            .ok_or_else(|| invalid(host, "`auth` must be username:password in Base64"))?,
        _ => return Err(invalid(host, "give both username and password")),
    };
    if host == WILDCARD {
        let problem = "any pod could make the node send these credentials to a server of its \
            choice; name each registry instead";
        return Err(invalid(host, problem));
    }
    Ok(Some(credentials))
}

fn decode(encoded: &str) -> Option<Credentials> {
    let bytes = base64::engine::general_purpose::STANDARD.decode(encoded).ok()?;
    let (user, password) = str::from_utf8(&bytes).ok()?.split_once(':')?;
    Some(Credentials { user: user.into(), password: password.into() })
}

fn tls(host: &str, entry: &TlsEntry) -> Result<Tls, RegistriesError> {
    let authority = read_pem(host, "ca_file", entry.ca_file.as_deref())?;
    let trust = match &authority {
        _ if entry.insecure_skip_verify == Some(true) => Trust::Anyone,
        // A private registry may redirect to a public server that stores its blobs.
        Some(pem) => Trust::MachineAnd(pem),
        None => Trust::Machine,
    };

    let certificate = read_pem(host, "cert_file", entry.cert_file.as_deref())?;
    let key = read_pem(host, "key_file", entry.key_file.as_deref())?;
    let identity = match (&certificate, &key) {
        (Some(certificate), Some(key)) => Some(Identity { certificate, key }),
        (None, None) => None,
        _ => return Err(invalid(host, "give both cert_file and key_file")),
    };
    Tls::new(trust, identity).map_err(|error| match error {
        TlsError::Key => invalid(host, "key_file must have a private key in PEM"),
        source => RegistriesError::Tls { host: host.to_owned(), source },
    })
}

/// Reads the file that `field` names.
fn read_pem(
    host: &str,
    field: &'static str,
    path: Option<&Path>,
) -> Result<Option<Vec<u8>>, RegistriesError> {
    let path = path.filter(|path| !path.as_os_str().is_empty());
    let unreadable = |source| RegistriesError::TlsFile { host: host.to_owned(), field, source };
    path.map(std::fs::read).transpose().map_err(unreadable)
}
