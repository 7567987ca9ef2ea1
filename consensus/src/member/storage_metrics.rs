//! The metrics and problems of a member's disk, history and limits.
use crate::raft::state_machine::SnapshotStore;
use crate::state::MemberState;
use crate::state::disk_alarms::DiskLevel;
use rt::monitor::{Metric, Registration, Report};
use std::sync::Arc;
use store::log::Log;

const DISK_FREE: Metric = Metric::gauge("rutter_disk_free_bytes", "Free bytes on the log's disk.");
const DISK_SIZE: Metric = Metric::gauge("rutter_disk_size_bytes", "The size of the log's disk.");
const DISK_FULL: Metric = Metric::gauge(
    "rutter_disk_full",
    "1 if the log's disk is full, and 2 if more than half of the reserve is used.",
);
const CHECKPOINT_AGE: Metric = Metric::gauge(
    "rutter_checkpoint_age_seconds",
    "The time from the newest saved checkpoint to the newest entry.",
);
const DAMAGED_ENTRIES: Metric = Metric::gauge(
    "rutter_history_damaged_entries",
    "Retained entries that cannot be read, and that no other member has sent again.",
);
const INDEXED_REVISION: Metric = Metric::gauge(
    "rutter_history_indexed_revision",
    "The newest revision in the history index, or 0 while that cannot be used.",
);
const INDEX_READS: Metric =
    Metric::counter("rutter_history_index_reads_total", "Reads that the history index answered.");
const STATE_SIZE: Metric = Metric::gauge("rutter_state_size_bytes", "Bytes of all objects.");
const STATE_LIMIT: Metric =
    Metric::gauge("rutter_state_limit_bytes", "The limit of --state-bytes, if there is one.");
const NAMESPACE_SIZE: Metric = Metric::gauge(
    "rutter_largest_namespace_size_bytes",
    "Bytes of the objects of the largest namespace.",
);
const NAMESPACE_LIMIT: Metric = Metric::gauge(
    "rutter_namespace_limit_bytes",
    "The limit of --namespace-bytes, if there is one.",
);
const REFUSED_WRITES: Metric = Metric::counter(
    "rutter_writes_refused_for_space_total",
    "Commands that this member refused because of a full disk or a limit on the state.",
);

/// Adds the metrics of storage to the member's monitor, until the result is dropped.
pub(crate) fn register(
    shared: &Arc<MemberState>,
    log: &Log,
    snapshots: &SnapshotStore,
) -> Registration {
    let state = shared.clone();
    let log = log.clone();
    let snapshots = snapshots.clone();
    shared.metrics.monitor.register(move |report| {
        report_disk(report, &state, &log);
        report_sizes(report, &state);
        let age_ms = state.published.view().time().0.saturating_sub(snapshots.saved_time().0);
        report.count(&CHECKPOINT_AGE, &[], age_ms / 1_000);

        let index = snapshots.history.index_status();
        report.count(&INDEXED_REVISION, &[], index.revisions.map_or(0, |(_, newest)| newest.0));
        report.count(&INDEX_READS, &[], index.answers);

        let damaged: u64 = log.reader().missing().iter().map(|lost| lost.end - lost.start).sum();
        report.count(&DAMAGED_ENTRIES, &[], damaged);
        if damaged > 0 {
            report.notice(format!("{damaged} old entries of the log are damaged; check the disk"));
        }
    })
}

fn report_disk(report: &mut Report, shared: &MemberState, log: &Log) {
    let disk = log.space().disk;
    optional(report, &DISK_FREE, disk.map(|disk| disk.free_bytes));
    optional(report, &DISK_SIZE, disk.map(|disk| disk.total_bytes));

    let level = shared.disk_alarms.own();
    report.count(&DISK_FULL, &[], level as u64);
    if level != DiskLevel::Available {
        report.problem(
            "disk-full",
            "the disk of its log is full",
            "free space on that disk; all writes resume by themselves",
        );
    }
}

fn report_sizes(report: &mut Report, shared: &MemberState) {
    let bytes = shared.sizes.total_bytes();
    let limits = shared.sizes.limits;
    report.count(&STATE_SIZE, &[], bytes);
    optional(report, &STATE_LIMIT, limits.state_bytes);
    report.count(&REFUSED_WRITES, &[], shared.sizes.refused_writes());
    if let Some(limit) = limits.state_bytes.filter(|limit| is_near(bytes, *limit)) {
        report.problem(
            "state-limit",
            format!("the objects have {bytes} bytes, of {limit} allowed"),
            "delete objects, or raise --state-bytes on all members",
        );
    }

    let (name, bytes) = shared.sizes.largest_namespace().unwrap_or_default();
    report.count(&NAMESPACE_SIZE, &[], bytes);
    optional(report, &NAMESPACE_LIMIT, limits.namespace_bytes);
    if let Some(limit) = limits.namespace_bytes.filter(|limit| is_near(bytes, *limit)) {
        report.notice(format!("namespace {name} has {bytes} bytes of objects, of {limit} allowed"));
    }
    if let Some(reason) = shared.sizes.recent_refusal() {
        report.notice(format!("writes were refused, so Events of pods may be missing: {reason}"));
    }
}

/// Whether `bytes` is at least 95 % of `limit`. Writes are refused before they would exceed a
/// limit, so the limit itself is never reached.
fn is_near(bytes: u64, limit: u64) -> bool {
    bytes >= limit - limit / 20
}

fn optional(report: &mut Report, metric: &Metric, value: Option<u64>) {
    match value {
        Some(value) => report.count(metric, &[], value),
        None => report.declare(metric),
    }
}
