//! The items of the module `linux`, for a system that runs neither members nor nodes.
use crate::failure::{Failure, Output};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum NoCommand {}

impl NoCommand {
    pub(crate) async fn run(&self, _: Output) -> Result<(), Failure> {
        match *self {}
    }
}

pub(crate) fn run_internal_command(_: &str, _: &[String]) -> Option<i32> {
    None
}

/// The program uses the system's allocator here, because mimalloc needs headers of Apple's SDK.
///
/// # Safety
/// Always safe. The function has the signature of the one for Linux.
pub(crate) unsafe fn tune_allocator(_: Option<&NoCommand>) {}
