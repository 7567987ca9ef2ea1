//! `rutter-bench api`: runs each operation in its own namespace, as a service account with minimal
//! RBAC permissions.
use super::measure::{Measurement, parse_clients, parse_rounds, summary};
use super::operation::Operation;
use super::server::{BenchServer, find_server};
use super::{api, process, user, watch};
use cli::client::ApiClient;
use cli::failure::Failure;
use cli::flags::cluster::ClusterFlags;
use hyper::Method;
use serde_json::Value;
use std::time::Duration;

#[derive(Debug, clap::Args)]
pub(crate) struct ApiBench {
    #[command(flatten)]
    cluster: ClusterFlags,
    /// Operations to measure, separated by commas. Default: all.
    #[arg(long, value_enum, value_delimiter = ',')]
    operation: Vec<Operation>,
    /// Number of concurrent clients.
    #[arg(long, default_value_t = 64, value_parser = parse_clients)]
    clients: usize,
    /// HTTP version. With 1, each client has its own connection; with 2, clients share
    /// --connections, as in client-go.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=2))]
    http: u8,
    /// Connections that the clients share with --http 2.
    #[arg(long, alias = "conns", default_value_t = 8, value_parser = parse_clients)]
    connections: usize,
    /// Size of an object's JSON in bytes. A pod has at least about 3,500.
    #[arg(long, default_value_t = 1024)]
    size: usize,
    /// Duration of each round.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// Number of rounds.
    #[arg(long, default_value_t = 3, value_parser = parse_rounds)]
    rounds: usize,
    /// Process ids of the server, for measuring CPU time and memory. A local Rutter cluster reports
    /// its own; for other servers, CPU time is read from /metrics.
    #[arg(long, value_delimiter = ',')]
    pids: Vec<u32>,
    /// Number of existing objects for the operations that list.
    #[arg(long, default_value_t = 1000)]
    objects: usize,
    /// Number of watchers for the operation `watch`.
    #[arg(long, default_value_t = 1000, value_parser = parse_clients)]
    watchers: usize,
    /// Changes per second for the operation `watch`.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    rate: u64,
    /// Send requests as the kubeconfig's user instead of a service account.
    #[arg(long)]
    as_admin: bool,
}

/// Timeout for the namespace's default service account to appear.
const ACCOUNT_WAIT: Duration = Duration::from_secs(10);
const ACCOUNT_POLL: Duration = Duration::from_millis(50);

/// Returns `{OPERATION: results}`. Deletes its namespaces, also after a failure.
pub(crate) async fn run(flags: &ApiBench) -> Result<Value, Failure> {
    let server = find_server(&flags.cluster.files()?, &flags.pids).await?;
    let operations =
        if flags.operation.is_empty() { &Operation::ALL[..] } else { &flags.operation };
    let mut all = Value::Object(serde_json::Map::new());
    for operation in operations {
        eprintln!("{}: {} rounds", operation.name(), flags.rounds);
        let namespace = format!("bench-{:x}", rt::random());
        let found = run_operation(flags, &server, *operation, &namespace).await;
        api::remove_namespace(&server.target, &namespace).await;
        all[operation.name()] = found?;
    }
    Ok(all)
}

async fn run_operation(
    flags: &ApiBench,
    server: &BenchServer,
    operation: Operation,
    namespace: &str,
) -> Result<Value, Failure> {
    let mut target = prepare(flags, server, namespace).await?;
    if flags.http == 2 {
        target = target.multiplexed(flags.connections).await?;
    }
    if operation.reads_many() {
        api::fill(&target, namespace, flags.objects, flags.size).await?;
    }
    let mut result = if operation == Operation::Watch {
        run_watch(flags, server, &target, namespace).await?
    } else {
        let load = api::RequestLoad {
            operation,
            clients: flags.clients,
            size: flags.size,
            seconds: flags.seconds,
            namespace: namespace.to_owned(),
            pids: server.pids.clone(),
        };
        let mut rounds = Vec::new();
        for _ in 0..flags.rounds {
            rounds.push(api::run(&target, &server.target, &load).await?);
        }
        let mut result = summary(&rounds);
        result["clients"] = flags.clients.into();
        if operation.reads_many() {
            result["objects"] = flags.objects.into();
        }
        result
    };
    result["http"] = flags.http.into();
    result["size"] = flags.size.into();
    result["resident_bytes"] = server.pids.iter().map(|pid| process::resident(*pid)).max().into();
    Ok(result)
}

/// Creates the namespace and returns a client for the benchmark's user.
async fn prepare(
    flags: &ApiBench,
    server: &BenchServer,
    namespace: &str,
) -> Result<ApiClient, Failure> {
    api::create_namespace(&server.target, namespace).await?;
    let mut connection = server.target.connect().await?;
    let account = format!("/api/v1/namespaces/{namespace}/serviceaccounts/default");
    let started = rt::now();
    while connection.call(Method::GET, &account, None).await?.0 != 200
        && rt::now().since(started) < ACCOUNT_WAIT
    {
        rt::sleep(ACCOUNT_POLL).await;
    }
    if flags.as_admin {
        return Ok(server.target.clone());
    }
    server.with_token(user::create(&server.target, namespace).await?)
}

async fn run_watch(
    flags: &ApiBench,
    server: &BenchServer,
    target: &ApiClient,
    namespace: &str,
) -> Result<Value, Failure> {
    let load = watch::WatchLoad {
        watchers: flags.watchers,
        rate: flags.rate,
        seconds: flags.seconds,
        size: flags.size,
        namespace: namespace.to_owned(),
        pids: server.pids.clone(),
    };
    let mut rounds = Vec::new();
    for _ in 0..flags.rounds {
        rounds.push(watch::run(target, &server.target, &load).await?);
    }
    let grew = rounds.first().and_then(|round| round.resident_per_watcher);
    let rounds: Vec<Measurement> = rounds.into_iter().map(|round| round.measured).collect();
    let mut result = summary(&rounds);
    result["watchers"] = flags.watchers.into();
    result["changes_per_second"] = flags.rate.into();
    result["resident_per_watcher_bytes"] = grew.into();
    Ok(result)
}
