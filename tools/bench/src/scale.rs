//! `rutter-bench scale`: three members with hollow nodes, their pods and Services, and one real
//! node (Kubernetes: clusterloader2's load test on kubemark). docs/internals/scale.md describes it.
mod caller;
mod fleet;
mod frames;
mod limits;
mod meter;
mod objects;
mod observer;
mod phases;
mod plan;
mod probes;
mod protocol_node;
mod real_node;
mod report;
mod reporter;
mod tally;

pub(crate) use plan::ScaleBench;
pub(crate) use report::text;

use super::cluster::Cluster;
use super::scratch::ScratchDir;
use cli::commands::up::layout::Layout;
use cli::failure::Failure;
use cli::flags::retention::RetentionFlags;
use phases::ScaleRun;
use plan::ScalePlan;
use real_node::RealNode;
use serde_json::Value;
use std::path::Path;

pub(crate) async fn run(flags: &ScaleBench) -> Result<Value, Failure> {
    let plan = ScalePlan::new(flags)?;
    let has_real_node = !flags.no_real_node && real_node::isolate_network()?;

    let dir = ScratchDir::create()?;
    let home = dir.path().join("rutter");
    let layout = Layout {
        retention: RetentionFlags::with_state_gibibytes(limits::STATE_GIBIBYTES),
        // The program of `make dist` has none, and this benchmark needs none.
        load_generator: false,
        ..Cluster::default_layout(&home, 3, flags.api_port)
    };
    eprintln!("starting three members in {}", home.display());
    let mut cluster = Cluster::start_with(layout).await?;
    let result = measure(flags, &plan, &cluster, has_real_node).await;

    // A member that stops would first write a checkpoint.
    cluster.kill_all().await;
    if let Some(logs) = &flags.logs
        && let Err(error) = copy_logs(&home, logs)
    {
        eprintln!("cannot copy the logs to {}: {error}", logs.display());
    }
    result
}

async fn measure(
    flags: &ScaleBench,
    plan: &ScalePlan,
    cluster: &Cluster,
    has_real_node: bool,
) -> Result<Value, Failure> {
    let real_node = if has_real_node { Some(RealNode::start(cluster).await?) } else { None };
    let run = ScaleRun::prepare(flags, plan, cluster, real_node.as_ref()).await?;

    let mut results = Vec::new();
    let mut stopped = None;
    for phase in flags.phases() {
        let (mut result, failure) = run.measure(phase).await;
        result["phase"] = phase.name().into();
        eprintln!("{result}");
        results.push(result);
        if let Some(failure) = failure {
            eprintln!("the run stops in the phase {}: {failure}", phase.name());
            stopped = Some(format!("{}: {}", phase.name(), failure.what));
            break;
        }
    }
    Ok(report::build(plan, &results, stopped.as_deref()))
}

fn copy_logs(home: &Path, to: &Path) -> std::io::Result<()> {
    std::fs::create_dir_all(to)?;
    for entry in std::fs::read_dir(home)? {
        let entry = entry?;
        if entry.path().extension().is_some_and(|extension| extension == "log") {
            std::fs::copy(entry.path(), to.join(entry.file_name()))?;
        }
    }
    Ok(())
}
