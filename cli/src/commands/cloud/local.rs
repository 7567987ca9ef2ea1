//! `rutter cloud local`: serves the example provider, and runs its machines.
use super::agents;
use crate::commands::up::layout::POLL;
use crate::failure::{Failure, Output};
use crate::flags::cloud::GroupFlags;
use crate::output;
use cloud::grpc;
use cloud::local::state::{CloudDir, LocalError, ZONES};
use cloud::local::{LocalCloud, placement};
use cloud::messages::{Cloud, Group};
use node::agent::machine::Machine;
use serde_json::json;
use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// How long an earlier provider may take to stop.
const LOCK_WAIT: Duration = Duration::from_secs(15);

#[derive(Debug, clap::Args)]
pub(crate) struct LocalFlags {
    /// Directory of the cloud and its machines. Members connect to unix:DIR/cloud/socket.
    #[arg(long)]
    dir: PathBuf,
    /// Container runtime of the machines. Default: oci.
    #[arg(long, value_parser = ["oci", "process", "fallback"])]
    runtime: Option<String>,
    #[command(flatten)]
    groups: GroupFlags,
    /// Further flags for each `rutter node`.
    #[arg(last = true)]
    node_flags: Vec<String>,
    /// Stop when the parent process exits.
    #[arg(long, hide = true)]
    with_parent: bool,
}

pub(super) async fn run(flags: &LocalFlags, output: Output) -> Result<(), Failure> {
    crate::commands::up::process::follow_parent(flags.with_parent);
    CloudDir(flags.dir.clone()).create()?;
    let dir =
        CloudDir(flags.dir.canonicalize().map_err(|error| LocalError::file(&flags.dir, error))?);
    let _lock = lock(&dir).await?;

    let runtime =
        if matches!(flags.runtime.as_deref(), None | Some("oci")) { "oci" } else { "process" };
    let offer = offer(&dir, runtime, flags.groups);
    let cloud = LocalCloud::open(dir.clone(), offer)?;

    let socket = dir.socket();
    let listener = grpc::listen(&socket).map_err(|error| LocalError::file(&socket, error))?;
    rt::spawn("cloud provider", grpc::serve(Arc::new(cloud), listener));
    let endpoint = format!("unix:{}", socket.display());
    output::print(output, &json!({"event": "ready", "endpoint": endpoint}), |_| {
        format!("the cloud provider local listens at {endpoint}\n")
    });

    let runtime_flag = flags.runtime.iter().map(|runtime| format!("--runtime={runtime}"));
    let node_flags: Vec<String> = runtime_flag.chain(flags.node_flags.clone()).collect();
    agents::supervise(&dir, &node_flags).await
}

/// Locks the directory against a second provider, until the result is dropped.
async fn lock(dir: &CloudDir) -> Result<File, Failure> {
    let path = dir.file("provider.lock");
    let file = File::create(&path).map_err(|error| LocalError::file(&path, error))?;
    let locking = async {
        while file.try_lock().is_err() {
            rt::sleep(POLL).await;
        }
    };
    rt::timeout(LOCK_WAIT, locking).await.ok_or_else(|| {
        let what = format!("{} is in use by another `rutter cloud local`", dir.0.display());
        Failure::new(what, "stop that one, or choose another --dir")
    })?;
    Ok(file)
}

/// One group in each zone. Each agent reports the resources of the whole host.
fn offer(dir: &CloudDir, runtime: &str, limits: GroupFlags) -> Cloud {
    let groups = ZONES.map(|zone| Group {
        name: zone.into(),
        placement: Some(placement(zone)),
        allocatable: node_linux::host::detect(
            std::net::Ipv4Addr::LOCALHOST.into(),
            &dir.0.join("nodes"),
        )
        .allocatable(),
        labels: Machine::labels(runtime),
        nodes_max: limits.group_nodes_max,
        idle_seconds: limits.group_idle_seconds,
    });
    Cloud { name: "local".into(), load_balancers: true, groups: groups.into() }
}
