//! The debugger's answers that `rutter-bench history` measures: `why` and a forecast.
use super::timing::{latencies, timed};
use super::workload::INCIDENT;
use crate::measure::Measurement;
use cli::failure::Failure;
use debugger::forecast::{self, ForecastSpec};
use debugger::past::Past;
use debugger::testing::{TestCluster, objects};
use debugger::why::answer::Question;
use model::object::key::Key;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::sync::Arc;
use store::history::index::RocksDbIndex;

const ROUNDS: usize = 3;
/// The forecast's cluster has one node for this many pods.
const NODE_PODS: u32 = 10;
const DEPLOYMENT_PODS: u32 = 50;
/// Small workloads cost `why` more than large ones, because it examines each.
const OUTAGE_DEPLOYMENT_PODS: u32 = 10;

/// Explains the crashing pods of `workload::incident`, whose causes are the log's oldest changes.
/// Only the first round has no view of an earlier one to start from.
pub(super) fn why(past: Past<'_>) -> Result<Value, Failure> {
    let question = Question { object: Some("deployment/web".into()), ..Question::default() };
    let mut measured = Measurement::default();
    let mut suspects = 0;
    for _ in 0..ROUNDS {
        let explain = || debugger::why::explain(past, INCIDENT, &question);
        suspects = timed(&mut measured, || explain().map_err(|status| status.message.clone()))?
            .suspects
            .len();
    }
    let mut row = latencies(&measured);
    row["suspects"] = suspects.into();
    Ok(row)
}

/// Asks `rutter why -A` about a cluster that has lost all of its `pods / 2` nodes, and in which
/// `pods` pods are pending. Then it asks about one of the workloads.
pub(super) fn why_in_outage(pods: u32, index: PathBuf) -> Result<Value, Failure> {
    let nodes = pods / 2;
    let mut cluster = TestCluster::new(nodes as usize);
    for number in 1..=nodes {
        let key = Key::new("nodes", "", &format!("n{number}"));
        cluster.overwrite("system:rutter:control", "", &key, |node| {
            node["status"]["conditions"][0]["status"] = "Unknown".into();
        });
    }
    cluster.settle();
    for number in 0..pods / OUTAGE_DEPLOYMENT_PODS {
        let name = format!("web-{number}");
        let deployment = objects::deployment("default", &name, OUTAGE_DEPLOYMENT_PODS.into());
        cluster.apply("alice", "kubectl", deployment);
        cluster.settle();
    }

    cluster.index_history(Arc::new(RocksDbIndex::new(index)));

    let all = Question { all_namespaces: true, ..Question::default() };
    let one = Question { object: Some("deployment/web-0".into()), ..Question::default() };
    let mut result = json!({"nodes": nodes, "pods": pods});
    for (name, question) in [("cluster", all), ("workload", one)] {
        let mut measured = Measurement::default();
        let mut lines = Vec::new();
        for _ in 0..ROUNDS {
            let explain = || debugger::why::explain(cluster.past(), "default", &question);
            let answer =
                timed(&mut measured, || explain().map_err(|status| status.message.clone()))?;
            lines = vec![answer.headline];
            lines.extend(answer.others.into_iter().map(|other| other.text));
            lines.extend(answer.omissions);
        }
        result[name] = latencies(&measured);
        result[name]["lines"] = lines.into();
    }
    Ok(result)
}

/// Drains a node of a settled cluster with `pods` pods. A forecast reads no history.
pub(super) fn forecast(pods: u32) -> Result<Value, Failure> {
    let nodes = pods / NODE_PODS;
    let mut cluster = TestCluster::new(nodes as usize);
    for number in 0..pods / DEPLOYMENT_PODS {
        let name = format!("web-{number}");
        cluster.apply(
            "alice",
            "kubectl",
            objects::deployment("default", &name, DEPLOYMENT_PODS.into()),
        );
        cluster.settle();
    }

    let mut measured = Measurement::default();
    let mut workloads = 0;
    for node in 1..=ROUNDS {
        let spec = &ForecastSpec::Drain(format!("n{node}"));
        let request = forecast::Request {
            left_out: Vec::new(),
            may_create_pods: true,
            namespace: "default",
            spec,
            writes: Vec::new(),
            is_late: &|| false,
        };
        let drain =
            || forecast::forecast(cluster.past(), request).map_err(|status| status.message.clone());
        workloads = timed(&mut measured, drain)?.workloads.len();
    }
    Ok(json!({"nodes": nodes, "workloads": workloads, "drain": latencies(&measured)}))
}
