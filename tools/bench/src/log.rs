//! `rutter-bench log`: writes new keys to the leader of three members without HTTP, optionally
//! compared with three etcd members under the same load. The two systems alternate, and so does
//! their order in a round.
use super::cluster::Cluster;
use super::etcd::Etcd;
use super::measure::{Measurement, median, parse_clients, parse_rounds, ratio, round, summary};
use super::process;
use super::scratch::ScratchDir;
use cli::commands::up::layout::base_port;
use cli::failure::Failure;
use cli::operator;
use control::operator::load_generator::Load;
use control::operator::request::OperatorRequest;
use serde_json::{Value, json};

#[derive(Debug, clap::Args)]
pub(crate) struct LogBench {
    /// Another system to measure under the same load.
    #[arg(long, value_enum)]
    peer: Option<Peer>,
    /// Number of concurrent clients.
    #[arg(long, default_value_t = 64, value_parser = parse_clients)]
    clients: usize,
    /// Size of an object in bytes.
    #[arg(long, default_value_t = 1024)]
    size: usize,
    /// Duration of each round.
    #[arg(long, default_value_t = 5)]
    seconds: u64,
    /// Number of rounds for each system.
    #[arg(long, default_value_t = 3, value_parser = parse_rounds)]
    rounds: usize,
    /// Base port of the temporary cluster.
    #[arg(long, default_value_t = 7443, value_parser = base_port())]
    api_port: u16,
    /// Base port of the etcd members.
    #[arg(long, default_value_t = 7379, value_parser = base_port())]
    etcd_port: u16,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Peer {
    Etcd,
}

/// How many rounds may be repeated because the leader changed.
const REPEATS_MAX: usize = 5;

pub(crate) async fn run(log: &LogBench) -> Result<Value, Failure> {
    let dir = ScratchDir::create()?;
    let etcd = match log.peer {
        Some(Peer::Etcd) => Some(Etcd::start(dir.path(), log.etcd_port).await?),
        None => None,
    };
    let cluster = Cluster::start(&dir.path().join("rutter"), 3, log.api_port).await?;
    let rounds = run_rounds(&cluster, etcd.as_ref(), log).await;
    cluster.stop().await;
    let (ours, peers, dropped) = rounds?;
    let mut result = json!({
        "clients": log.clients, "size": log.size, "members": 3, "rounds_dropped": dropped,
        "rutter": summary(&ours),
    });
    if !peers.is_empty() {
        result["etcd"] = summary(&peers);
        let over = |of: fn(&Measurement, &Measurement) -> f64| {
            round(median(ours.iter().zip(&peers).map(|(ours, peers)| of(ours, peers)).collect()))
        };
        let cpu = |m: &Measurement| m.cpu_us_per_op().unwrap_or(0.0);
        result["cpu_ratio"] =
            round(median(ours.iter().zip(&peers).map(|(a, b)| ratio(cpu(b), cpu(a))).collect()))
                .into();
        result["throughput_ratio"] = over(|a, b| ratio(a.rate(), b.rate())).into();
        result["p99_ratio"] =
            over(|a, b| ratio(b.percentile(99.0) as f64, a.percentile(99.0) as f64)).into();
    }
    Ok(result)
}

type Rounds = (Vec<Measurement>, Vec<Measurement>, usize);

async fn run_rounds(
    cluster: &Cluster,
    etcd: Option<&Etcd>,
    log: &LogBench,
) -> Result<Rounds, Failure> {
    let mut ours = Vec::new();
    let mut peers = Vec::new();
    let mut dropped = 0;
    while ours.len() < log.rounds {
        eprintln!("round {} of {}", ours.len() + 1, log.rounds);
        // Alternate the order, because the first run affects the second.
        let peer_first = ours.len() % 2 == 1;
        let mut peer = None;
        if let (true, Some(etcd)) = (peer_first, etcd) {
            peer = measure_etcd(etcd, log).await?;
        }
        let own = measure_rutter(cluster, log).await?;
        if let (false, Some(etcd)) = (peer_first, etcd) {
            peer = measure_etcd(etcd, log).await?;
        }
        match (own, peer, etcd) {
            (Some(own), Some(peer), _) => {
                ours.push(own);
                peers.push(peer);
            }
            (Some(own), None, None) => ours.push(own),
            _ => {
                dropped += 1;
                eprintln!("the leader changed: repeating the round");
            }
        }
        if dropped > REPEATS_MAX {
            return Err(Failure::new(
                "the leader changes too often",
                "measure on a less busy machine",
            ));
        }
    }
    Ok((ours, peers, dropped))
}

async fn measure_etcd(etcd: &Etcd, log: &LogBench) -> Result<Option<Measurement>, Failure> {
    let Some(before) = etcd.leader().await? else { return Ok(None) };
    let measured = etcd.load(before.0, log.clients, log.size, log.seconds).await?;
    Ok((etcd.leader().await? == Some(before)).then_some(measured))
}

/// The load generator runs inside the leader, so its CPU time counts against Rutter.
async fn measure_rutter(cluster: &Cluster, log: &LogBench) -> Result<Option<Measurement>, Failure> {
    let Some((pid, target)) = cluster.leader().await? else { return Ok(None) };
    let term = operator::status(&target).await?.term;
    let meter = process::CpuMeter::start(&cluster.pids());
    let load = Load {
        clients: log.clients as u64,
        size: log.size as u64,
        seconds: log.seconds,
        objects: None,
        keep: true,
    };
    let answer = operator::call(&target, &OperatorRequest::Load(load)).await?;
    let latencies = answer.get("latencies_us").and_then(Value::as_array);
    let measured = Measurement {
        cpu_us: meter.used_us(),
        latencies_us: latencies.into_iter().flatten().filter_map(Value::as_u64).collect(),
        errors: answer.get("errors").and_then(Value::as_u64).unwrap_or(0),
        error: answer.get("error").and_then(Value::as_str).map(str::to_owned),
        elapsed_us: answer.get("elapsed_us").and_then(Value::as_u64).unwrap_or(0),
    }
    .checked("rutter")?;
    let stayed = cluster.leader().await?.is_some_and(|(now, _)| now == pid)
        && operator::status(&target).await?.term == term;
    Ok(stayed.then_some(measured))
}
