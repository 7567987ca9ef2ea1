//! Reads `registries.yaml`, and the certificates that it names (k3s: wharfie's `registries`).
//!
//! The node accepts the ways of writing that k3s accepts, such as a repeated key, and warns of each
//! line that they leave without effect. Unlike k3s, it refuses a mistake such as an invalid
//! endpoint, because pulls would then bypass a mirror or its settings for TLS.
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
use section::{Mistake, Section, Warnings, text_of};
use std::collections::BTreeMap;
use std::path::Path;

/// A key of k3s' section `auth`. It is not the field of Kubernetes, so it has no typed view.
const USERNAME: &str = "username";

/// Why a `registries.yaml` cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum RegistriesError {
    #[error(transparent)]
    Unreadable(#[from] std::io::Error),
    #[error(transparent)]
    Syntax(#[from] YamlError),
    #[error(transparent)]
    Mistake(#[from] Mistake),
}

/// The content of a `registries.yaml`.
#[derive(Debug)]
pub struct RegistriesFile {
    pub registries: Registries,
    /// A sentence for each line that has no effect.
    pub warnings: Vec<String>,
}

/// Why a section `tls` cannot be used.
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
    /// If it cannot be read, is no YAML, or has anything on which the node would not act.
    pub fn read(path: &Path) -> Result<Self, RegistriesError> {
        Self::parse(&rt::input::read_text(path)?)
    }

    pub(super) fn parse(text: &str) -> Result<Self, RegistriesError> {
        let mut warnings = Warnings::default();
        let root = yaml::parse_texts(text)?;
        warn_of_later_documents(text, &root, &mut warnings);
        let top = Section::of(&root, "the file")?;
        top.expect_keys(&["mirrors", "configs"])?;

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
) -> Result<BTreeMap<&'a str, Section<'a>>, Mistake> {
    let mut entries = BTreeMap::new();
    let Some(section) = top.section(key)? else { return Ok(entries) };
    for (host, node) in section.distinct(warnings) {
        if host == WILDCARD || is_host(host) {
            entries.insert(host, Section::of(node, &format!("an entry of `{key}`"))?);
            continue;
        }
        let meant = host.split_once("://").map_or(host, |(_, rest)| rest).trim_end_matches('/');
        if !is_host(meant) {
            let problem =
                format!("each key of `{key}` must be \"*\" or a host with an optional port");
            return Err(Mistake { line: node.line, problem });
        }
        // It has no effect in k3s either. To give it one could end the check of a certificate.
        let text = format!("this entry of `{key}` has no effect, because its key is no host");
        warnings.add(node.line, format!("{text}; write {meant} without a scheme or a slash"));
    }
    Ok(entries)
}

fn mirror(host: &str, entry: &Section<'_>, warnings: &mut Warnings) -> Result<Mirror, Mistake> {
    entry.expect_keys(&["endpoint", "rewrite", "forward_pull_secrets"])?;

    let mut endpoints = Vec::new();
    for node in entry.list("endpoint", warnings)? {
        let problem = "an endpoint must look like https://mirror.example:5000; credentials belong \
            below `configs`";
        let endpoint = RegistryEndpoint::of_mirror(host, text_of(node, "an endpoint")?);
        endpoints.push(endpoint.ok_or_else(|| invalid(node.line, host, problem))?);
    }

    let mut rewrites = Vec::new();
    let patterns = entry.section("rewrite")?.map(|section| section.distinct(warnings));
    for (pattern, node) in patterns.unwrap_or_default() {
        if endpoints.is_empty() {
            let problem = "a rewrite applies only to listed endpoints, so add one";
            return Err(invalid(node.line, host, problem));
        }
        // The library's message would quote the pattern.
        let problem = "the key of a rewrite must be a regular expression";
        let pattern = Regex::new(pattern).map_err(|_| invalid(node.line, host, problem))?;
        rewrites.push((pattern, text_of(node, "the replacement of a rewrite")?.to_owned()));
    }

    let gets_pull_secrets = entry.is_on("forward_pull_secrets", warnings)?;
    if gets_pull_secrets && !endpoints.iter().all(|endpoint| has_tls(&endpoint.origin)) {
        let problem = "forward_pull_secrets would send passwords without TLS; use https:// for \
            each endpoint";
        return Err(invalid(entry.line, host, problem));
    }
    Ok(Mirror { endpoints, rewrites, gets_pull_secrets })
}

fn server_access(
    host: &str,
    entry: &Section<'_>,
    warnings: &mut Warnings,
) -> Result<ServerAccess, Mistake> {
    entry.expect_keys(&["auth", "tls"])?;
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
) -> Result<Option<Credentials>, Mistake> {
    let wrong = |problem| invalid(auth.line, host, problem);
    // Tools that generate the file write each of these names of a token, with an empty text.
    let tokens = ["identity_token", "identitytoken", "token"];
    auth.expect_keys(&[[USERNAME, "password", "auth"], tokens].concat())?;
    for token in tokens {
        if auth.text(token, warnings)?.is_some() {
            return Err(wrong("an identity token is not supported; use username and password"));
        }
    }

    let user = auth.text(USERNAME, warnings)?;
    let password = auth.text("password", warnings)?;
    let credentials = match (user, password, auth.text("auth", warnings)?) {
        (None, None, None) => return Ok(None),
        (Some(user), Some(password), _) => {
            Credentials { user: user.into(), password: password.into() }
        }
        (None, None, Some(encoded)) => {
            decode(encoded).ok_or_else(|| wrong("`auth` must be username:password in Base64"))?
        }
        _ => return Err(wrong("give both username and password")),
    };
    if host == WILDCARD {
        let problem = "any pod could make the node send these credentials to a server of its \
            choice; name each registry instead";
        return Err(wrong(problem));
    }
    Ok(Some(credentials))
}

fn decode(encoded: &str) -> Option<Credentials> {
    let bytes = base64::engine::general_purpose::STANDARD.decode(encoded).ok()?;
    let (user, password) = str::from_utf8(&bytes).ok()?.split_once(':')?;
    Some(Credentials { user: user.into(), password: password.into() })
}

fn tls(host: &str, section: &Section<'_>, warnings: &mut Warnings) -> Result<Tls, Mistake> {
    section.expect_keys(&["ca_file", "cert_file", "key_file", "insecure_skip_verify"])?;
    let entry = TlsEntry {
        ca_file: section.text("ca_file", warnings)?,
        cert_file: section.text("cert_file", warnings)?,
        key_file: section.text("key_file", warnings)?,
        insecure_skip_verify: section.is_on("insecure_skip_verify", warnings)?,
    };
    entry.load().map_err(|problem| invalid(section.line, host, &problem.to_string()))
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

fn invalid(line: usize, host: &str, problem: &str) -> Mistake {
    Mistake { line, problem: format!("{host}: {problem}") }
}
