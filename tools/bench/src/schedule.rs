//! `rutter-bench schedule`: measures how fast three members bind pods. Each case gets a new cluster
//! whose nodes are objects without agents, as in Kubernetes' scheduler benchmark. One client
//! watches the binds.
mod cases;
mod objects;
mod requests;

use super::cluster::Cluster;
use super::measure::{Measurement, ratio, round};
use super::process::CpuMeter;
use super::scratch::ScratchDir;
use cases::{CASES, Case, Method, PODS_PER_NODE};
use clap::builder::PossibleValuesParser;
use cli::client::{ApiClient, Connection};
use cli::commands::up::layout::base_port;
use cli::failure::Failure;
use cli::operator;
use control::controller_manager::timings::DecisionTiming;
use control::operator::request::OperatorRequest;
use futures::future::{Either, select};
use objects::{MEASURED, PRIORITY_CLASS, Shape, namespace_name, node_name};
use requests::{BoundPods, churn, create, create_all, pods_path, settle};
use serde_json::{Value, json};
use std::pin::pin;
use std::time::Duration;

const ALL: &str = "all";
const HTTP2_CONNECTIONS: usize = 4;
/// How long an idle cluster is measured at full size.
const IDLE_MILLIS: usize = 5_000;
/// The time for followers to apply the last entry, whose CPU time must be counted.
const FOLLOWER_LAG: Duration = Duration::from_millis(60);
/// The length and the number of the CPU samples after a set-up.
const BUSY_SAMPLE: Duration = Duration::from_millis(200);
const BUSY_SAMPLES_MAX: usize = 100;

#[derive(Debug, clap::Args)]
pub(crate) struct ScheduleBench {
    /// The cases to run, separated by commas.
    #[arg(long, default_value = CASES[0].name, value_delimiter = ',', value_parser = case_names())]
    case: Vec<String>,
    /// Scales the numbers of nodes and pods down, for a quick test.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u8).range(1..=100))]
    percent: u8,
    /// Base port of the temporary clusters.
    #[arg(long, default_value_t = 8343, value_parser = base_port())]
    api_port: u16,
}

fn case_names() -> PossibleValuesParser {
    PossibleValuesParser::new(CASES.iter().map(|case| case.name).chain([ALL]))
}

/// Returns the results by case. Among several cases, one that fails has the field `error`, and the
/// others still run.
pub(crate) async fn run(bench: &ScheduleBench) -> Result<Value, Failure> {
    let mut results = json!({});
    for case in
        CASES.iter().filter(|case| bench.case.iter().any(|name| name == ALL || name == case.name))
    {
        tracing::info!(case = case.name, "measuring");
        let dir = ScratchDir::create()?;
        let cluster = Cluster::start(&dir.path().join("rutter"), 3, bench.api_port).await?;
        let result = run_case(&cluster, case, bench.percent.into()).await;
        cluster.stop().await;
        results[case.name] = match result {
            Err(failure) if bench.case != [case.name] => json!({"error": failure.to_string()}),
            result => result?,
        };
    }
    Ok(results)
}

async fn run_case(cluster: &Cluster, case: &Case, percent: usize) -> Result<Value, Failure> {
    // The first member founded the cluster, so it leads.
    let client = cluster.target.clone().multiplexed(HTTP2_CONNECTIONS).await?;
    let term = operator::status(&client).await?.term;
    let mut trial = Trial { cluster, case, percent, connection: client.connect().await?, client };
    let empty = if case.method == Method::Idle { trial.idle().await? } else { Value::Null };
    let began = rt::now();
    trial.set_up().await?;
    let set_up = rt::now().since(began);
    let shape = case.measured.0;
    let pods = trial.scaled(case.measured.1);
    let mut result = match case.method {
        Method::Idle => json!({"empty": empty, "full": trial.idle().await?}),
        Method::Release => trial.release(shape, pods).await?,
        Method::Deployment => {
            let path = format!("/apis/apps/v1/namespaces/{MEASURED}/deployments");
            trial.measure_binds(&path, &objects::deployment(shape, pods), pods).await?
        }
    };
    result["nodes"] = trial.scaled(case.nodes).into();
    result["existing_pods"] =
        case.existing.iter().map(|(_, count)| trial.scaled(*count)).sum::<usize>().into();
    result["set_up_seconds"] = round(set_up.as_secs_f64()).into();
    result["elections"] = (operator::status(&trial.client).await?.term - term).into();
    if let Some(threshold) = case.threshold {
        result["upstream_threshold"] = threshold.into();
    }
    Ok(result)
}

/// One case on its cluster.
struct Trial<'a> {
    cluster: &'a Cluster,
    case: &'a Case,
    percent: usize,
    client: ApiClient,
    connection: Connection,
}

impl Trial<'_> {
    fn scaled(&self, count: usize) -> usize {
        (count * self.percent).div_ceil(100)
    }

    /// Creates namespaces, nodes and existing pods.
    async fn set_up(&mut self) -> Result<(), Failure> {
        let case = self.case;
        let nodes = self.scaled(case.nodes);
        let namespaces = self.scaled(case.namespaces);
        for name in (0..namespaces).map(namespace_name).chain([MEASURED.into(), "warm-up".into()]) {
            create(&mut self.connection, "/api/v1/namespaces", &objects::namespace(&name)).await?;
        }
        let class = json!({"metadata": {"name": PRIORITY_CLASS}, "value": 10});
        create(&mut self.connection, "/apis/scheduling.k8s.io/v1/priorityclasses", &class).await?;
        let node = |number: usize| {
            let pods = if number == 0 { case.first_node_pods } else { PODS_PER_NODE };
            let tainted = number < self.scaled(case.tainted_nodes);
            (
                "/api/v1/nodes".into(),
                objects::node(number, number.checked_rem(case.zones), pods, tainted),
            )
        };
        create_all(&self.client, nodes, &node).await?;
        let mut placed = 0;
        for &(shape, count) in case.existing {
            let pod = |number| {
                let mut pod = shape.pod(number);
                if shape != Shape::Gated {
                    pod["spec"]["nodeName"] = node_name((placed + number) % nodes).into();
                }
                (pods_path(&namespace_name(number % namespaces)), pod)
            };
            create_all(&self.client, self.scaled(count), &pod).await?;
            placed += self.scaled(count);
        }
        settle(&mut self.connection).await?;
        self.wait_for_controllers().await;
        // After one bind the scheduler has read the cluster, as in a cluster that is in use.
        create(&mut self.connection, &pods_path("warm-up"), &Shape::Light.pod(0)).await?;
        BoundPods::watch(&mut self.connection, "warm-up").await?.wait(1).await
    }

    /// Waits until the members use less than a quarter of a core. Controllers look at each new node
    /// without writing, and that CPU time belongs to the set-up.
    async fn wait_for_controllers(&self) {
        for _ in 0..BUSY_SAMPLES_MAX {
            let cpu = CpuMeter::start(&self.cluster.pids());
            rt::sleep(BUSY_SAMPLE).await;
            if cpu.used_us().is_none_or(|used| Duration::from_micros(used) < BUSY_SAMPLE / 4) {
                return;
            }
        }
    }

    async fn release(&mut self, shape: Shape, pods: usize) -> Result<Value, Failure> {
        let pod = |number| {
            let mut pod = shape.pod(number);
            pod["spec"]["schedulerName"] = MEASURED.into();
            (pods_path(MEASURED), pod)
        };
        let cpu = CpuMeter::start(&self.cluster.pids());
        let began = rt::now();
        create_all(&self.client, pods, &pod).await?;
        let creation = throughput(pods, rt::now().since(began), &cpu).await;
        let mut result = self
            .measure_binds("/api/v1/namespaces/kube-system/configmaps", &objects::profiles(), pods)
            .await?;
        result["creation"] = creation;
        Ok(result)
    }

    /// Measures from the creation of `trigger` until `pods` pods are bound.
    async fn measure_binds(
        &mut self,
        path: &str,
        trigger: &Value,
        pods: usize,
    ) -> Result<Value, Failure> {
        let bound = BoundPods::watch(&mut self.connection, MEASURED).await?;
        let revision = settle(&mut self.connection).await?;
        let cpu = CpuMeter::start(&self.cluster.pids());
        let began = rt::now();
        create(&mut self.connection, path, trigger).await?;
        match select(pin!(bound.wait(pods)), pin!(churn(&self.client, self.case.churn))).await {
            Either::Left((result, _)) => result?,
            Either::Right((Err(failure), _)) => return Err(failure),
        }
        let binding = throughput(pods, rt::now().since(began), &cpu).await;
        Ok(json!({
            "pods": pods, "binding": binding,
            "decisions": self.decisions(&revision, pods).await?,
        }))
    }

    /// Summarizes the scheduler's decisions after `revision`. The percentiles leave out those
    /// without commands.
    async fn decisions(&self, revision: &str, pods: usize) -> Result<Value, Failure> {
        let mut timings: Vec<DecisionTiming> = Vec::new();
        for member in self.cluster.targets()? {
            let request = OperatorRequest::Decisions { after: revision.parse().ok() };
            let found = operator::call(&member, &request).await?;
            timings.append(&mut serde_json::from_value(found).unwrap_or_default());
        }
        let total: u64 = timings.iter().map(|timing| timing.micros).sum();
        let latencies_us = timings
            .iter()
            .filter(|timing| timing.commands > 0)
            .map(|timing| timing.micros)
            .collect();
        let times = Measurement { latencies_us, ..Measurement::default() };
        Ok(json!({
            "count": times.operations(), "us_per_pod": round(ratio(total as f64, pods as f64)),
            "first_us": times.latencies_us.first(), "p50_us": times.percentile(50.0),
            "p99_us": times.percentile(99.0),
        }))
    }

    /// Measures the share of one core that the members use without requests.
    async fn idle(&mut self) -> Result<Value, Failure> {
        settle(&mut self.connection).await?;
        let meters: Vec<_> =
            self.cluster.pids().into_iter().map(|pid| CpuMeter::start(&[pid])).collect();
        let began = rt::now();
        rt::sleep(Duration::from_millis(self.scaled(IDLE_MILLIS) as u64)).await;
        let used: Vec<u64> = meters.iter().filter_map(CpuMeter::used_us).collect();
        let percent = |used: u64| {
            round(ratio(100.0 * used as f64, rt::now().since(began).as_micros() as f64))
        };
        let busiest = used.iter().copied().max().unwrap_or(0);
        Ok(json!({
            "all_members_percent": percent(used.iter().sum()),
            "busiest_member_percent": percent(busiest),
        }))
    }
}

async fn throughput(pods: usize, took: Duration, cpu: &CpuMeter) -> Value {
    rt::sleep(FOLLOWER_LAG).await;
    json!({
        "milliseconds": round(took.as_secs_f64() * 1e3),
        "pods_per_second": round(ratio(pods as f64, took.as_secs_f64())),
        "cpu_us_per_pod": cpu.used_us().map(|used| round(ratio(used as f64, pods as f64))),
    })
}
