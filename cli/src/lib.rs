//! The command line of `rutter`. The public modules serve `rutter-bench` and the tests: the API
//! client, and the processes of a local cluster.
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
// The build for Linux finds the code that no command uses.
#![cfg_attr(not(target_os = "linux"), allow(dead_code))]
#[macro_use]
extern crate rt;

pub mod child;
pub mod client;
pub mod commands;
mod config_file;
mod directory;
mod entry_text;
mod escape;
mod export;
pub mod failure;
pub mod flags;
mod help;
mod home;
pub mod kubeconfig;
mod listing;
mod local_time;
mod log_directory;
mod log_format;
mod manifests;
mod named;
pub mod operator;
mod origin;
mod os;
pub mod output;
mod own_kubeconfig;
pub mod program;
mod redaction;
pub mod replay;
mod stopped;

use crate::commands::{asof, log, manual, simulate, status, token, why};
use crate::flags::{cluster, scope};
use clap::{CommandFactory as _, Parser};
use failure::{Failure, Output};
use log_format::LogFormat;
use std::process::ExitCode;

/// A Kubernetes-compatible cluster manager built on one replicated event log.
#[derive(Debug, Parser)]
#[command(name = "rutter", version, arg_required_else_help = true)]
struct Cli {
    #[command(subcommand)]
    command: Command,
    /// Format of results and errors.
    #[arg(short, long, global = true, value_enum, default_value = "text")]
    output: Output,
    /// Format of the log on standard error. With json, results and errors are JSON too.
    #[arg(long, global = true, value_enum, default_value = "text", env = log_format::VARIABLE)]
    #[arg(alias = "logging-format", value_name = "FORMAT")]
    log_format: LogFormat,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    #[command(flatten)]
    Linux(os::LinuxCommand),
    /// Stops a cluster with its pods: `rutter down --name dev`. --delete also removes its data.
    Down(commands::down::Down),
    /// Lists your clusters on this machine, with their ports.
    Clusters,
    /// Imports, lists or removes the images of this machine's nodes.
    #[command(subcommand)]
    Image(commands::image::Image),
    /// Shows the leader, the health and state hash of each member, and the nodes.
    ///
    /// If the cluster is degraded, it says what to do and exits with 5.
    Status(cluster::ClusterFlags),
    /// Opens the cluster in a browser: its objects, their history, and who changed them.
    ///
    /// The console runs on 127.0.0.1 until Ctrl-C, and acts with the identity of the kubeconfig, so
    /// keep its URL to yourself. With --dir, it also shows a stopped member, a backup, or the
    /// directory of `rutter simulate --log`. Each member serves the same page at /console/, where
    /// it asks for a token.
    Console(commands::console::ConsoleFlags),
    /// Rotates and forgets the keys that encrypt Secrets.
    #[command(subcommand)]
    Secrets(commands::secrets::SecretsCommand),
    /// Prints who changed what, with the old and the new values: `rutter log configmap/web`.
    Log(log::Log),
    /// Prints an object with the author of each field: `rutter blame deployment/web`.
    Blame(commands::blame::BlameFlags),
    /// Prints how the objects differ between two moments: `rutter diff 15m`.
    Diff(commands::diff::Diff),
    /// Prints all that followed from a change, and how long each step took: `rutter trace 1207`.
    Trace(commands::trace::TraceFlags),
    /// Names the present moment for the other commands: `rutter mark before-upgrade`.
    Mark(commands::mark::Mark),
    /// Writes the history as one file for other people: `rutter export --to incident.tar.gz`.
    ///
    /// It conceals the values of Secrets, variables, arguments, ConfigMaps and credential-like
    /// fields, and leaves out the output of containers. Each command that reads the history accepts
    /// the file with --dir.
    Export(commands::export::ExportFlags),
    /// Explains what is wrong with an object, who caused it, and which command repairs it:
    /// `rutter why deployment/web`.
    ///
    /// Without an object, it finds what is unhealthy in the namespace. A name alone is that of a
    /// pod. With a revision, it follows that change back to a person.
    Why(why::Why),
    /// Makes the decisions in the log of a cluster or a backup again, and lists those that this
    /// version would make differently.
    Verify(commands::verify::Verify),
    /// Says what a drain, a lost node, a scaling or a manifest would do, and changes nothing.
    ///
    /// If a problem would begin, such as a loss of data, it exits with 5.
    Forecast(commands::forecast::ForecastFlags),
    /// Applies the objects of files as one change: all of them, or none.
    Apply(commands::transaction::Apply),
    /// Takes back a change, a field, or a whole operation such as a Helm upgrade.
    Undo(commands::transaction::Undo),
    /// Brings back a deleted object or namespace: `rutter restore namespace/shop`.
    Restore(commands::transaction::Restore),
    /// Puts the whole cluster back to a mark, with the files of its volumes: `rutter reset seeded`.
    ///
    /// It shows what will go, and asks first. `rutter reset before-reset` takes it back.
    Reset(commands::transaction::reset::Reset),
    /// Runs a client such as kubectl or k9s against a past state:
    /// `rutter asof 15m -- kubectl get pods`.
    #[command(name = "asof")]
    AsOf(asof::AsOf),
    /// Prints the administrator's kubeconfig, or merges it into your own.
    ///
    /// With --user, it prints a short-lived kubeconfig with one role instead:
    /// `rutter kubeconfig --user assistant -n shop --for 1h`.
    ///
    /// Only root can read the kubeconfig of the systemd service. To merge it into that of another
    /// user: `sudo rutter kubeconfig | rutter kubeconfig --merge --kubeconfig /dev/stdin`.
    Kubeconfig(commands::kubeconfig::Export),
    /// Gives an AI assistant tools that only read, through the Model Context Protocol.
    ///
    /// The assistant's program starts this command, and talks to it on standard input and output.
    /// The tools have the rights of the kubeconfig. With --dir, they also read a recording.
    Mcp(scope::ScopeFlags),
    /// Copies the cluster's log, keys and local volumes into a directory or to S3.
    ///
    /// The copy has all objects with their values, so keep it private. `rutter export` makes a file
    /// for other people.
    Backup(commands::backup::BackupFlags),
    /// Replays the log of a cluster or a backup, and prints the resulting revision and state hash.
    Replay(commands::replay::ReplayFlags),
    /// Runs deterministic simulations of clusters with injected faults.
    Simulate(simulate::Simulate),
    /// Records any Kubernetes cluster for the debugger: `rutter record --to prod`.
    ///
    /// It only reads the cluster, and stores no value of a Secret. Read the recording with --dir,
    /// also while it grows. The same command continues it.
    Record(commands::record::RecordFlags),
    /// Gives a test a cluster, and finds the races of an operator.
    #[command(subcommand)]
    Test(commands::test::TestCommand),
    /// Checks manifests as an API server would, without a cluster: `rutter check deploy/`.
    ///
    /// It reports each error with its file and line, and then exits with 5. With --from, it also
    /// finds changes of immutable fields, and applies the policies and quotas that exist already.
    Check(commands::check::CheckFlags),
    /// Creates a join token for a node or a member.
    Token(token::Token),
    /// Rotates the cluster's certificate authority.
    #[command(subcommand)]
    Authority(commands::authority::AuthorityCommand),
    /// Prints the completion script for a shell: `source <(rutter completion bash)`.
    Completion {
        /// The shell to generate the script for.
        shell: clap_complete::Shell,
    },
    /// Writes the manual pages into a folder.
    Manual {
        /// The folder to write to.
        folder: std::path::PathBuf,
    },
}

fn definition() -> clap::Command {
    os::with_placeholders(Cli::command())
}

/// Runs the command that the arguments of this process name.
pub fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    // The internal commands run without the tokio runtime.
    let code = match arguments.split_first() {
        Some((name, rest)) if name == testbed::supervisor::COMMAND => {
            Some(commands::test::supervise(rest))
        }
        Some((name, rest)) if name == config_file::save::COMMAND => Some(save_settings(rest)),
        Some((name, rest)) => os::run_internal_command(name, rest),
        None => None,
    };
    if let Some(code) = code {
        return ExitCode::from(u8::try_from(code).unwrap_or(1));
    }
    if let Some(code) = commands::test::envtest::run_if_named(&arguments) {
        return code;
    }
    let name = if cluster::is_kubectl_plugin() { "kubectl rutter" } else { "rutter" };
    let definition = help::with_groups(definition()).bin_name(name);
    let arguments = scope::move_behind_subcommands(&definition, &arguments);
    if let Some(failure) = os::refusal(&definition, &arguments) {
        failure.print("rutter", program::requested_output(&arguments));
        return ExitCode::from(failure.code);
    }
    let arguments = match config_file::add_settings(&definition, arguments) {
        Ok(arguments) => arguments,
        Err(failure) => {
            failure.print("rutter", Output::Text);
            return ExitCode::from(failure::EXIT_USAGE);
        }
    };
    let mut cli: Cli = match program::parse(definition, &arguments) {
        Ok(cli) => cli,
        Err(code) => return code,
    };
    let linux_command = match &cli.command {
        Command::Linux(command) => Some(command),
        _ => None,
    };
    // SAFETY: no other thread has started yet.
    unsafe { os::tune_allocator(linux_command) };
    log_format::choose(cli.log_format);
    // A server's standard output ends up in the same log.
    if cli.log_format == LogFormat::Json && cli.output == Output::Text {
        cli.output = Output::Json;
    }
    program::init_logging(match cli.command {
        // Their clusters would flood the output.
        Command::Simulate(_) | Command::Test(_) | Command::Check(_) => "off",
        Command::Record(_) => "warn,openraft=off",
        // The library's warnings repeat the client's messages, which may have a Secret's manifest.
        Command::Mcp(_) => "warn,rmcp=off",
        _ => program::DEFAULT_LOG_FILTER,
    });
    program::run("rutter", cli.output, Box::pin(run(&cli)))
}

/// Returns the exit code.
fn save_settings(arguments: &[String]) -> i32 {
    let Err(failure) = config_file::save::run(&definition(), arguments) else { return 0 };
    failure.print("rutter", Output::Text);
    failure.code.into()
}

async fn run(cli: &Cli) -> Result<(), Failure> {
    match &cli.command {
        Command::Linux(command) => command.run(cli.output).await,
        Command::Down(flags) => commands::down::run(flags, cli.output).await,
        Command::Clusters => commands::clusters::run(cli.output),
        Command::Image(command) => commands::image::run(command, cli.output).await,
        Command::Status(cluster) => status::run(cluster, cli.output).await,
        Command::Console(flags) => commands::console::run(flags, cli.output).await,
        Command::Authority(command) => commands::authority::run(command, cli.output).await,
        Command::Secrets(secrets) => commands::secrets::run(secrets, cli.output).await,
        Command::Log(log) => log::run(log, cli.output).await,
        Command::Blame(blame) => commands::blame::run(blame, cli.output).await,
        Command::Diff(diff) => commands::diff::run(diff, cli.output).await,
        Command::Trace(flags) => commands::trace::run(flags, cli.output).await,
        Command::Mark(mark) => commands::mark::run(mark, cli.output).await,
        Command::Export(flags) => commands::export::run(flags, cli.output).await,
        Command::Why(why) => why::run(why, cli.output).await,
        Command::Verify(verify) => commands::verify::run(verify, cli.output).await,
        Command::Forecast(forecast) => commands::forecast::run(forecast, cli.output).await,
        Command::Apply(apply) => commands::transaction::apply(apply, cli.output).await,
        Command::Undo(undo) => commands::transaction::undo(undo, cli.output).await,
        Command::Restore(restore) => commands::transaction::restore(restore, cli.output).await,
        Command::Reset(reset) => commands::transaction::reset::run(reset, cli.output).await,
        Command::AsOf(asof) => asof::run(asof).await,
        Command::Kubeconfig(export) => commands::kubeconfig::run(export, cli.output).await,
        Command::Mcp(scope) => commands::mcp::run(scope).await,
        Command::Completion { shell } => {
            manual::completion(definition(), *shell, cli.output);
            Ok(())
        }
        Command::Manual { folder } => manual::pages(definition(), folder, cli.output),
        Command::Backup(backup) => commands::backup::run(backup, cli.output).await,
        Command::Replay(replay) => commands::replay::run(replay, cli.output).await,
        Command::Simulate(simulate) => simulate::run(simulate, cli.output),
        Command::Record(flags) => commands::record::run(flags, cli.output).await,
        Command::Test(command) => commands::test::run(command, cli.output).await,
        Command::Check(flags) => commands::check::run(flags, cli.output).await,
        Command::Token(token) => token::run(token, cli.output).await,
    }
}

#[cfg(test)]
mod tests {
    use super::{Cli, help, os, scope};
    use clap::{CommandFactory as _, Parser as _};

    #[test]
    fn the_namespace_and_the_context_may_precede_the_subcommand() {
        for (line, want) in [
            ("-n a log cm/web", "log -n a cm/web"),
            ("--context=c -o json -na log", "-o json log --context=c -na"),
            ("forecast --namespace a scale web 2", "forecast scale --namespace a web 2"),
            ("asof 1m -- kubectl -n a get pods", "asof 1m -- kubectl -n a get pods"),
            ("-n", "-n"),
        ] {
            let words: Vec<String> = line.split(' ').map(String::from).collect();
            assert_eq!(scope::move_behind_subcommands(&Cli::command(), &words).join(" "), want);
        }
    }

    #[test]
    fn the_help_has_each_command_in_one_group() {
        let mut definition = help::with_groups(Cli::command());
        let text = definition.render_help().to_string();
        for command in Cli::command().get_subcommands() {
            let row = format!("\n  {} ", command.get_name());
            assert_eq!(text.matches(&row).count(), 1, "{row}");
        }
        let up = definition.find_subcommand_mut("up").expect("a command").render_help();
        assert!(up.to_string().contains("\nAudit:\n"), "{up}");
    }

    #[test]
    fn each_command_that_needs_linux_has_a_placeholder() {
        use clap::Subcommand as _;
        let real = os::LinuxCommand::augment_subcommands(clap::Command::new("rutter"));
        let names: Vec<&str> = real.get_subcommands().map(clap::Command::get_name).collect();
        assert_eq!(names, [&["up"][..], &os::NEED_LINUX].concat());
    }

    #[test]
    fn the_commands_share_their_flags() {
        for line in [
            "rutter status --context c -o yaml",
            "rutter asof --context c 5m -- true",
            "rutter backup --context c --to d",
            "rutter token --context c",
            "rutter log -f --since 5m",
            "rutter replay --at 1m",
            "rutter record --to d --container-logs --omit events --conceal pods:env.value",
            "rutter record export --dir d --since 1h --audit-log a b --to f",
            "rutter check -n a --from old --from recording new -",
            "rutter apply -f a --dry-run=server",
            "rutter undo --dry-run 7",
            "rutter undo 7 --yes --wait --timeout 1m",
        ] {
            Cli::try_parse_from(line.split(' ')).expect(line);
        }
    }

    #[test]
    fn the_commands_that_why_prints_are_accepted() {
        for line in [
            "rutter undo 7",
            "rutter undo -n shop 7 --force",
            "rutter restore namespace/shop",
            "rutter restore -n shop configmap/web --at 7",
            "rutter why -n shop deployment/web",
            "rutter token --role node",
        ] {
            Cli::try_parse_from(line.split(' ')).expect(line);
        }
    }
}
