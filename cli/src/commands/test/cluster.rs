//! Starts the cluster of one run, with its hollow nodes and its first objects.
use super::flags::RunFlags;
use super::nodes::HollowNodes;
use crate::failure::{Failure, Output};
use crate::flags::scope::ScopedConnection;
use crate::manifests::{self, Depth};
use crate::stopped::TemporaryFile;
use crate::{kubeconfig, local_time, origin, output};
use api::kinds::registry::KindRegistry;
use control::single::origin::TestOrigin;
use control::single::test_cluster::{TestCluster, TestConfig, controller_names};
use debugger::undo::plan::sort_for_apply;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use store::view::View;
use tokio::runtime::Runtime;

/// What the clusters of all runs start with. Its files are read once.
pub(super) struct Preparation {
    origin: Option<Arc<TestOrigin>>,
    nodes: HollowNodes,
    setup: Vec<Value>,
}

pub(super) struct RunningCluster {
    pub(super) cluster: TestCluster,
    pub(super) kubeconfig: TemporaryFile,
    /// The objects before those of `--setup`.
    pub(super) initial: Arc<View>,
    /// Tasks of this spawner end with the cluster.
    pub(super) tasks: rt::Spawner,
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
    /// Reads the files that the flags name, and says what the cluster of `--from` will lack.
    pub(super) async fn read(flags: &RunFlags, output: Output) -> Result<Self, Failure> {
        let mut origin = None;
        if let Some(path) = &flags.from {
            for sentence in origin.insert(origin::read(path, output).await?).omissions() {
                output::remark(&local_time::localize(&sentence));
            }
        }
        let nodes = HollowNodes::plan(flags, origin.as_ref().map(|origin| &origin.view))?;
        let mut setup = Vec::new();
        if !flags.setup.is_empty() {
            let manifests = manifests::read_objects(&flags.setup, Depth::Top)?;
            setup.extend(manifests.into_iter().map(|manifest| manifest.value));
            if setup.is_empty() {
                let next = "name a manifest, or each directory that has some";
                return Err(Failure::new("the files of --setup have no objects", next));
            }
            sort_for_apply(&KindRegistry::new([]), &mut setup);
        }
        Ok(Self { origin, nodes, setup })
    }
}

impl RunningCluster {
    pub(super) async fn start(
        flags: &RunFlags,
        preparation: &Preparation,
    ) -> Result<Self, Failure> {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        builder.enable_all().worker_threads(2).thread_stack_size(api::expressions::STACK_BYTES);
        let runtime = builder.build().map_err(not_started)?;
        let entered = runtime.enter();
        let tasks = rt::Spawner::current();
        drop(entered);
        let _threads = Threads(Some(runtime));

        let controllers = controller_names().map(str::to_owned);
        let config = TestConfig {
            controllers: controllers.filter(|name| !flags.without.contains(name)).collect(),
            serves_nodes: true,
            origin: preparation.origin.clone(),
            ..TestConfig::default()
        };
        let started = tasks.spawn("test cluster", TestCluster::start(config)).await;
        let cluster =
            started.map_err(|_| not_started("its task has ended"))?.map_err(not_started)?;
        preparation.nodes.start(&cluster, &tasks, flags.pods_run_for.unwrap_or_default()).await?;

        let initial = cluster.member.view();
        let kubeconfig = TemporaryFile::new(&cluster.kubeconfig("test").map_err(not_started)?)?;
        if !preparation.setup.is_empty() {
            let mut server = ScopedConnection::open(kubeconfig::read(&kubeconfig.0)?).await?;
            // The definitions of one large operator are more than a single request may have.
            for object in &preparation.setup {
                let transaction = json!({
                    "apiVersion": api::history::API_VERSION,
                    "kind": "Transaction",
                    "spec": {"apply": [object]},
                });
                server.create::<Value>("transactions", &transaction).await?;
            }
        }
        Ok(Self { cluster, kubeconfig, initial, tasks, _threads })
    }
}

pub(super) fn not_started(error: impl std::fmt::Display) -> Failure {
    let next = "check the loopback interface, and the limits on processes and open files";
    Failure::new(format!("cannot start the test: {error}"), next)
}

/// Stops the cluster, and returns a new directory with its log.
pub(super) async fn keep_log(cluster: &TestCluster, below: &Path) -> Result<PathBuf, Failure> {
    let failed = |error| {
        Failure::new(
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
                crate::directory::exclude_from_git(&dir, &["*"]).map_err(failed)?;
                return cluster.save(&dir).await.map(|()| dir).map_err(failed);
            }
            Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => number += 1,
            Err(error) => return Err(failed(error)),
        }
    }
}
