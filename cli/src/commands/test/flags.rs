//! The flags of `rutter test run`.
use clap::builder::PossibleValuesParser;
use clap::{ArgGroup, value_parser};
use control::single::test_cluster::controller_names;
use node::hollow::RunTime;
use std::path::PathBuf;
use std::time::Duration;
use testbed::NODES_MAX;
use testbed::races::{Fault, IgnoreRule};

#[derive(Debug, clap::Args)]
#[command(group(ArgGroup::new("injection").multiple(true).requires("controller")))]
pub(crate) struct RunFlags {
    /// Start with the last objects of this log: one of --save, a recording or its export.
    #[arg(long, value_name = "PATH")]
    pub(super) from: Option<PathBuf>,
    /// If the command succeeds, save the cluster in this new directory, for --from.
    #[arg(long, value_name = "DIR", conflicts_with = "controller")]
    pub(super) save: Option<PathBuf>,
    /// Number of new nodes. Default: those of --nodes-from, or one unless --from has nodes.
    #[arg(long, value_parser = value_parser!(u16).range(0..=NODES_MAX))]
    pub(super) nodes: Option<u16>,
    /// Manifests of Nodes, whose sizes, labels, taints and devices the new nodes take in turn.
    #[arg(long, value_name = "PATH")]
    pub(super) nodes_from: Vec<PathBuf>,
    /// Number of zones over which the new nodes are spread. Default: one.
    #[arg(long, value_parser = value_parser!(u8).range(1..))]
    pub(super) zones: Option<u8>,
    /// How long a pod runs before it succeeds, or `forever`, unless its restart policy is Always.
    /// Default: those of Jobs succeed at once, and others run forever.
    #[arg(long, value_name = "DURATION", value_parser = run_time)]
    pub(super) pods_run_for: Option<RunTime>,
    /// A file or a directory of manifests that are applied first, such as definitions.
    #[arg(long, value_name = "PATH")]
    pub(super) setup: Vec<PathBuf>,
    /// Rutter's controllers that do not run, such as deployment,replica_set.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', hide_possible_values = true)]
    #[arg(value_parser = PossibleValuesParser::new(controller_names()))]
    pub(super) without: Vec<String>,
    /// The directory below which the logs of failed runs are kept.
    #[arg(long, value_name = "DIR", default_value = ".")]
    pub(super) keep: PathBuf,
    /// Repeat the command with one fault at a time, and report the runs that end differently.
    #[arg(long, group = "injection", help_heading = "Faults")]
    pub(super) faults: bool,
    /// Try only this fault, such as lost:create:services:1.
    #[arg(long, value_name = "NAME", group = "injection", help_heading = "Faults")]
    pub(super) fault: Vec<Fault>,
    /// The shell command of the operator. Only its requests get faults.
    #[arg(long, value_name = "COMMAND", requires = "injection", help_heading = "Faults")]
    pub(super) controller: Option<String>,
    /// Do not compare this resource or field, such as jobs, sites:status.attempts or *:status.
    #[arg(long, value_name = "RESOURCE[:FIELD]", requires = "injection", help_heading = "Faults")]
    pub(super) ignore: Vec<IgnoreRule>,
    /// How long the operator has, after the command, to reach the expected state.
    #[arg(long, default_value = "90s", value_parser = duration, help_heading = "Faults")]
    pub(super) settle: Duration,
    /// How long a state must stay to count as the end of a run. The search raises it if the
    /// operator pauses longer without faults.
    #[arg(long, default_value = "5s", value_parser = duration, help_heading = "Faults")]
    pub(super) quiet: Duration,
    /// How long the command may take in each run.
    #[arg(long, default_value = "5m", value_parser = duration, help_heading = "Faults")]
    pub(super) timeout: Duration,
    /// Number of runs at the same time. Most of a run is waiting.
    #[arg(long, default_value_t = 16, value_parser = value_parser!(u8).range(1..))]
    #[arg(help_heading = "Faults")]
    pub(super) parallel: u8,
    /// The test and its arguments.
    #[arg(last = true, required = true)]
    pub(super) command: Vec<String>,
}

fn run_time(text: &str) -> Result<RunTime, &'static str> {
    if text == "forever" {
        return Ok(RunTime::Forever);
    }
    let time = model::duration::parse(text);
    time.map(RunTime::Fixed).ok_or("expected forever, or a duration such as 0s or 2m")
}

fn duration(text: &str) -> Result<Duration, &'static str> {
    let time = model::duration::parse(text).filter(|time| !time.is_zero());
    time.ok_or("expected a duration such as 30s or 2m")
}
