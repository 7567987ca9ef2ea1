//! Starts the cluster of one run, with its hollow nodes and its first objects.
use super::flags::RunFlags;
use super::limits::{POLL, START_MAX};
use crate::failure::Failure;
use crate::flags::scope::ScopedConnection;
use crate::kubeconfig;
use crate::manifests::ManifestFlags;
use crate::stopped::TemporaryFile;
use api::kinds::conditions::is_true;
use api::typed::core_v1::Node;
use control::single::test_cluster::{STRICTER_PLUGINS, TestCluster, TestConfig, controller_names};
use serde_json::{Value, json};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use store::view::View;
use tokio::runtime::Runtime;

pub(super) struct RunningCluster {
    pub(super) cluster: TestCluster,
    pub(super) kubeconfig: TemporaryFile,
    /// Rutter's own objects.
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

impl RunningCluster {
    pub(super) async fn start(flags: &RunFlags) -> Result<Self, Failure> {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        builder.enable_all().worker_threads(2).thread_stack_size(api::expressions::STACK_BYTES);
        let runtime = builder.build().map_err(not_started)?;
        let entered = runtime.enter();
        let tasks = rt::Spawner::current();
        drop(entered);
        let _threads = Threads(Some(runtime));

        let controllers = controller_names().map(str::to_owned);
        let config = TestConfig {
            address: (Ipv4Addr::LOCALHOST, 0).into(),
            identity: None,
            controllers: controllers.filter(|name| !flags.without.contains(name)).collect(),
            disabled_plugins: STRICTER_PLUGINS.map(Into::into).into(),
            network: Default::default(),
            serves_nodes: true,
        };
        let started = tasks.spawn("test cluster", TestCluster::start(config)).await;
        let cluster =
            started.map_err(|_| not_started("its task has ended"))?.map_err(not_started)?;
        start_nodes(&cluster, &tasks, flags).await?;

        let initial = cluster.member.view();
        let kubeconfig = TemporaryFile::new(&cluster.kubeconfig("test").map_err(not_started)?)?;
        if !flags.setup.is_empty() {
            let mut server = ScopedConnection::open(kubeconfig::read(&kubeconfig.0)?).await?;
            let objects = ManifestFlags::of(flags.setup.clone()).read()?;
            let transaction = json!({"apiVersion": api::history::API_VERSION, "kind": "Transaction",
                "spec": {"apply": objects}});
            server.create::<Value>("transactions", &transaction).await?;
        }
        Ok(Self { cluster, kubeconfig, initial, tasks, _threads })
    }
}

pub(super) fn not_started(error: impl std::fmt::Display) -> Failure {
    let next = "check the loopback interface, and the limits on processes and open files";
    Failure::new(format!("cannot start the test: {error}"), next)
}

async fn start_nodes(
    cluster: &TestCluster,
    tasks: &rt::Spawner,
    flags: &RunFlags,
) -> Result<(), Failure> {
    for number in 1..=flags.nodes {
        let name = format!("n{number}");
        let zone = format!("zone-{}", (number - 1) % flags.zones + 1);
        let size = json!({"cpu": "64", "memory": "256Gi", "ephemeral-storage": "1Ti"});
        let address = json!({"type": "InternalIP", "address": format!("192.0.2.{number}")});
        let node = json!({
            "metadata": {"name": name, "labels": {"topology.kubernetes.io/zone": zone}},
            "status": {"capacity": size, "allocatable": size, "addresses": [address]},
        });
        let sessions = cluster.sessions(&name);
        let members = cluster.member.members().into_iter().map(|entry| entry.info.link).collect();
        tasks.spawn("hollow node", async move {
            node::hollow::agent(Node::new(&node), &[], members, sessions, None).await.run().await;
        });
    }
    let waiting = async {
        let is_ready =
            |node: &Value| is_true(node, "Ready") && Node::new(node).spec().taints().is_empty();
        while cluster
            .member
            .view()
            .list(Node::RESOURCE, None)
            .map(|node| node.value())
            .filter(is_ready)
            .count()
            < flags.nodes.into()
        {
            rt::sleep(POLL / 5).await;
        }
    };
    let late =
        || Failure::new("the nodes did not become ready", "check --without, or use --nodes 0");
    rt::timeout(START_MAX, waiting).await.ok_or_else(late)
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
            Ok(()) => return cluster.save(&dir).await.map(|()| dir).map_err(failed),
            Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => number += 1,
            Err(error) => return Err(failed(error)),
        }
    }
}
