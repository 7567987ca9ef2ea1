//! Reads `registries.yaml`, and the certificates that it names (k3s: wharfie's `registries`).
//!
//! A node starts with each file that k3s starts with, so only invalid YAML and a value of the wrong
//! type are errors. Whatever else the node cannot act on is left out, with a warning.
//!
//! The file has passwords, and messages end up in logs. So they name a line and at most a host.
mod section;

use super::{Mirror, Registries, ServerAccess, WILDCARD};
use crate::image::endpoint::{RegistryEndpoint, has_tls, is_host, server_of};
use api::codec::yaml::{self, Content, Node, YamlError};
use base64::Engine as _;
use https::{Identity, Tls, TlsError, Trust};
use node::runtime::Credentials;
use regex::Regex;
use section::{Section, Warnings, WrongType, text_of};
use std::collections::BTreeMap;
use std::path::Path;

/// Why a `registries.yaml` cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum RegistriesError {
    #[error(transparent)]
    Unreadable(#[from] std::io::Error),
    #[error(transparent)]
    Syntax(#[from] YamlError),
    #[error(transparent)]
    Type(#[from] WrongType),
    #[error("cannot prepare TLS: {0}")]
    Tls(#[from] TlsError),
}

/// The content of a `registries.yaml`.
#[derive(Debug)]
pub struct RegistriesFile {
    pub registries: Registries,
    /// A sentence for each line that has no effect.
    pub warnings: Vec<String>,
}

/// Why a section `tls` has no effect.
#[derive(Debug, thiserror::Error)]
enum TlsProblem {
    /// It leaves out the path, because somebody may have written a key itself there.
    #[error("{field} must be the path of a file that the node can read: {source}")]
    File { field: &'static str, source: std::io::Error },
    #[error("give both cert_file and key_file")]
    HalfIdentity,
    #[error("key_file must have a private key in PEM")]
    Key,
    #[error(transparent)]
    Other(TlsError),
}

/// The values of a section `tls`.
struct TlsEntry<'a> {
    ca_file: Option<&'a str>,
    cert_file: Option<&'a str>,
    key_file: Option<&'a str>,
    insecure_skip_verify: bool,
}

impl RegistriesFile {
    /// Reads a file in the format of k3s' `registries.yaml`.
    ///
    /// # Errors
    /// If it cannot be read, is no YAML, or has a value of the wrong type.
    pub fn read(path: &Path) -> Result<Self, RegistriesError> {
        Self::parse(&rt::input::read_text(path)?)
    }

    pub(super) fn parse(text: &str) -> Result<Self, RegistriesError> {
        let mut warnings = Warnings::default();
        let root = yaml::parse_texts(text)?;
        warn_of_later_documents(text, &root, &mut warnings);
        let top = Section::of(&root, "the file")?;
        top.expect_keys(&["mirrors", "configs"], &mut warnings);

        let mut registries = Registries::default();
        for (host, entry) in hosts(&top, "mirrors", &mut warnings)? {
            registries.mirrors.insert(host.into(), mirror(host, &entry, &mut warnings)?);
        }

        // Docker Hub has three names. The one of its server sorts last, and wins as in k3s.
        let mut lines = BTreeMap::new();
        for (host, entry) in hosts(&top, "configs", &mut warnings)? {
            let access = server_access(host, &entry, &mut warnings)?;
            registries.servers.insert(server_of(host).into(), access);
            if let Some(line) = lines.insert(server_of(host), entry.line) {
                let text = format!("this entry has no effect, because {host} is the same server");
                warnings.add(line, text + "; keep one");
            }
        }
        Ok(Self { registries, warnings: warnings.into_sentences() })
    }
}

/// k3s reads only the first document, which is `root`.
fn warn_of_later_documents(text: &str, root: &Node, warnings: &mut Warnings) {
    let is_empty = |node: &Node| matches!(node.content, Content::Null);
    let mut is_after_root = is_empty(root);
    let mut line = 1;
    for document in yaml::documents(text) {
        if !yaml::parse_texts(document).is_ok_and(|node| is_empty(&node)) {
            if is_after_root {
                warnings.add(line, "a further document has no effect; remove the line `---`");
            }
            is_after_root = true;
        }
        line += document.matches('\n').count();
    }
}

/// Returns the entries of `mirrors` or of `configs`, by their hosts.
fn hosts<'a>(
    top: &Section<'a>,
    key: &str,
    warnings: &mut Warnings,
) -> Result<BTreeMap<&'a str, Section<'a>>, RegistriesError> {
    let mut entries = BTreeMap::new();
    let Some(section) = top.section(key)? else { return Ok(entries) };
    for (host, node) in section.distinct(warnings) {
        if host == WILDCARD || is_host(host) {
            entries.insert(host, Section::of(node, &format!("an entry of `{key}`"))?);
            continue;
        }
        // It has none in k3s either. To give it one could switch off the check of a certificate.
        let meant = host.split_once("://").map_or(host, |(_, rest)| rest).trim_end_matches('/');
        let remedy = match is_host(meant) {
            true => format!("write {meant} without a scheme or a slash"),
            false => "write \"*\" or a host with an optional port".into(),
        };
        let text = format!("this entry of `{key}` has no effect, because its key is no host");
        warnings.add(node.line, format!("{text}; {remedy}"));
    }
    Ok(entries)
}

fn mirror(
    host: &str,
    entry: &Section<'_>,
    warnings: &mut Warnings,
) -> Result<Mirror, RegistriesError> {
    entry.expect_keys(&["endpoint", "rewrite", "forward_pull_secrets"], warnings);

    let mut endpoints = Vec::new();
    for node in entry.list("endpoint", warnings)? {
        let remedy = "it must look like https://mirror.example:5000, and credentials belong below \
            `configs`";
        match RegistryEndpoint::of_mirror(host, text_of(node, "an endpoint")?) {
            Some(endpoint) => endpoints.push(endpoint),
            None => warnings.add(node.line, without_effect("an endpoint", host, remedy)),
        }
    }

    let mut rewrites = Vec::new();
    let patterns = entry.section("rewrite")?.map(|section| section.distinct(warnings));
    for (pattern, node) in patterns.unwrap_or_default() {
        let replacement = text_of(node, "the replacement of a rewrite")?;
        let remedy = match Regex::new(pattern) {
            Ok(_) if endpoints.is_empty() => "it applies only to listed endpoints, so add one",
            Ok(pattern) => {
                rewrites.push((pattern, replacement.to_owned()));
                continue;
            }
            Err(_) => "its key must be a regular expression",
        };
        warnings.add(node.line, without_effect("a rewrite", host, remedy));
    }

    let mut gets_pull_secrets = entry.is_on("forward_pull_secrets", warnings)?;
    if gets_pull_secrets && !endpoints.iter().all(|endpoint| has_tls(&endpoint.origin)) {
        let remedy = "it would send passwords without TLS, so use https:// for each endpoint";
        warnings.add(entry.line, without_effect("`forward_pull_secrets`", host, remedy));
        gets_pull_secrets = false;
    }
    Ok(Mirror { endpoints, rewrites, gets_pull_secrets })
}

fn server_access(
    host: &str,
    entry: &Section<'_>,
    warnings: &mut Warnings,
) -> Result<ServerAccess, RegistriesError> {
    entry.expect_keys(&["auth", "tls"], warnings);
    let mut access = ServerAccess { credentials: None, tls: None };
    if let Some(auth) = entry.section("auth")? {
        access.credentials = credentials(host, &auth, warnings)?;
    }
    if let Some(section) = entry.section("tls")? {
        access.tls = Some(tls(host, &section, warnings)?);
    }
    Ok(access)
}

fn credentials(
    host: &str,
    auth: &Section<'_>,
    warnings: &mut Warnings,
) -> Result<Option<Credentials>, RegistriesError> {
    auth.expect_keys(&["username", "password", "auth", "identity_token"], warnings);
    if auth.text("identity_token", warnings)?.is_some() {
        let remedy = "it is not supported, so use username and password";
        warnings.add(auth.line, without_effect("`identity_token`", host, remedy));
    }

    let user = auth.text("username", warnings)?;
    let password = auth.text("password", warnings)?;
    let credentials = match (user, password, auth.text("auth", warnings)?) {
        (None, None, None) => return Ok(None),
        _ if host == WILDCARD => Err("any pod could make the node send these credentials to a \
            server of its choice, so name each registry instead"),
        (Some(user), Some(password), _) => {
            Ok(Credentials { user: user.into(), password: password.into() })
        }
        (_, _, Some(encoded)) => {
            decode(encoded).ok_or("its key `auth` must be username:password in Base64")
        }
        _ => Err("give both username and password"),
    };
    match credentials {
        Ok(credentials) => Ok(Some(credentials)),
        Err(remedy) => {
            warnings.add(auth.line, without_effect("`auth`", host, remedy));
            Ok(None)
        }
    }
}

fn decode(encoded: &str) -> Option<Credentials> {
    let bytes = base64::engine::general_purpose::STANDARD.decode(encoded).ok()?;
    let (user, password) = str::from_utf8(&bytes).ok()?.split_once(':')?;
    Some(Credentials { user: user.into(), password: password.into() })
}

fn tls(host: &str, section: &Section<'_>, warnings: &mut Warnings) -> Result<Tls, RegistriesError> {
    section.expect_keys(&["ca_file", "cert_file", "key_file", "insecure_skip_verify"], warnings);
    let entry = TlsEntry {
        ca_file: section.text("ca_file", warnings)?,
        cert_file: section.text("cert_file", warnings)?,
        key_file: section.text("key_file", warnings)?,
        insecure_skip_verify: section.is_on("insecure_skip_verify", warnings)?,
    };
    entry.load().or_else(|problem| {
        warnings.add(section.line, without_effect("`tls`", host, &problem.to_string()));
        // The server must still be called with TLS, also on loopback.
        Ok(Tls::new(Trust::Machine, None)?)
    })
}

impl TlsEntry<'_> {
    fn load(&self) -> Result<Tls, TlsProblem> {
        let authority = read_pem("ca_file", self.ca_file)?;
        let trust = match &authority {
            _ if self.insecure_skip_verify => Trust::Anyone,
            // A private registry may redirect to a public server that stores its blobs.
            Some(pem) => Trust::MachineAnd(pem),
            None => Trust::Machine,
        };

        let certificate = read_pem("cert_file", self.cert_file)?;
        let key = read_pem("key_file", self.key_file)?;
        let identity = match (&certificate, &key) {
            (Some(certificate), Some(key)) => Some(Identity { certificate, key }),
            (None, None) => None,
            _ => return Err(TlsProblem::HalfIdentity),
        };
        Tls::new(trust, identity).map_err(|error| match error {
            TlsError::Key => TlsProblem::Key,
            error => TlsProblem::Other(error),
        })
    }
}

/// Reads the file that `field` names.
fn read_pem(field: &'static str, path: Option<&str>) -> Result<Option<Vec<u8>>, TlsProblem> {
    path.map(rt::input::read_pem).transpose().map_err(|source| TlsProblem::File { field, source })
}

fn without_effect(subject: &str, host: &str, remedy: &str) -> String {
    format!("{subject} of {host} has no effect; {remedy}")
}
