//! Reads and merges kubeconfig files (client-go: `clientcmd/loader.go`).
use crate::error::{ConfigError, DocumentError};
use crate::exec::{Plugin, remove_unset};
use api::codec::yaml;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::path::{Path, PathBuf};
use std::{fmt, io};

/// One or more files. The first that defines a cluster, a user, a context or the current context
/// provides all of it.
#[derive(Clone, Debug)]
pub struct KubeconfigFiles {
    /// Never empty.
    paths: Vec<PathBuf>,
    /// If none of the files exists, a pod uses its ServiceAccount.
    is_optional: bool,
    /// Replaces the current context.
    context: Option<String>,
}

/// A context with its cluster and user. Its paths are absolute.
pub struct SelectedContext {
    pub name: String,
    pub(crate) context: Context,
    pub(crate) cluster: Cluster,
    pub(crate) user: User,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct Document {
    current_context: Option<String>,
    clusters: Vec<NamedCluster>,
    users: Vec<NamedUser>,
    contexts: Vec<NamedContext>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct NamedCluster {
    name: String,
    cluster: Cluster,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct NamedUser {
    name: String,
    user: User,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct NamedContext {
    name: String,
    context: Context,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Context {
    cluster: String,
    user: String,
    pub namespace: Option<String>,
    extensions: Value,
}

#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "kebab-case")]
pub(crate) struct Cluster {
    pub server: String,
    pub tls_server_name: Option<String>,
    pub insecure_skip_tls_verify: Option<bool>,
    pub certificate_authority: Option<PathBuf>,
    pub certificate_authority_data: Option<String>,
    pub proxy_url: Option<String>,
    pub disable_compression: Option<bool>,
    pub extensions: Option<Vec<Extension>>,
}

#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Extension {
    pub name: String,
    pub extension: Value,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct User {
    pub client_certificate: Option<PathBuf>,
    pub client_certificate_data: Option<String>,
    pub client_key: Option<PathBuf>,
    pub client_key_data: Option<String>,
    pub token: Option<String>,
    #[serde(rename = "tokenFile")]
    pub token_file: Option<PathBuf>,
    pub exec: Option<Plugin>,
    /// Kept for the clients that read an extracted context. If serde filled it, an error could
    /// not name the other fields.
    #[serde(flatten, skip_deserializing)]
    pub unsupported: Map<String, Value>,
}

impl KubeconfigFiles {
    /// A file that must exist, as with `--kubeconfig`.
    pub fn named(path: impl Into<PathBuf>) -> Self {
        Self { paths: vec![path.into()], is_optional: false, context: None }
    }

    /// A default file, which a pod does not need.
    #[must_use]
    pub fn optional(path: PathBuf) -> Self {
        Self { paths: vec![path], is_optional: true, context: None }
    }

    /// The files of a list such as `$KUBECONFIG`; `None` if it is empty.
    #[must_use]
    pub fn from_list(list: &std::ffi::OsStr) -> Option<Self> {
        let mut paths: Vec<_> = std::env::split_paths(list).collect();
        paths.retain(|path| !path.as_os_str().is_empty());
        if paths.is_empty() { None } else { Some(Self { paths, is_optional: true, context: None }) }
    }

    /// Makes `context` the current one, as `--context` does.
    #[must_use]
    pub fn with_context(self, context: Option<String>) -> Self {
        Self { context, ..self }
    }

    /// The first file that exists, or else the first. kubectl adds new entries to it.
    #[must_use]
    pub fn first(&self) -> &Path {
        self.paths.iter().find(|path| path.exists()).unwrap_or(&self.paths[0])
    }

    /// The file, if there is only one.
    #[must_use]
    pub fn only(&self) -> Option<&Path> {
        (self.paths.len() == 1).then(|| self.first())
    }

    /// Reads the context `chosen`, or else the current one.
    ///
    /// # Errors
    /// If a file is invalid, all are missing, or the context has no server.
    pub fn select(&self, chosen: Option<&str>) -> Result<SelectedContext, ConfigError> {
        let merged = self.merge()?;
        let files = self.to_string();
        let chosen = chosen.or(self.context.as_deref());
        let name = chosen.map(str::to_owned).or(merged.current_context).unwrap_or_default();
        let found = merged.contexts.into_iter().find(|entry| entry.name == name);
        let Some(NamedContext { context, .. }) = found else {
            return Err(match chosen {
                Some(_) => ConfigError::UnknownContext { files, name },
                None => ConfigError::NoCurrentContext { files },
            });
        };

        let found = merged.clusters.into_iter().find(|entry| entry.name == context.cluster);
        let cluster = found.unwrap_or_default().cluster;
        if cluster.server.is_empty() {
            return Err(ConfigError::NoServer { files });
        }
        let found = merged.users.into_iter().find(|entry| entry.name == context.user);
        let user = found.unwrap_or_default().user;
        Ok(SelectedContext { name, context, cluster, user })
    }

    /// A field of any user that makes a client run a program or send another file. Unreadable
    /// files have none.
    #[must_use]
    pub fn external_credential(&self) -> Option<&'static str> {
        self.merge().ok()?.users.iter().find_map(|NamedUser { user, .. }| match user {
            User { exec: Some(_), .. } => Some("exec"),
            User { token_file: Some(_), .. } => Some("tokenFile"),
            _ => user.unsupported.contains_key("auth-provider").then_some("auth-provider"),
        })
    }

    pub(crate) fn are_absent(&self) -> bool {
        self.is_optional
            && self.context.is_none()
            && self.paths.iter().all(|path| matches!(path.try_exists(), Ok(false)))
    }

    fn merge(&self) -> Result<Document, ConfigError> {
        let mut merged = Document::default();
        for path in &self.paths {
            let text = match rt::input::read_text(path) {
                Ok(text) => text,
                Err(error) if error.kind() == io::ErrorKind::NotFound && path != self.first() => {
                    continue;
                }
                Err(source) => return Err(ConfigError::Unreadable { path: path.clone(), source }),
            };
            let document = Document::parse(&text, path)
                .map_err(|source| ConfigError::Malformed { path: path.clone(), source })?;
            merged.current_context = merged.current_context.or(document.current_context);
            merged.clusters.extend(document.clusters);
            merged.users.extend(document.users);
            merged.contexts.extend(document.contexts);
        }
        Ok(merged)
    }
}

impl fmt::Display for KubeconfigFiles {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let paths: Vec<_> = self.paths.iter().map(|path| path.to_string_lossy()).collect();
        out.write_str(&paths.join(":"))
    }
}

impl SelectedContext {
    #[must_use]
    pub fn cluster_name(&self) -> &str {
        &self.context.cluster
    }

    /// A kubeconfig with only this context, as from `kubectl config view --minify --raw`.
    #[must_use]
    pub fn extract(&self) -> Value {
        let Self { name, context, cluster, user } = self;
        let mut document = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": name,
            "clusters": [{"name": context.cluster, "cluster": cluster}],
            "users": [{"name": context.user, "user": user}],
            "contexts": [{"name": name, "context": context}],
        });
        remove_unset(&mut document);
        document
    }
}

impl Document {
    fn parse(text: &str, path: &Path) -> Result<Self, DocumentError> {
        let mut value = yaml::parse_file(text)?.value;
        remove_unset(&mut value);
        let mut document = yaml::decode::<Option<Self>>(text, &value)?.unwrap_or_default();

        for (index, NamedUser { user, .. }) in document.users.iter_mut().enumerate() {
            let supported = json!(user);
            let fields = value["users"][index]["user"].as_object().into_iter().flatten();
            let others = fields.filter(|(name, _)| supported.get(name).is_none());
            user.unsupported = others.map(|(name, field)| (name.clone(), field.clone())).collect();
        }

        // Paths are relative to the file that has them, so they are resolved before the merge.
        let mut paths = Vec::new();
        for NamedCluster { cluster, .. } in &mut document.clusters {
            paths.extend(&mut cluster.certificate_authority);
        }
        for NamedUser { user, .. } in &mut document.users {
            paths.extend(&mut user.client_certificate);
            paths.extend(&mut user.client_key);
            paths.extend(&mut user.token_file);
            // A command without a slash is looked up in PATH.
            let command = user.exec.as_mut().map(|plugin| &mut plugin.command);
            paths.extend(command.filter(|command| command.components().count() > 1));
        }
        for named in paths {
            let absolute = std::path::absolute(path.with_file_name(&named));
            // JSON cannot hold another path.
            let absolute = absolute.ok().filter(|absolute| absolute.to_str().is_some());
            *named = absolute.ok_or(DocumentError::Directory)?;
        }
        Ok(document)
    }
}
