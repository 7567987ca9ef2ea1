//! The commands that exist only on Linux, because they run or change members and nodes.
mod allocator;
pub(crate) mod volume_files;

use crate::commands::{cloud, control, fork, ingress, member, node, purge, recover, retire, up};
use crate::failure::{Failure, Output};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum LinuxCommand {
    /// Runs a whole cluster on this machine, or in Docker: `rutter up --name dev --detach`.
    ///
    /// Without --detach, Ctrl-C stops it. The same command resumes it.
    Up(Box<up::Up>),
    /// Runs one control plane member.
    Control(Box<control::Control>),
    /// Runs one worker node.
    Node(Box<node::Node>),
    /// Runs the ingress proxy. The cluster starts it in a pod while an Ingress exists.
    Ingress(ingress::Ingress),
    /// Brings back a cluster that has lost its majority, from a surviving member or a backup.
    Recover(recover::Recover),
    /// Copies a cluster at any moment into a directory for `rutter up`, with hollow nodes.
    Fork(fork::Fork),
    /// Adds, removes, replaces or lists members.
    #[command(subcommand)]
    Member(member::MemberCommand),
    /// Takes a dead machine out of the cluster, and prints the commands for its successor.
    Retire(retire::Retire),
    /// Runs and operates the local cloud, which has zones, machines and load balancers.
    #[command(subcommand)]
    Cloud(cloud::CloudCommand),
    /// Removes the pods, networks and mounts that stopped nodes left on this machine.
    Purge(purge::Purge),
}

impl LinuxCommand {
    pub(crate) async fn run(&self, output: Output) -> Result<(), Failure> {
        match self {
            Self::Up(flags) => up::run(flags, output).await,
            Self::Control(flags) => control::run(flags, output).await,
            Self::Node(flags) => node::run(flags, output).await,
            Self::Ingress(flags) => ingress::run(flags, output).await,
            Self::Recover(flags) => recover::run(flags, output).await,
            Self::Fork(flags) => fork::run(flags, output).await,
            Self::Member(command) => member::run(command, output).await,
            Self::Retire(flags) => retire::run(flags, output).await,
            Self::Cloud(command) => cloud::run(command, output).await,
            Self::Purge(flags) => purge::run(flags, output).await,
        }
    }
}

/// Runs the program that a node has started under this name, and returns its exit code. Returns
/// `None` for any other name. No runtime may exist yet, because the shim forks.
pub(crate) fn run_internal_command(name: &str, arguments: &[String]) -> Option<i32> {
    match name {
        node_linux::shim::COMMAND => Some(node_linux::shim::main(arguments)),
        "pod-pause" => node_linux::shim::reap_forever(),
        "node-dns" => Some(node_linux::dns::server::main(arguments)),
        "hello" => Some(node_linux::hello_server::main(arguments.first().map(String::as_str))),
        _ => None,
    }
}

/// Sets the allocator's options for the command.
///
/// # Safety
/// No other thread may run.
pub(crate) unsafe fn tune_allocator(command: Option<&LinuxCommand>) {
    // The definitions of all commands have needed over 2 MiB, which a server would keep.
    allocator::return_free_memory();
    // SAFETY: the caller is the only thread.
    unsafe {
        match command {
            Some(LinuxCommand::Control(_)) => allocator::return_large_blocks(),
            Some(LinuxCommand::Node(_)) => allocator::purge_at_once(),
            _ => {}
        }
    }
}
