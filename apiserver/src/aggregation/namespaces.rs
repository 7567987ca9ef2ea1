//! Deletes the objects that aggregated API servers have in a terminating namespace (Kubernetes'
//! `namespaced_resources_deleter.go`). The namespace controller waits for the condition
//! `AGGREGATED_CONTENT`, so that a new namespace of the same name inherits nothing.
use super::availability::DiscoveryError;
use super::{availability, calls};
use crate::discovery::documents::Resource;
use crate::discovery::routes::RemoteApi;
use crate::limits::{
    AGGREGATED_DELETIONS_MAX, AGGREGATED_PAUSE_MAX, AGGREGATED_PAUSE_MIN, DELETE_BATCH, REQUEST_MAX,
};
use crate::state::ServerState;
use api::kinds::apiregistration::api_service::AGGREGATED_CONTENT;
use api::kinds::conditions::{self, StatusCondition};
use api::status::Status;
use api::typed::apiregistration_v1::APIService;
use api::typed::core_v1::{Namespace, Pod};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use hyper::Method;
use model::backoff::doubling;
use model::object::Object;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::Semaphore;

const CONTROLLER: &str = "namespace-controller";
pub(super) const SEGMENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// Runs while an aggregated API server may have content. It is active only on the leader.
pub(super) async fn run(state: &ServerState) {
    let permits = &Semaphore::new(AGGREGATED_DELETIONS_MAX);
    let mut running = BTreeSet::new();
    let mut tasks = FuturesUnordered::new();
    let mut leadership = state.member().leadership();
    loop {
        let view = state.member().view();
        if state.routes().with_content().next().is_none() {
            return;
        }
        for namespace in view.list(Namespace::RESOURCE, None) {
            if is_waiting(state, namespace) && running.insert(namespace.uid) {
                tasks.push(Box::pin(empty(state, namespace.clone(), permits)));
            }
        }

        let filters =
            [Namespace::RESOURCE, APIService::RESOURCE].map(|one| calls::filter(one, "", ""));
        let changed = calls::changed(state, view.revision(), filters);
        drop(view);
        let paced = async {
            rt::race(changed, leadership.changed().map(drop)).await;
            rt::sleep(AGGREGATED_PAUSE_MIN).await;
        };
        let working = async {
            while let Some(namespace) = tasks.next().await {
                running.remove(&namespace.uid);
            }
            std::future::pending().await
        };
        rt::race(paced, working).await;
    }
}

/// Pods go first, because the objects that they use must outlive them. The namespace controller
/// changes the namespace when the last pod is gone.
fn is_waiting(state: &ServerState, namespace: &Object) -> bool {
    if namespace.facet.deleting.is_none()
        || state.member().leading().is_none()
        || state.member().view().count(Pod::RESOURCE, Some(&namespace.key.name)) > 0
    {
        return false;
    }
    let value = namespace.value();
    conditions::find(&value, AGGREGATED_CONTENT).is_none()
        || conditions::is_true(&value, AGGREGATED_CONTENT)
}

/// Repeats the deletion until the condition says that it is complete. It starts after a pause, in
/// which the servers learn that they must refuse new objects.
async fn empty(state: &ServerState, namespace: Arc<Object>, permits: &Semaphore) -> Arc<Object> {
    let key = &namespace.key;
    let name = &*namespace.key.name;
    let newest = || {
        let found = state.member().view().get_key(key).cloned();
        found.filter(|found| found.uid == namespace.uid && is_waiting(state, found))
    };
    for attempt in 0.. {
        rt::sleep(doubling(AGGREGATED_PAUSE_MIN, attempt, AGGREGATED_PAUSE_MAX)).await;
        let _permit = permits.acquire().await.expect("the semaphore is never closed");
        if newest().is_none() {
            break;
        }
        let progress = delete_content(state, name).await;
        if let Some(found) = newest() {
            progress.report(state, &found).await;
        }
    }
    namespace
}

/// The result of one attempt. Each list has at most one text for each APIService.
#[derive(Default)]
struct Progress {
    undiscovered: Vec<String>,
    failed: Vec<String>,
    remaining: Vec<String>,
}

impl Progress {
    async fn report(&self, state: &ServerState, namespace: &Object) {
        let Self { undiscovered, failed, remaining } = self;
        let failing = |start: &str, list: &[String]| {
            (!list.is_empty()).then(|| format!("{start}: {}", list.join(", ")))
        };
        let count = undiscovered.len();
        let discovery =
            failing(&format!("Discovery failed for some groups, {count} failing"), undiscovered);
        let count = failed.len();
        let deletion =
            failing(&format!("Failed to delete all resource types, {count} remaining"), failed);
        let content = failing("Some resources are remaining", remaining)
            .or_else(|| discovery.clone().or(deletion.clone()));

        let wanted = [
            condition(
                "NamespaceDeletionDiscoveryFailure",
                discovery.as_deref().map(|message| ("DiscoveryFailed", message)),
                ("ResourcesDiscovered", "All resources successfully discovered"),
            ),
            condition(
                "NamespaceDeletionContentFailure",
                deletion.as_deref().map(|message| ("ContentDeletionFailed", message)),
                (
                    "ContentDeleted",
                    "All content successfully deleted, may be waiting on finalization",
                ),
            ),
            condition(
                AGGREGATED_CONTENT,
                content.as_deref().map(|message| ("SomeResourcesRemain", message)),
                ("ContentRemoved", "All content of aggregated API servers successfully removed"),
            ),
        ];
        // The next attempt repeats a failed write.
        calls::set_conditions(state, namespace, &wanted).await;
    }
}

/// A condition that is true if there is a `problem`. The pairs are a reason and a message.
fn condition<'a>(
    kind: &'a str,
    problem: Option<(&'a str, &'a str)>,
    otherwise: (&'a str, &'a str),
) -> StatusCondition<'a> {
    let (reason, message) = problem.unwrap_or(otherwise);
    StatusCondition {
        kind,
        status: if problem.is_some() { "True" } else { "False" },
        reason,
        message,
    }
}

async fn delete_content(state: &ServerState, namespace: &str) -> Progress {
    let routes = state.routes();
    let mut progress = Progress::default();
    for api in routes.with_content() {
        let resources = match resources(state, api).await {
            Ok(resources) => resources,
            Err(error) => {
                progress.undiscovered.push(error.to_string());
                continue;
            }
        };
        let deleting = async {
            let mut remaining = None;
            for resource in resources.iter().filter(|resource| is_content(resource)) {
                if !delete_all(state, api, namespace, resource).await? {
                    remaining.get_or_insert(resource);
                }
            }
            Ok(remaining)
        };
        let result = rt::timeout(REQUEST_MAX, deleting).await;
        match result.unwrap_or_else(|| Err(api.failure(&"the deletion takes too long"))) {
            Ok(None) => {}
            Ok(Some(Resource { name, .. })) => {
                progress.remaining.push(format!("{name:.63}.{} has resource instances", api.group));
            }
            Err(status) => progress.failed.push(status.message.clone()),
        }
    }
    progress
}

/// Asks the server for its resources. One that is down, and had no content when it was last asked,
/// delays no namespace.
async fn resources(state: &ServerState, api: &RemoteApi) -> Result<Vec<Resource>, DiscoveryError> {
    let discovery = match api.check_available() {
        Ok(()) => availability::discover(state, api).await,
        Err(status) => Err(DiscoveryError::Unavailable(status)),
    };
    let malformed = || DiscoveryError::Malformed(api.name.to_string());
    discovery.and_then(|resources| resources.ok_or_else(malformed)).or_else(|error| {
        match &api.shared.documents().resources {
            Some(known) if !known.iter().any(is_content) => Ok(Vec::new()),
            _ => Err(error),
        }
    })
}

fn is_content(resource: &Resource) -> bool {
    resource.namespaced
        && !resource.name.contains('/')
        && resource.has("delete")
        && resource.has("list")
}

/// Deletes the objects of one resource. Returns whether none remains.
async fn delete_all(
    state: &ServerState,
    api: &RemoteApi,
    namespace: &str,
    resource: &Resource,
) -> Result<bool, Status> {
    let collection =
        format!("namespaces/{namespace}/{}", utf8_percent_encode(&resource.name, SEGMENT));
    let names = list(state, api, &collection).await?;
    if names.is_empty() {
        return Ok(true);
    }

    let one = |name: &String| format!("{collection}/{}", utf8_percent_encode(name, SEGMENT));
    let paths = match resource.has("deletecollection") {
        true => vec![collection.clone()],
        false => names.iter().map(one).collect(),
    };
    for path in paths {
        let path = path + "?propagationPolicy=Background";
        match calls::as_controller(state, api, CONTROLLER, Method::DELETE, &path).await {
            Err(status) if status.code != 404 => return Err(status),
            _ => {}
        }
    }
    Ok(list(state, api, &collection).await?.is_empty())
}

/// Returns the names of the first objects of a collection.
async fn list(state: &ServerState, api: &RemoteApi, path: &str) -> Result<Vec<String>, Status> {
    #[derive(Deserialize)]
    struct List {
        items: Option<Vec<Item>>,
    }
    #[derive(Deserialize)]
    struct Item {
        metadata: Metadata,
    }
    #[derive(Deserialize)]
    struct Metadata {
        name: String,
    }

    let path = format!("{path}?limit={DELETE_BATCH}");
    let body = match calls::as_controller(state, api, CONTROLLER, Method::GET, &path).await {
        Err(status) if matches!(status.code, 404 | 405) => return Ok(Vec::new()),
        result => result?,
    };
    let list = serde_json::from_slice::<List>(&body);
    let list = list.map_err(|_| api.failure(&"it returned a malformed list"))?;
    Ok(list.items.into_iter().flatten().map(|item| item.metadata.name).collect())
}
