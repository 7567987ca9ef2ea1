//! Asks the recorded cluster which one it is, and which kinds it has.
use crate::error::RecordError;
use crate::limits::REQUESTS_MAX;
use crate::rules::Rules;
use api::unstructured::{items, text};
use client::ApiError;
use client::reflector::{ClusterApi, fetch};
use futures::StreamExt as _;
use model::object::Identity;
use model::recording::SourceIdentity;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The label of the definitions that the recorder makes for kinds that Rutter does not know.
pub const MADE_LABEL: &str = "rutter.dev/made-by-recorder";

/// A cluster to record. It gets only GET requests.
pub struct Source {
    pub api: Arc<dyn ClusterApi>,
    /// The server's URL and certificate authority.
    pub server: Vec<u8>,
    /// The name of the kubeconfig's context.
    pub context: Option<String>,
    /// The file with that context, unless kubectl reads it by default.
    pub kubeconfig: Option<String>,
    /// The only namespace to record.
    pub namespace: Option<String>,
    /// The key for the hashes that replace concealed values.
    pub hash_key: Vec<u8>,
    pub rules: Rules,
    /// How many of the last lines of each failed container are recorded.
    pub log_lines: Option<u32>,
}

/// A kind that can be watched, in one version (Kubernetes: `APIResource`).
#[derive(Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct SourceKind {
    pub(crate) group: String,
    pub(crate) version: String,
    /// The plural.
    pub(crate) name: String,
    pub(crate) kind: String,
    namespaced: bool,
    short_names: Vec<String>,
    verbs: Vec<String>,
    #[serde(skip)]
    has_status: bool,
}

#[derive(Default)]
pub(crate) struct Discovery {
    /// The core group and the preferred versions come first.
    pub(crate) kinds: Vec<SourceKind>,
    /// The groups that did not answer.
    pub(crate) failed: BTreeSet<String>,
}

impl Source {
    /// A source that has no name, and whose objects are all recorded.
    #[must_use]
    pub fn new(api: Arc<dyn ClusterApi>) -> Self {
        Self {
            api,
            server: Vec::new(),
            context: None,
            kubeconfig: None,
            namespace: None,
            hash_key: Vec::new(),
            rules: Rules::default(),
            log_lines: None,
        }
    }

    /// Checks that the source answers, and that the user may list its pods.
    pub(crate) async fn probe(&self) -> Result<(), RecordError> {
        let pods = SourceKind {
            version: "v1".into(),
            name: "pods".into(),
            namespaced: true,
            ..SourceKind::default()
        };
        let found = self.get_if_allowed(&format!("{}?limit=1", self.path(&pods))).await?;
        found.map(drop).ok_or(RecordError::Forbidden)
    }

    pub(crate) async fn identity(&self) -> Result<SourceIdentity, ApiError> {
        let uid = |object: Option<Value>| Some(Identity::read(&object?)?.uid.to_string());
        Ok(SourceIdentity {
            cluster: uid(self.get_if_allowed("/api/v1/namespaces/kube-system").await?),
            namespace: uid(self.own_namespace().await?),
            server: blake3::hash(&self.server).to_string(),
        })
    }

    /// The role `view` may get its namespace, but may not list or watch it.
    pub(crate) async fn own_namespace(&self) -> Result<Option<Value>, ApiError> {
        let Some(name) = &self.namespace else { return Ok(None) };
        self.get_if_allowed(&format!("/api/v1/namespaces/{name}")).await
    }

    pub(crate) async fn discover(&self) -> Result<Discovery, ApiError> {
        let mut versions = vec![SourceKind { version: "v1".into(), ..SourceKind::default() }];
        for group in items(&self.get("/apis").await?, "groups") {
            versions.extend(items(group, "versions").iter().map(|version| SourceKind {
                group: text(group, "name").into(),
                version: text(version, "version").into(),
                ..SourceKind::default()
            }));
        }
        versions.retain(|version| version.group != api::history::GROUP);

        let read = |version: SourceKind| async move { (self.get(&version.root()).await, version) };
        let mut answers = futures::stream::iter(versions).map(read).buffered(REQUESTS_MAX);
        let mut found = Discovery::default();
        while let Some((answer, version)) = answers.next().await {
            match answer {
                Ok(list) => found.kinds.extend(version.kinds_in(items(&list, "resources"))),
                Err(error) if version.group.is_empty() => return Err(error),
                Err(_) => {
                    found.failed.insert(version.group);
                }
            }
        }
        found.kinds.retain(|kind| !found.failed.contains(&kind.group));
        Ok(found)
    }

    pub(crate) fn path(&self, kind: &SourceKind) -> String {
        match &self.namespace {
            Some(name) if kind.namespaced => {
                format!("{}/namespaces/{name}/{}", kind.root(), kind.name)
            }
            _ => format!("{}/{}", kind.root(), kind.name),
        }
    }

    pub(crate) async fn get(&self, path: &str) -> Result<Value, ApiError> {
        let (code, body) = fetch(&*self.api, path, None).await?;
        model::json::memory::check(&body)?;
        match (code, body) {
            // A proxy may answer with its own page.
            (200, body) => model::json::value(&body)
                .filter(|value| !text(value, "kind").is_empty())
                .ok_or_else(|| ApiError::ListRefused {
                    code: 200,
                    body: "no object of the API".into(),
                }),
            (code, body) => {
                let status = model::json::value(&body).unwrap_or_default();
                Err(ApiError::ListRefused { code, body: text(&status, "message").into() })
            }
        }
    }

    pub(crate) async fn get_if_allowed(&self, path: &str) -> Result<Option<Value>, ApiError> {
        match self.get(path).await {
            Err(ApiError::ListRefused { code: 403 | 404, .. }) => Ok(None),
            result => result.map(Some),
        }
    }
}

impl SourceKind {
    pub(crate) fn api_version(&self) -> String {
        format!("{}/{}", self.group, self.version).trim_start_matches('/').into()
    }

    /// As `Key::resource`.
    pub(crate) fn resource(&self) -> String {
        format!("{}.{}", self.name, self.group).trim_end_matches('.').into()
    }

    /// Whether `name` is `*`, or one that kubectl takes for this kind, with or without its group.
    pub(crate) fn has_name(&self, name: &str) -> bool {
        let (name, group) = name.split_once('.').unwrap_or((name, &self.group));
        let mut names = [&self.name, &self.kind].into_iter().chain(&self.short_names);
        group == self.group && (name == "*" || names.any(|own| own.eq_ignore_ascii_case(name)))
    }

    fn root(&self) -> String {
        format!("/{}/{}", if self.group.is_empty() { "api" } else { "apis" }, self.api_version())
    }

    fn kinds_in(&self, resources: &[Value]) -> Vec<Self> {
        // All fields have defaults, so only an entry that is no `APIResource` is skipped.
        let all: Vec<_> = resources.iter().filter_map(|one| Self::deserialize(one).ok()).collect();
        let watched = all.iter().filter(|kind| kind.verbs.iter().any(|verb| verb == "watch"));
        let complete = |kind: &Self| Self {
            group: self.group.clone(),
            version: self.version.clone(),
            has_status: all.iter().any(|one| one.name.strip_suffix("/status") == Some(&kind.name)),
            ..kind.clone()
        };
        watched.filter(|kind| !kind.name.contains('/')).map(complete).collect()
    }

    /// A CustomResourceDefinition that lets the recording serve this kind with all its fields.
    pub(crate) fn definition(&self) -> Value {
        let names = json!({
            "plural": self.name, "singular": self.kind.to_lowercase(), "kind": self.kind,
            "listKind": format!("{}List", self.kind), "shortNames": self.short_names,
        });
        let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
        let version = json!({
            "name": self.version, "served": true, "storage": true,
            "schema": {"openAPIV3Schema": schema},
            "subresources": if self.has_status { json!({"status": {}}) } else { json!({}) },
        });
        let scope = if self.namespaced { "Namespaced" } else { "Cluster" };
        let established = json!({"type": "Established", "status": "True"});
        json!({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": self.resource(), "labels": {MADE_LABEL: "true"}},
            "spec": {"group": self.group, "names": names, "scope": scope, "versions": [version]},
            "status": {"acceptedNames": names, "conditions": [established]},
        })
    }
}
