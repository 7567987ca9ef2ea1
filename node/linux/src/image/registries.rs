//! Decides where a node looks for an image, and with which credentials and TLS settings. The
//! operator's choices come from `--registry` and from a file in the format of k3s'
//! `registries.yaml`.
//!
//! A tenant chooses the registry of an image. So the node's credentials belong to a server that the
//! operator has named, and never to a wildcard or to the registry that a mirror stands for. A
//! pod's credentials belong to the registry of its image, and a mirror is another server.
pub mod file;
#[cfg(test)]
mod tests;

use super::endpoint::{RegistryEndpoint, server_of};
use https::Tls;
use node::image::reference::Reference;
use node::runtime::Credentials;
use regex::Regex;
use std::collections::BTreeMap;

/// The key of the entry for all registries that have none of their own.
const WILDCARD: &str = "*";

/// A node's settings for registries.
#[derive(Clone, Debug, Default)]
pub struct Registries {
    /// The endpoints of `--registry`, which are tried first.
    flags: Vec<RegistryEndpoint>,
    /// By the registry's name in images.
    mirrors: BTreeMap<String, Mirror>,
    /// By the server's host and port.
    servers: BTreeMap<String, ServerAccess>,
    /// A registry that has mirrors is never asked itself.
    only_mirrors: bool,
}

#[derive(Clone, Debug)]
struct Mirror {
    endpoints: Vec<RegistryEndpoint>,
    /// Patterns for a repository's name, with their replacements. The first that matches applies.
    rewrites: Vec<(Regex, String)>,
    /// The endpoints get a pod's credentials for the registry. All of them use TLS.
    gets_pull_secrets: bool,
}

/// An endpoint for one image.
struct Candidate {
    endpoint: RegistryEndpoint,
    /// The image's repository there.
    path: String,
    gets_pull_secrets: bool,
}

#[derive(Clone)]
struct ServerAccess {
    credentials: Option<Credentials>,
    tls: Option<Tls>,
}

impl std::fmt::Debug for ServerAccess {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ServerAccess").finish_non_exhaustive()
    }
}

/// One attempt to download an image.
#[derive(Clone)]
pub(super) struct PullSource {
    pub(super) endpoint: RegistryEndpoint,
    /// The image's repository, after a rewrite.
    pub(super) path: String,
    pub(super) credentials: Option<Credentials>,
    /// The credentials are a pod's, for another server, so they never leave the node without TLS.
    pub(super) is_forwarded: bool,
    /// `None` trusts the machine's authorities.
    pub(super) tls: Option<Tls>,
}

impl Registries {
    /// Sets the endpoints of `--registry`.
    #[must_use]
    pub fn with_endpoints(self, flags: Vec<RegistryEndpoint>) -> Self {
        Self { flags, ..self }
    }

    /// Never falls back from a registry's mirrors to the registry itself.
    #[must_use]
    pub fn without_default_endpoints(self) -> Self {
        Self { only_mirrors: true, ..self }
    }

    pub(crate) fn is_default(&self) -> bool {
        let has_entries = !self.mirrors.is_empty() || !self.servers.is_empty();
        self.flags.is_empty() && !has_entries && !self.only_mirrors
    }

    /// Returns the attempts of one pull in their order, at least one. `of_pod` comes from the pod's
    /// `imagePullSecrets`.
    pub(super) fn sources(
        &self,
        image: &Reference,
        of_pod: Option<&Credentials>,
    ) -> Vec<PullSource> {
        let mut sources = Vec::new();
        for Candidate { endpoint, path, gets_pull_secrets } in self.endpoints(image) {
            let of_pod = if gets_pull_secrets || !endpoint.is_mirror() { of_pod } else { None };
            let server = self.servers.get(endpoint.host());
            let of_node = server.and_then(|server| server.credentials.as_ref());
            let tls = server.or(self.servers.get(WILDCARD)).and_then(|server| server.tls.clone());
            let logins = match (of_pod, of_node) {
                (_, None) => vec![of_pod],
                // A pod's Secret is meant for the registry, and may allow more there than the node.
                (Some(_), Some(_)) if !endpoint.is_mirror() => vec![of_pod, of_node],
                (_, Some(_)) => vec![of_node],
            };

            let is_forwarded = endpoint.is_mirror() && of_node.is_none();
            let source = PullSource { endpoint, path, credentials: None, is_forwarded, tls };
            for login in logins {
                sources.push(PullSource { credentials: login.cloned(), ..source.clone() });
            }
        }
        sources
    }

    /// Returns each endpoint of the image's registry.
    fn endpoints(&self, image: &Reference) -> Vec<Candidate> {
        let registry = &image.registry;
        let plain =
            |endpoint| Candidate { endpoint, path: image.path.clone(), gets_pull_secrets: false };
        let flags = self.flags.iter().filter(|endpoint| is_same(&endpoint.registry, registry));
        let mut found: Vec<_> = flags.cloned().map(plain).collect();

        if let Some(mirror) = self.mirror(registry) {
            for mut endpoint in mirror.endpoints.iter().cloned() {
                endpoint.registry.clone_from(registry);
                let path = mirror.rewrite(&image.path);
                found.push(Candidate {
                    endpoint,
                    path,
                    gets_pull_secrets: mirror.gets_pull_secrets,
                });
            }
        }

        let lacks_registry = found.iter().all(|candidate| candidate.endpoint.is_mirror());
        if found.is_empty() || (lacks_registry && !self.only_mirrors) {
            found.push(plain(self.default_endpoint(registry)));
        }
        found
    }

    /// As in k3s, the wildcard does not apply to a registry that is named below `configs`.
    fn mirror(&self, registry: &str) -> Option<&Mirror> {
        let of_alias = || self.mirrors.iter().find(|(name, _)| is_same(name, registry));
        match self.mirrors.get(registry).or_else(|| of_alias().map(|(_, mirror)| mirror)) {
            None if !self.servers.contains_key(server_of(registry)) => self.mirrors.get(WILDCARD),
            own => own,
        }
    }

    fn default_endpoint(&self, registry: &str) -> RegistryEndpoint {
        let mut endpoint = RegistryEndpoint::default_of(registry);
        if let Some(server) = self.servers.get(endpoint.host()) {
            endpoint.is_configured = true;
            // Settings for TLS show that even a registry on loopback uses it.
            if server.tls.is_some() {
                endpoint.origin = format!("https://{}", endpoint.host());
            }
        }
        endpoint
    }
}

/// Whether two names stand for one registry, as `docker.io` and `index.docker.io` do.
fn is_same(registry: &str, other: &str) -> bool {
    server_of(registry) == server_of(other)
}

impl Mirror {
    fn rewrite(&self, path: &str) -> String {
        match self.rewrites.iter().find(|(pattern, _)| pattern.is_match(path)) {
            Some((pattern, replacement)) => pattern.replace_all(path, replacement).into_owned(),
            None => path.to_owned(),
        }
    }
}

impl PullSource {
    /// The URL of a manifest or a blob, such as `manifests/1.0`. A mirror of several registries
    /// learns from the parameter `ns` which one is meant, as it does from containerd.
    pub(super) fn url(&self, content: &str) -> String {
        self.with_registry(format!("{}/{content}", self.endpoint.url(&self.path)))
    }

    /// Names the server that decides who gets this source's content. A mirror passes on the answers
    /// of several registries, and one of them must not grant the content of another.
    pub(super) fn grantor(&self) -> String {
        self.with_registry(self.endpoint.origin.clone())
    }

    fn with_registry(&self, url: String) -> String {
        if self.endpoint.is_mirror() { format!("{url}?ns={}", self.endpoint.registry) } else { url }
    }
}
