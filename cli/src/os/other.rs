//! The items of the module `linux`, for a system that runs neither members nor nodes.
pub(crate) mod volume_files;

use crate::commands::launch;
use crate::failure::{Failure, Output};
use crate::flags::launch::LaunchFlags;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum ContainerCommand {
    /// Runs a whole cluster in Docker or Podman: `rutter up --name dev --detach`.
    Up(ContainerUp),
}

/// The cluster's own process checks all flags but those of the launch.
#[derive(Debug, clap::Args)]
pub(crate) struct ContainerUp {
    #[command(flatten)]
    launch: LaunchFlags,
    /// Run a registry for this cluster on localhost.
    #[arg(long)]
    local_registry: bool,
    /// Further flags of `rutter up` on Linux.
    #[arg(last = true)]
    flags: Vec<String>,
}

impl ContainerCommand {
    pub(crate) async fn run(&self, output: Output) -> Result<(), Failure> {
        let Self::Up(up) = self;
        launch::run(&up.launch, None, output).await
    }
}

pub(crate) fn run_internal_command(_: &str, _: &[String]) -> Option<i32> {
    None
}

/// The program uses the system's allocator here, because mimalloc needs headers of Apple's SDK.
///
/// # Safety
/// Always safe. The function has the signature of the one for Linux.
pub(crate) unsafe fn tune_allocator(_: Option<&ContainerCommand>) {}
