//! The debugger's answers that `rutter-bench history` measures: `why` and a forecast.
use super::timing::{latencies, timed};
use super::workload::INCIDENT;
use crate::measure::Measurement;
use cli::failure::Failure;
use debugger::forecast::{self, ForecastSpec};
use debugger::past::Past;
use debugger::testing::{TestCluster, objects};
use debugger::why::answer::Question;
use serde_json::{Value, json};

const ROUNDS: usize = 3;
/// The forecast's cluster has one node for this many pods.
const NODE_PODS: u32 = 10;
const DEPLOYMENT_PODS: u32 = 50;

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
