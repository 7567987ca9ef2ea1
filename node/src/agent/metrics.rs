//! What the agent counts while it works, under the kubelet's names (`pkg/kubelet/metrics`), so that
//! the usual alerts and dashboards have their input.
//!
//! The work is divided differently from a kubelet's. `kubelet_pleg_relist_duration_seconds` times
//! the listing of one pod, and `kubelet_pod_worker_duration_seconds` one step of its start. The
//! operation `pull_image` also counts an image that is present, and `volume_mount` is the setup of
//! all volumes of a pod.
use super::signal::{Pressure, Signal};
use crate::pod::plan::Action;
use model::revision::Millis;
use parking_lot::Mutex;
use rt::monitor::{Metric, Monitor, Report};
use std::sync::Arc;
use std::time::Duration;

/// The version in the Node's status and in the metrics.
pub(super) const KUBELET_VERSION: &str = "v1.36.0-rutter";

/// The buckets reach beyond the thresholds of the usual alerts, which are 10 and 60 seconds.
const BOUNDS_MS: [u64; 13] =
    [5, 25, 50, 100, 250, 500, 1_000, 2_500, 10_000, 30_000, 60_000, 120_000, 600_000];

const OPERATIONS: Metric =
    Metric::counter("kubelet_runtime_operations_total", "Actions on sandboxes and containers.");
const OPERATION_ERRORS: Metric =
    Metric::counter("kubelet_runtime_operations_errors_total", "Such actions that have failed.");
const OPERATION_DURATION: Metric =
    histogram("kubelet_runtime_operations_duration_seconds", "The time of such an action.");
const STORAGE_DURATION: Metric =
    histogram("storage_operation_duration_seconds", "The time for all volumes of a pod.");
const STORAGE_ERRORS: Metric =
    Metric::counter("storage_operation_errors_total", "Failures to mount or unmount volumes.");
const WORKER_DURATION: Metric =
    histogram("kubelet_pod_worker_duration_seconds", "The time of one step of a pod's start.");
const START_DURATION: Metric =
    histogram("kubelet_pod_start_duration_seconds", "The time that a pod is Pending on the node.");
const LISTING_DURATION: Metric =
    histogram("kubelet_pleg_relist_duration_seconds", "The time to list a pod's containers.");
const CERTIFICATE_LIFETIME: Metric = Metric::gauge(
    "kubelet_certificate_manager_client_ttl_seconds",
    "The time until the node's certificate expires.",
);
const RENEWAL_ERRORS: Metric = Metric::counter(
    "kubelet_certificate_manager_client_expiration_renew_errors",
    "Failures to check or renew the node's certificate.",
);
const EVICTIONS: Metric = Metric::counter("kubelet_evictions", "Pods that the node has evicted.");
const REMOVED_IMAGES: Metric =
    Metric::counter("kubelet_image_garbage_collected_total", "Images removed for lack of space.");
const PRESSURE: Metric = Metric::gauge("rutter_node_pressure", "1 while a resource is short.");

/// The counters of one agent. Clones share them, and no call blocks. The default counts nothing,
/// for hollow and simulated nodes, which nobody scrapes.
#[derive(Clone, Default)]
pub struct AgentMetrics {
    monitor: Option<Monitor>,
    certificate_expiry: Arc<Mutex<Option<Millis>>>,
}

impl AgentMetrics {
    /// Returns metrics that count.
    #[must_use]
    pub fn enabled() -> Self {
        let metrics = Self { monitor: Some(Monitor::default()), ..Self::default() };
        // `increase` does not see the first step of a series that did not exist at 0.
        for signal in Signal::ALL {
            metrics.add(&EVICTIONS, &[("eviction_signal", signal.name())], 0);
        }
        metrics.add(&REMOVED_IMAGES, &[("reason", "space")], 0);
        metrics.add(&RENEWAL_ERRORS, &[], 0);
        metrics.set_pressures(&[]);
        metrics
    }

    /// Reads all values.
    #[must_use]
    pub fn report(&self) -> Report {
        let mut report = self.monitor.as_ref().map(Monitor::report).unwrap_or_default();
        if let Some(expiry) = *self.certificate_expiry.lock() {
            report.count(&CERTIFICATE_LIFETIME, &[], expiry.since(rt::wall()).as_secs());
        }
        report.build_info(KUBELET_VERSION);
        report
    }

    pub(super) fn count_action(&self, action: &Action, took: Duration, has_failed: bool) {
        let operation = match action {
            Action::Volumes => "volume_mount",
            Action::ReleaseVolumes => "volume_unmount",
            Action::RunSandbox { .. } => "run_podsandbox",
            Action::Image { .. } => "pull_image",
            Action::Start { .. } => "start_container",
            Action::Stop { .. } => "stop_container",
            Action::Resize { .. } => "update_container",
            Action::Discard { .. } => "remove_container",
            Action::StopSandbox { .. } => "stop_podsandbox",
            Action::RemoveSandbox { .. } | Action::RemoveData | Action::Remove => {
                "remove_podsandbox"
            }
            // Their time and their failures are the workload's own.
            Action::Probe { .. } | Action::PreStop { .. } => return,
        };
        if matches!(action, Action::Volumes | Action::ReleaseVolumes) {
            let labels = [("operation_name", operation)];
            self.observe(&STORAGE_DURATION, &labels, took);
            self.add(&STORAGE_ERRORS, &labels, has_failed.into());
        } else {
            let labels = [("operation_type", operation)];
            self.observe(&OPERATION_DURATION, &labels, took);
            self.add(&OPERATIONS, &labels, 1);
            self.add(&OPERATION_ERRORS, &labels, has_failed.into());
        }

        if matches!(
            action,
            Action::Volumes
                | Action::RunSandbox { .. }
                | Action::Image { .. }
                | Action::Start { .. }
        ) {
            self.observe(&WORKER_DURATION, &[("operation_type", "create")], took);
        }
    }

    pub(super) fn count_pod_start(&self, took: Duration) {
        self.observe(&START_DURATION, &[], took);
    }

    pub(super) fn count_listing(&self, took: Duration) {
        self.observe(&LISTING_DURATION, &[], took);
    }

    pub(super) fn count_eviction(&self, signal: Signal) {
        self.add(&EVICTIONS, &[("eviction_signal", signal.name())], 1);
    }

    pub(super) fn count_image_removal(&self) {
        self.add(&REMOVED_IMAGES, &[("reason", "space")], 1);
    }

    pub(super) fn count_renewal_error(&self) {
        self.add(&RENEWAL_ERRORS, &[], 1);
    }

    pub(super) fn set_certificate(&self, certificate_pem: &str) {
        *self.certificate_expiry.lock() = pki::renewal::expires(certificate_pem);
    }

    pub(super) fn set_pressures(&self, active: &[Pressure]) {
        let Some(monitor) = &self.monitor else { return };
        for pressure in Pressure::ALL {
            let series = monitor.series(&PRESSURE, &[("condition", pressure.condition())]);
            series.set(active.contains(&pressure).into());
        }
    }

    fn add(&self, metric: &Metric, labels: &[(&str, &str)], amount: u64) {
        if let Some(monitor) = &self.monitor {
            monitor.series(metric, labels).add(amount);
        }
    }

    fn observe(&self, metric: &Metric, labels: &[(&str, &str)], duration: Duration) {
        if let Some(monitor) = &self.monitor {
            monitor.series(metric, labels).observe(duration);
        }
    }
}

const fn histogram(name: &'static str, help: &'static str) -> Metric {
    Metric::histogram_with_bounds(name, help, &BOUNDS_MS)
}
