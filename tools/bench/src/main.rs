//! `rutter-bench`: benchmarks of the log, the API, watches, DNS, scheduling, failover, state
//! size, history and large clusters. They report numbers and have no pass or fail result.
#[macro_use]
extern crate rt;

mod api;
mod api_suite;
mod cluster;
mod dns;
mod etcd;
mod failover;
mod history;
mod log;
mod measure;
mod measured;
mod operation;
mod process;
mod scale;
mod schedule;
mod scratch;
mod server;
mod server_cpu;
mod state;
mod user;
mod watch;

use clap::CommandFactory as _;
use cli::commands::up::layout::base_port;
use cli::failure::{Failure, Output};
use cli::replay::{self, Replay};
use cli::{output, program};
use cluster::Cluster;
use futures::future::{Either, select};
use scratch::ScratchDir;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::ExitCode;
use tokio::signal::unix::{SignalKind, signal};

/// Runs the benchmarks of Rutter.
#[derive(Debug, clap::Parser)]
#[command(name = "rutter-bench", version, arg_required_else_help = true)]
struct CommandLine {
    #[command(subcommand)]
    bench: Bench,
    /// The rutter program that runs members, nodes and DNS servers. Default: the one beside this
    /// program.
    #[arg(long, global = true)]
    program: Option<PathBuf>,
    /// Format of results and errors.
    #[arg(short, long, global = true, value_enum, default_value = "text")]
    output: Output,
}

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Bench {
    /// Measures writes to the log of three members, without HTTP; optionally compared with etcd.
    Log(log::LogBench),
    /// Measures requests and watches against any Kubernetes API server.
    Api(api_suite::ApiBench),
    /// Measures queries to one node's DNS server.
    Dns(dns::Dns),
    /// Measures the scheduler of three members, in the cases of Kubernetes' scheduler benchmark and
    /// some more.
    Schedule(schedule::ScheduleBench),
    /// Kills members repeatedly under load, and reports write pauses and any lost writes or events.
    Failover(Failover),
    /// Measures memory, disk use and restart time with many objects.
    State(State),
    /// Measures reads of the past in a long log, and the size and the CPU time of its index.
    History(history::HistoryBench),
    /// Measures three members with up to 5,000 hollow nodes, their pods and their Services.
    Scale(scale::ScaleBench),
}

#[derive(Debug, clap::Args)]
pub(crate) struct State {
    /// Number of objects to create.
    #[arg(long, default_value_t = 100_000)]
    objects: usize,
    /// Size of an object in bytes.
    #[arg(long, default_value_t = 1024)]
    size: usize,
    /// Base port of the temporary cluster.
    #[arg(long, default_value_t = 8043, value_parser = base_port())]
    api_port: u16,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Failover {
    /// Number of kills.
    #[arg(long, default_value_t = 20)]
    kills: usize,
    /// Which member to kill.
    #[arg(long, value_enum, default_value = "leader")]
    victim: failover::Victim,
    /// Number of concurrent writers.
    #[arg(long, default_value_t = 16)]
    writers: usize,
    /// Size of an object in bytes.
    #[arg(long, default_value_t = 1024)]
    size: usize,
    /// Base port of the temporary cluster.
    #[arg(long, default_value_t = 7743, value_parser = base_port())]
    api_port: u16,
}

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let line: CommandLine = match program::parse(CommandLine::command(), &arguments) {
        Ok(line) => line,
        Err(code) => return code,
    };

    // Hollow nodes would flood the output.
    let has_hollow_nodes = matches!(line.bench, Bench::Scale(_));
    program::init_logging(if has_hollow_nodes { "off" } else { program::DEFAULT_LOG_FILTER });
    program::run("rutter-bench", line.output, Box::pin(run(&line)))
}

async fn run(line: &CommandLine) -> Result<(), Failure> {
    let bench = &line.bench;
    if let Some(path) = &line.program {
        measured::choose(path)?;
    }

    // Dropping the benchmark stops its processes and removes its directory.
    let interrupted = rt::race(program::stopped(), terminal_closed());
    let Either::Right((result, _)) = select(pin!(interrupted), pin!(measure(bench))).await else {
        return Err(Failure::new("the benchmark was interrupted", "run it again to get a result"));
    };

    let result = result?;
    let text = if matches!(bench, Bench::Scale(_)) { scale::text } else { table };
    output::print(line.output, &result, text);
    match result["stopped"].as_str() {
        Some(why) => Err(Failure::new(
            format!("the run stopped in {why}"),
            "raise --patience or choose a smaller size; --logs keeps the members' logs",
        )),
        None => Ok(()),
    }
}

/// Waits for SIGHUP, unless this process was started to ignore it, as by `nohup`.
async fn terminal_closed() {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    // SIGHUP is the lowest bit.
    let ignored = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    if ignored.is_some_and(|mask| mask & 1 == 0)
        && let Ok(mut hangup) = signal(SignalKind::hangup())
    {
        hangup.recv().await;
    } else {
        std::future::pending::<()>().await;
    }
}

async fn measure(bench: &Bench) -> Result<Value, Failure> {
    match bench {
        Bench::Log(log) => log::run(log).await,
        Bench::Api(loads) => api_suite::run(loads).await,
        Bench::Dns(dns) => dns::run(dns).await,
        Bench::Schedule(cases) => schedule::run(cases).await,
        Bench::Failover(failover) => run_failover(failover).await,
        Bench::State(state) => run_state(state).await,
        Bench::History(history) => history::run(history).await,
        Bench::Scale(scale) => scale::run(scale).await,
    }
}

async fn run_failover(bench: &Failover) -> Result<Value, Failure> {
    let dir = ScratchDir::create()?;
    let home = dir.path().join("rutter");
    let mut cluster = Cluster::start(&home, 3, bench.api_port).await?;
    let trial = failover::FailoverConfig {
        kills: bench.kills,
        victim: bench.victim,
        writers: bench.writers,
        size: bench.size,
    };
    let result = failover::run(&mut cluster, &trial).await;
    cluster.stop().await;
    let mut result = result?;
    result["replays_equal"] = replays_equal(&home)?.into();
    Ok(result)
}

/// Whether replaying each stopped member's log up to the same revision gives the same state hash.
fn replays_equal(home: &Path) -> Result<bool, Failure> {
    let replayed = |to: Option<u64>| {
        let each = (1..=3).map(|number| {
            let dir = home.join(format!("members/m{number}"));
            replay::replay(&Replay { dir, to, entries: false }, &mut |_| ())
        });
        each.collect::<Result<Vec<Value>, Failure>>()
    };
    // A follower that stopped first may not know that the last entries are committed.
    let shortest = replayed(None)?.iter().filter_map(|found| found["revision"].as_u64()).min();
    Ok(replayed(shortest)?.windows(2).all(|pair| pair[0]["hash"] == pair[1]["hash"]))
}

async fn run_state(bench: &State) -> Result<Value, Failure> {
    let dir = ScratchDir::create()?;
    let home = dir.path().join("rutter");
    let mut cluster = Cluster::start(&home, 1, bench.api_port).await?;
    let result = state::run(&mut cluster, &home, bench.objects, bench.size).await;
    cluster.stop().await;
    result
}

/// Formats JSON with one field per line, indenting nested objects.
fn table(value: &Value) -> String {
    let mut text = String::new();
    for (name, field) in value.as_object().into_iter().flatten() {
        match field {
            Value::Object(_) => {
                let inner = table(field);
                text += &format!(
                    "{name}\n{}",
                    inner.lines().map(|line| format!("  {line}\n")).collect::<String>()
                );
            }
            field => text += &format!("{name:<20} {field}\n"),
        }
    }
    text
}
