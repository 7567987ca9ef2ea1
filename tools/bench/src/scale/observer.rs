//! Watches Nodes and Deployments, and keeps the few fields that tell how far a phase is.
use cli::client::ApiClient;
use client::ApiError;
use client::reflector::{self, ApiReply, ClusterApi, CollectionChange};
use futures::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

#[derive(Default)]
pub(super) struct Observed {
    pub(super) ready_nodes: BTreeSet<String>,
    /// The nodes that were Ready and stopped being so, since this was last emptied.
    pub(super) lost_nodes: BTreeSet<String>,
    /// By name: the newest generation of the Deployment whose pods were all new and available.
    complete: BTreeMap<String, u64>,
}

impl Observed {
    pub(super) fn is_complete(&self, deployment: &str, generation: u64) -> bool {
        self.complete.get(deployment).is_some_and(|complete| *complete >= generation)
    }

    pub(super) fn complete_deployments(&self) -> usize {
        self.complete.len()
    }

    fn note_node(&mut self, node: ObjectSummary) {
        let mut conditions = node.status.conditions.iter();
        if conditions.any(|condition| condition.r#type == "Ready" && condition.status == "True") {
            self.ready_nodes.insert(node.metadata.name);
        } else if self.ready_nodes.remove(&node.metadata.name) {
            self.lost_nodes.insert(node.metadata.name);
        }
    }

    fn note_deployment(&mut self, deployment: ObjectSummary) {
        let ObjectSummary { metadata, spec, status } = deployment;
        let counts = [status.replicas, status.updated_replicas, status.available_replicas];
        if status.observed_generation == metadata.generation && counts == [spec.replicas; 3] {
            self.complete.insert(metadata.name, metadata.generation);
        }
    }
}

#[derive(Clone, Default)]
pub(super) struct Observer(Arc<Mutex<Observed>>);

impl Observer {
    pub(super) fn start(members: &Arc<[ApiClient]>) -> Self {
        let observer = Self::default();
        let watch = |path, note| observer.clone().watch(LastMember(members.clone()), path, note);
        rt::spawn("watch of nodes", watch("/api/v1/nodes?", Observed::note_node as Note));
        let deployments = watch("/apis/apps/v1/deployments?", Observed::note_deployment);
        rt::spawn("watch of deployments", deployments);
        observer
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Observed> {
        self.0.lock()
    }

    async fn watch(self, api: LastMember, path: &'static str, note: Note) {
        let note = |object: &Value| {
            let summary = ObjectSummary::deserialize(object).expect("the server has validated it");
            note(&mut self.lock(), summary);
        };
        let handle = |change: CollectionChange<'_>| match change {
            CollectionChange::Listed(all) => {
                for object in all {
                    note(&object);
                }
            }
            CollectionChange::Written(object) | CollectionChange::Deleted(object) => note(object),
        };
        reflector::follow(&api, path, &handle).await;
    }
}

type Note = fn(&mut Observed, ObjectSummary);

/// Reads from the last member that answers, which is usually a follower.
struct LastMember(Arc<[ApiClient]>);

impl ClusterApi for LastMember {
    fn request<'a>(
        &'a self,
        path: &'a str,
        _body: Option<Value>,
    ) -> BoxFuture<'a, Result<ApiReply, ApiError>> {
        Box::pin(async move {
            for member in self.0.iter().rev() {
                if let Ok(mut connection) = member.connect().await {
                    let response = connection.open(hyper::Method::GET, path, None).await;
                    return Ok(reflector::reply(response.map_err(io::Error::other)?));
                }
            }
            Err(io::Error::other("no member answers").into())
        })
    }
}

/// Fields of a Node or a Deployment.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ObjectSummary {
    metadata: MetadataSummary,
    spec: SpecSummary,
    status: StatusSummary,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct MetadataSummary {
    name: String,
    generation: u64,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SpecSummary {
    replicas: u64,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct StatusSummary {
    conditions: Vec<ConditionSummary>,
    observed_generation: u64,
    replicas: u64,
    updated_replicas: u64,
    available_replicas: u64,
}

#[derive(Deserialize)]
struct ConditionSummary {
    r#type: String,
    status: String,
}
