//! The shim: one process for each pod, the parent of its containers. It holds their pipes, writes
//! their logs and records their exit codes, and it outlives the agent. It is single-threaded
//! because it forks, and never talks to the cluster.
mod call;
mod child;
mod connection;
mod console;
mod engine;
mod error;
mod event_loop;
mod log;
mod mount_targets;
mod mount_tree;
mod oci;
mod oci_engine;
mod pause;
mod process;
mod propagation;
pub mod protocol;
mod stdio;
mod users;

pub use pause::reap_forever;

use crate::context::Context as _;
use error::ShimError;
use protocol::{Engine, SandboxRecord};
use rt::IgnoreError as _;
use std::path::{Path, PathBuf};

/// The first argument of a shim's process.
pub const COMMAND: &str = "pod-shim";
/// The exit code of a shim that could not serve its sandbox, and has written why.
pub(crate) const FAILED: i32 = 1;

/// Runs the shim for the sandbox directory in `args`, and returns the exit code when the sandbox
/// stops.
#[must_use]
pub fn main(args: &[String]) -> i32 {
    let Some(dir) = args.first().map(PathBuf::from) else {
        eprintln!("usage: rutter pod-shim DIRECTORY (internal: started by the agent)");
        return 2;
    };
    match run(&dir) {
        Ok(()) => 0,
        Err(error) => {
            eprintln!("pod-shim {}: {error}", dir.display());
            FAILED
        }
    }
}

fn run(dir: &Path) -> Result<(), ShimError> {
    let record: SandboxRecord = protocol::read_file(&dir.join(protocol::SANDBOX_FILE))
        .cannot("read the sandbox's record")?;
    if record.engine == Engine::Oci && record.spec.share_processes {
        pause::protect_executable()?;
    }
    // Close descriptors inherited from the agent's parent, which the shim would otherwise keep
    // open.
    // SAFETY: this process has no open files of its own yet, so no owned descriptor is closed.
    unsafe { nix::libc::close_range(3, u32::MAX, 0) };
    // Leave the agent's session and terminal.
    nix::unistd::setsid().ignore_error("only a leader of its own process group is refused");
    nix::sys::prctl::set_child_subreaper(true).cannot("become a child subreaper")?;
    let _lock = protocol::lock(&dir.join(protocol::LOCK_FILE)).map_err(ShimError::Locked)?;
    let engine = engine::ShimEngine::open(dir, &record)?;
    let listener = protocol::listen(dir).cannot("listen on the shim's socket")?;
    let exits = child::watch_exits().cannot("watch for the exits of children")?;
    // The agent waits for this line and reads no further output.
    println!("ready");
    discard_stdout().cannot("redirect stdout")?;
    event_loop::EventLoop::new(dir.to_owned(), engine, listener, exits).run()
}

/// Redirects stdout to `/dev/null`. Stderr stays connected to the log file.
pub(crate) fn discard_stdout() -> std::io::Result<()> {
    let null = std::fs::OpenOptions::new().write(true).open("/dev/null")?;
    nix::unistd::dup2_stdout(&null)?;
    Ok(())
}
