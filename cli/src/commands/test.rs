//! `rutter test`: clusters for the tests of other programs.
pub(crate) mod envtest;
mod flags;
mod inputs;
mod races;

use crate::failure::{Failure, Output};
use crate::flags::scope;
use crate::{child, directory, output};
use api::format::shell;
use flags::RunFlags;
use serde_json::json;
use std::path::PathBuf;
use testbed::cluster::{self, RunningCluster};
use testbed::{TestError, supervisor};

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
        TestCommand::Run(flags) => match &flags.controller {
            Some(controller) => races::run(flags, controller, output).await,
            None => run_once(flags, output).await,
        },
    }
}

/// The internal command that is the parent of a test's command. Returns the exit code.
pub(crate) fn supervise(arguments: &[String]) -> i32 {
    let [parent, program, arguments @ ..] = arguments else { return 1 };
    let Some(end) = supervisor::supervise(parent, program, arguments) else { return 1 };
    let code = end.code.unwrap_or_else(|error| {
        let failure = child::not_started(program, &error);
        failure.print("rutter", Output::Text);
        failure.code.into()
    });
    if let Err(error) = end.cleanup {
        let what = format!("cannot find the processes that {program} has started: {error}");
        Failure::new(what, "install ps, and stop them yourself").print("rutter", Output::Text);
        return code.max(1);
    }
    code
}

impl From<TestError> for Failure {
    fn from(error: TestError) -> Self {
        match error {
            TestError::Failed { what, next } => Self::new(what, next),
            TestError::Api(error) => error.into(),
            TestError::SetupRefused { code, body } => scope::refusal(code, &body),
            TestError::Controller { problem, output } => Self::new(
                format!("the controller {problem}: {}", child::last_line_of(output)),
                "check --controller and --setup, and use --parallel 1 if it needs a fixed port",
            ),
            TestError::OwnProgram(error) => child::not_started("rutter", &error),
            TestError::TemporaryFile(error) => error.into(),
        }
    }
}

async fn run_once(flags: &RunFlags, output: Output) -> Result<(), Failure> {
    if let Some(dir) = &flags.save
        && !directory::entries(dir)?.is_empty()
    {
        return Err(Failure::new(format!("{} has files", dir.display()), "choose another --save"));
    }
    let running = RunningCluster::start(&inputs::read(flags, output).await?).await?;
    let command = supervisor::command(&flags.command, &running.kubeconfig.0)?;
    let result = child::run(&mut child::keep_output_apart(command, output)).await;
    let code = result.as_ref().err().map_or(0, |failure| failure.code);
    let mut log = None;
    if code != 0 {
        let kept = cluster::keep_log(&running.cluster, &flags.keep).await;
        let dir = log.insert(kept.map_err(|error| Failure::from(error).with_code(code))?);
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
