//! Aggregated API servers (Kubernetes' `kube-aggregator`): an APIService with a Service passes the
//! requests for one group version to another server.
//!
//! Each member checks each server and keeps its discovery and OpenAPI documents, so no client of
//! those documents waits for a server. Without such an APIService the task only waits for one.
mod availability;
mod calls;
mod garbage;
mod namespaces;
mod objects;
mod quotas;
mod scales;

use crate::server::ApiServer;
use api::status::{Reason, Status};
use api::typed::apiregistration_v1::APIService;
use bytes::Bytes;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use hyper::Method;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Checks the aggregated API servers. The leader also writes their conditions, and deletes their
/// objects that have lost their owners or their namespace. It never returns.
pub async fn run(server: ApiServer) {
    let server = &server;
    let state = &**server.state();
    let mut running = BTreeSet::new();
    let mut tasks = FuturesUnordered::new();
    loop {
        let revision = state.member().view().revision();
        let routes = state.routes();
        let checks = routes.all().map(|api| Task::Check(api.name.clone()));
        let deletions = routes
            .with_content()
            .next()
            .into_iter()
            .flat_map(|_| [Task::DeleteContent, Task::CollectGarbage]);
        for task in checks.chain(deletions).filter(|task| running.insert(task.clone())) {
            tasks.push(Box::pin(async move {
                match &task {
                    Task::Check(name) => availability::run(state, name).await,
                    Task::DeleteContent => namespaces::run(state).await,
                    Task::CollectGarbage => garbage::run(server).await,
                }
                task
            }));
        }

        let changed =
            calls::changed(state, revision, [calls::filter(APIService::RESOURCE, "", "")]);
        let ended = async {
            match tasks.next().await {
                Some(task) => Some(task),
                None => std::future::pending().await,
            }
        };
        if let Some(task) = rt::race(ended, changed.map(|()| None)).await {
            running.remove(&task);
        }
    }
}

/// Whether an aggregated API server has one of these versions of `group`.
#[must_use]
pub fn is_delegated(server: &ApiServer, group: &str, versions: &[&str]) -> bool {
    let routes = server.state().routes();
    versions.iter().any(|version| routes.get(group, version).is_some())
}

/// Reads `path` as the service account of the horizontal pod autoscaler, from the first of these
/// versions that is available.
///
/// # Errors
/// 404 without an APIService, 503 if the server is unavailable or slow, or the server's own error.
pub async fn read_metrics(
    server: &ApiServer,
    group: &str,
    versions: &[&str],
    path: &str,
) -> Result<Bytes, Status> {
    let routes = server.state().routes();
    let registered = versions.iter().filter_map(|version| routes.get(group, version));
    let api = registered.min_by_key(|api| api.unavailable.is_some()).ok_or_else(|| {
        let message = format!("{group} is not served; install a server with an APIService for it");
        Status::new(404, Reason::NotFound, message)
    })?;
    calls::as_controller(server.state(), api, "horizontal-pod-autoscaler", Method::GET, path).await
}

/// Work that ends when its APIServices are deleted.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Task {
    Check(Arc<str>),
    DeleteContent,
    CollectGarbage,
}
