//! `rutter-bench scale`: three members with hollow nodes, their pods and Services, and one real
//! node (Kubernetes: clusterloader2's load test on kubemark). docs/reference/benchmarks.md has
//! the results. `cargo build --release -p rutter-cli -p rutter-bench` builds the two programs.
//!
//! Each hollow node has its own certificate and QUIC session, and runs in this process. A few run
//! the real agent, which holds all Services. The others are protocol nodes: a pod starts there at
//! once, with two statuses, a token and three Events. A taint keeps pods off the real node. It
//! needs root and `ip`, and is left out without root. A namespace has a quota and 3,000 pods of
//! about 6 KB, and its Deployments with 30 pods or more have a disruption budget.
//!
//! The phases run in this order:
//! - `join`: the nodes start, until all are Ready.
//! - `fill`: the workload is created.
//! - `idle`: nothing changes.
//! - `endpoints`: one pod's readiness changes again and again.
//! - `reports`: protocol nodes report statuses of pods that no controller owns or selects.
//!   `report_cpu_us` is the CPU time of all three members for one report.
//! - `rollout`: Deployments replace pods at a fixed rate.
//! - `resume`: a watch of all pods starts at the revision before the rollout.
//! - `daemon-set`: a DaemonSet starts a pod on each hollow node.
//! - `failover`: the leader gets SIGKILL and stays down. `reconnect_seconds` is the time until the
//!   last of its protocol nodes has a session and all its objects.
//! - `cut-off`: a tenth of the nodes stop sending packets. The phase ends long before their pods
//!   are evicted, so it does not measure the replacement of those pods.
//!
//! After its work, a phase waits until the cluster has nearly stopped writing. `work_seconds` is
//! the time without that wait, and all other figures include it. `real_node_cpu_seconds` includes
//! the agent's children, `elections` is the growth of Raft's term, and `not_ready` leaves out the
//! nodes that were cut off. A cost that ends in `above_idle` subtracts what the process would use
//! in that time at its rate in `idle`.
//!
//! The probes `write` and `read` patch and get a Lease, and `list` reads one namespace's pods.
//! `pod_start` lasts from a pod's creation until its status `Running` is committed, and `readiness`
//! from a node's report until all agents and the real node's DNS server have it. A short phase has
//! few samples, and with up to 99 the p99 is the maximum.
//!
//! A run that stops early reports how far it got, and exits with 1. After SIGKILL, stop the real
//! node's DNS server with `rutter purge --dir DIR/rutter/nodes/real`, and remove DIR, which is the
//! directory below the current one whose name begins with `.rutter-bench-`.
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
