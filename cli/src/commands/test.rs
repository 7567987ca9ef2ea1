//! `rutter test`: clusters for the tests of other programs.
mod cluster;
mod end_state;
pub(crate) mod envtest;
mod fault;
mod findings;
mod flags;
mod ignore;
mod limits;
mod nodes;
mod proxy;
mod search;
pub(crate) mod supervisor;
mod trial;

use crate::failure::{Failure, Output};
use crate::{child, directory, output};
use api::format::shell;
use cluster::{Preparation, RunningCluster};
use flags::RunFlags;
use serde_json::json;
use std::path::PathBuf;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum TestCommand {
    /// Prints a folder whose programs replace those of envtest:
    /// `KUBEBUILDER_ASSETS=$(rutter test assets) go test ./...`.
    ///
    /// RUTTER_TEST_CONTROLLERS=garbage,namespace switches controllers on, and RUTTER_TEST_KEEP=DIR
    /// keeps the log of each server.
    Assets {
        /// The folder. Default: one in ~/.local/state/rutter.
        #[arg(long, value_name = "DIR")]
        to: Option<PathBuf>,
    },
    /// Runs a command with the KUBECONFIG of a new cluster, whose nodes run no programs:
    /// `rutter test run -- pytest`.
    ///
    /// It exits with the command's code, and keeps the cluster's log if that is not 0. With
    /// --faults, it exits with 5 if it has a finding.
    Run(Box<RunFlags>),
}

pub(crate) async fn run(command: &TestCommand, output: Output) -> Result<(), Failure> {
    match command {
        TestCommand::Assets { to } => {
            let folder = envtest::make_assets(to.as_deref())?;
            output::print(output, &json!({"folder": folder}), |_| {
                format!("{}\n", folder.display())
            });
            Ok(())
        }
        TestCommand::Run(flags) if flags.controller.is_some() => search::run(flags, output).await,
        TestCommand::Run(flags) => run_once(flags, output).await,
    }
}

async fn run_once(flags: &RunFlags, output: Output) -> Result<(), Failure> {
    if let Some(dir) = &flags.save
        && !directory::entries(dir)?.is_empty()
    {
        return Err(Failure::new(format!("{} has files", dir.display()), "choose another --save"));
    }
    let running = RunningCluster::start(flags, &Preparation::read(flags, output).await?).await?;
    let command = supervisor::command(&flags.command, &running.kubeconfig.0)?;
    let result = child::run(&mut child::keep_output_apart(command, output)).await;
    let code = result.as_ref().err().map_or(0, |failure| failure.code);
    let mut log = None;
    if code != 0 {
        let kept = cluster::keep_log(&running.cluster, &flags.keep).await;
        let dir = log.insert(kept.map_err(|failure| failure.with_code(code))?);
        let console = shell::Command::new("rutter console --dir").path(dir);
        eprintln!("The command failed. See what happened: {console}");
    } else if let Some(dir) = &flags.save {
        running.cluster.save(dir).await.map_err(|error| {
            let what = format!("cannot save the cluster in {}: {error}", dir.display());
            Failure::new(what, "choose another --save")
        })?;
        log = Some(dir.clone());
    }
    output::print(output, &json!({"exitCode": code, "log": log}), |_| String::new());
    result
}
