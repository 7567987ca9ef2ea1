//! Starts the cluster of one run, with its hollow nodes and its first objects.
//!
//! `--from` takes the directory of `--save`, of a failed test or of a cluster, a backup, or a
//! recording or its export. The new cluster gets the last objects of that log with their uids, but
//! not its history. Each Node that was ready becomes a hollow node, and keeps its pods. Leases are
//! left out, so that an operator need not wait for an old leader. A definition loses its conversion
//! webhook, but a webhook that the test registers is called. The Secrets of a recording have hashes
//! as their values, and a Secret whose key is missing is empty.
use crate::error::TestError;
use crate::nodes::{HollowNodes, NodeOptions};
use api::kinds::registry::KindRegistry;
use client::{ApiConnector, ApiError, Connection, Kubeconfig};
use control::single::origin::TestOrigin;
use control::single::test_cluster::{TestCluster, TestConfig, controller_names};
use debugger::undo::plan::sort_for_apply;
use https::body::{pieces, read_alone};
use hyper::{HeaderMap, Request};
use loopback::TemporaryFile;
use node::hollow::RunTime;
use rt::durable::{self, Readers};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use store::view::View;
use tokio::runtime::Runtime;

/// What a cluster starts with.
pub struct ClusterOptions {
    /// The objects of another cluster.
    pub origin: Option<Arc<TestOrigin>>,
    pub nodes: NodeOptions,
    /// How long a pod runs before it succeeds.
    pub run_time: RunTime,
    /// The names of the controllers that do not run.
    pub without: Vec<String>,
    /// The objects that are applied first, in any order.
    pub setup: Vec<Value>,
    /// Gets the headers of the response to each of those objects, which may have warnings.
    pub show_warnings: fn(&HeaderMap),
}

/// The options, and what follows from them for the clusters of all runs.
pub struct Preparation {
    options: ClusterOptions,
    nodes: HollowNodes,
}

/// A cluster with threads of its own. Dropping it ends them.
pub struct RunningCluster {
    pub cluster: TestCluster,
    pub kubeconfig: TemporaryFile,
    /// The objects before those of `--setup`.
    pub(crate) initial: Arc<View>,
    /// Tasks of this spawner end with the cluster.
    pub(crate) tasks: rt::Spawner,
    _threads: Threads,
}

struct Threads(Option<Runtime>);

impl Drop for Threads {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

impl Preparation {
    /// Names the nodes, and sorts the objects of the setup so that each follows those it needs.
    #[must_use]
    pub fn new(mut options: ClusterOptions) -> Self {
        sort_for_apply(&KindRegistry::new([]), &mut options.setup);
        let origin = options.origin.as_ref().map(|origin| &origin.view);
        let nodes = HollowNodes::plan(&options.nodes, origin);
        Self { options, nodes }
    }
}

impl RunningCluster {
    /// Returns when the nodes take pods, and the objects of the setup exist.
    pub async fn start(preparation: &Preparation) -> Result<Self, TestError> {
        let options = &preparation.options;
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        builder.enable_all().worker_threads(2).thread_stack_size(api::expressions::STACK_BYTES);
        let runtime = builder.build().map_err(not_started)?;
        let entered = runtime.enter();
        let tasks = rt::Spawner::current();
        drop(entered);
        let _threads = Threads(Some(runtime));

        let controllers = controller_names().map(str::to_owned);
        let config = TestConfig {
            controllers: controllers.filter(|name| !options.without.contains(name)).collect(),
            serves_nodes: true,
            origin: options.origin.clone(),
            ..TestConfig::default()
        };
        let started = tasks.spawn("test cluster", TestCluster::start(config)).await;
        let cluster =
            started.map_err(|_| not_started("its task has ended"))?.map_err(not_started)?;
        preparation.nodes.start(&cluster, &tasks, options.run_time).await?;

        let initial = cluster.member.view();
        let kubeconfig = TemporaryFile::new(&cluster.kubeconfig("test").map_err(not_started)?)?;
        if !options.setup.is_empty() {
            let mut connection = connector(&kubeconfig)?.connect().await?;
            // The definitions of one large operator are more than a single request may have.
            for object in &options.setup {
                apply(&mut connection, object, options.show_warnings).await?;
            }
        }
        Ok(Self { cluster, kubeconfig, initial, tasks, _threads })
    }
}

/// Returns a client for the cluster of a kubeconfig.
pub(crate) fn connector(kubeconfig: &TemporaryFile) -> Result<ApiConnector, ApiError> {
    Ok(ApiConnector::new(Kubeconfig::read(&kubeconfig.0)?)?)
}

/// Applies one object as `rutter apply` does.
async fn apply(
    connection: &mut Connection,
    object: &Value,
    show_warnings: fn(&HeaderMap),
) -> Result<(), TestError> {
    let version = api::history::API_VERSION;
    let transaction =
        json!({"apiVersion": version, "kind": "Transaction", "spec": {"apply": [object]}});
    let path = format!("/apis/{version}/namespaces/default/transactions");
    let request = Request::builder()
        .method("POST")
        .header("user-agent", concat!("rutter/", env!("CARGO_PKG_VERSION")))
        .header("accept", "application/json")
        .header("content-type", "application/json");

    let response = connection.send(request, &path, transaction.to_string().into()).await?;
    show_warnings(response.headers());
    let code = response.status().as_u16();
    let body = read_alone(pieces(response.into_body()), client::RESPONSE_BYTES_MAX).await;
    let body = body.map_err(not_started)?;
    if code >= 300 {
        return Err(TestError::SetupRefused { code, body });
    }
    Ok(())
}

pub(crate) fn not_started(error: impl std::fmt::Display) -> TestError {
    let next = "check the loopback interface, and the limits on processes and open files";
    TestError::failed(format!("cannot start the test: {error}"), next)
}

/// Stops the cluster, and returns a new directory with its log.
pub async fn keep_log(cluster: &TestCluster, below: &Path) -> Result<PathBuf, TestError> {
    let failed = |error| {
        TestError::failed(
            format!("cannot keep the log in {}: {error}", below.display()),
            "choose another directory",
        )
    };
    std::fs::create_dir_all(below).map_err(failed)?;
    let mut number = 1;
    loop {
        let dir = below.join(format!("rutter-test-{number}"));
        match std::fs::create_dir(&dir) {
            Ok(()) => {
                // The directory is often within the user's project.
                let ignored = b"# Rutter keeps private keys here.\n*\n";
                durable::write(&dir.join(".gitignore"), ignored, Readers::All).map_err(failed)?;
                return cluster.save(&dir).await.map(|()| dir).map_err(failed);
            }
            Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => number += 1,
            Err(error) => return Err(failed(error)),
        }
    }
}
