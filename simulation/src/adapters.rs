//! Simulated implementations of the interfaces to disk, network, container runtime, volumes and the
//! cloud.
pub mod cloud;
pub mod disk;
pub mod host_faults;
pub mod ingress;
pub mod load;
pub mod machine;
pub(crate) mod manifests;
pub mod network;
pub mod pod_network;
pub mod policies;
pub mod quic;
pub mod runtime;
pub mod services;
pub mod sessions;
pub mod state_file;
pub mod volume_plugin;
pub mod volumes;
pub(crate) mod webhook;

use crate::world::clock::task_time;
use std::cell::Cell;
use std::time::Duration;

/// An agent retries a failed call after about a second, and a node has at most 110 pods.
const FAILURES_A_SECOND_MAX: u32 = 2_000;

thread_local! {
    /// A second of virtual time, and the number of calls that have failed in it.
    static FAILURES: Cell<(u64, u32)> = const { Cell::new((0, 0)) };
}

/// The error of a simulated system call.
///
/// # Panics
/// If calls fail so often that some caller cannot have a backoff. The limit for a livelock is
/// hundreds of times higher.
fn injected(kind: std::io::ErrorKind, text: &str) -> node::system_error::SystemError {
    let now = Duration::from_nanos(task_time()).as_secs();
    let (second, count) = FAILURES.get();
    let count = if second == now { count + 1 } else { 1 };
    FAILURES.set((now, count));
    assert!(count <= FAILURES_A_SECOND_MAX, "a failed call is retried without a pause: {text}");

    std::io::Error::new(kind, text).into()
}
