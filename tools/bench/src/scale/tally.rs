//! What the hollow nodes share with the rest of the benchmark.
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::watch;

#[derive(Default)]
pub(super) struct Count(AtomicU64);

impl Count {
    pub(super) fn add(&self, amount: u64) {
        self.0.fetch_add(amount, Ordering::Relaxed);
    }

    pub(super) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The counts are those of the protocol nodes, since the start.
#[derive(Default)]
pub(super) struct Tally {
    /// Bytes of the frames that they have received.
    pub(super) bytes: Count,
    /// Sessions that have reached their first `Through`, and those of them that have ended.
    pub(super) sessions_synced: Count,
    pub(super) sessions_lost: Count,
    /// The times that a member has sent all objects.
    pub(super) full_syncs: Count,
    pub(super) pods_started: Count,
    pub(super) refused_reports: Count,
    /// Whether the nodes are to send one status after another, and those that were accepted.
    pub(super) is_repeating: watch::Sender<bool>,
    pub(super) repeated_reports: Count,
    /// Whether the pod of the readiness probe is to be unready.
    pub(super) is_unready: watch::Sender<bool>,
    /// The name of the newest pod of the start probe whose status `Running` is committed.
    pub(super) started_probe: watch::Sender<String>,
    /// The first error of each kind, which is printed.
    pub(super) first_refusal: OnceLock<String>,
    pub(super) first_session_error: OnceLock<String>,
}

/// Prints the message, unless `first` has one already. Thousands of nodes may have the same error.
pub(super) fn print_first(first: &OnceLock<String>, message: impl FnOnce() -> String) {
    first.get_or_init(|| {
        let message = message();
        eprintln!("{message} (further messages of this kind are left out)");
        message
    });
}
