//! Samples the CPU and memory usage of the node and its pods, and reports it to the member
//! (kubelet: `/metrics/resource`).
use super::health::with_timeout;
use super::pressure::ResourceMeter;
use crate::runtime::{ContainerStats, Counters, Runtime};
use messages::FromNode;
use model::usage::{Sample, Usage, UsageReport};
use rt::IgnoreError as _;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::mpsc::{self, Receiver, Sender};

/// The usual interval between readings, and the window over which CPU usage is averaged.
const WINDOW: Duration = Duration::from_secs(15);
/// The shortest interval between readings, and the first window of a new container.
const WINDOW_MIN: Duration = Duration::from_secs(2);
/// Older readings do not start a window.
const WINDOW_MAX: Duration = Duration::from_secs(60);

/// The handle of the sampling task, which ends when the handle is dropped.
pub(crate) struct UsageReporter {
    enabled: Arc<AtomicBool>,
    requests: Sender<()>,
}

impl UsageReporter {
    /// Starts the task. It reads nothing until it is enabled.
    pub(crate) fn start(
        runtime: Arc<dyn Runtime>,
        meter: Arc<dyn ResourceMeter>,
        outbox: Sender<FromNode>,
    ) -> Self {
        let enabled = Arc::<AtomicBool>::default();
        let (requests, requested) = mpsc::channel(1);
        rt::spawn_may_block("usage", run(runtime, meter, outbox, enabled.clone(), requested));
        Self { enabled, requests }
    }

    pub(crate) fn set_enabled(&self, enabled: bool) {
        if self.enabled.swap(enabled, Ordering::SeqCst) != enabled {
            self.report_soon();
        }
    }

    /// Requests an early report, because a container has started or the member may be new.
    pub(crate) fn report_soon(&self) {
        self.requests.try_send(()).ignore_error("a report is already requested");
    }
}

/// Reads and reports the usage about once in each `WINDOW`, and earlier on request.
async fn run(
    runtime: Arc<dyn Runtime>,
    meter: Arc<dyn ResourceMeter>,
    outbox: Sender<FromNode>,
    enabled: Arc<AtomicBool>,
    mut requested: Receiver<()>,
) {
    let mut readings = Readings::default();
    let mut pause = WINDOW;
    let mut failing = false;
    while rt::timeout(pause, requested.recv()).await != Some(None) {
        pause = WINDOW - WINDOW_MIN;
        if !enabled.load(Ordering::SeqCst) {
            continue;
        }
        let containers = with_timeout(runtime.stats()).await;
        if let (false, Err(error)) =
            (std::mem::replace(&mut failing, containers.is_err()), &containers)
        {
            tracing::warn!(%error, "reading the usage of containers failed; will retry");
            // After a single failure the member keeps the last report. Later reports have only the
            // node's own usage.
            continue;
        }
        let (report, complete) =
            readings.add(rt::now(), meter.counters(), containers.unwrap_or_default());
        outbox.try_send(FromNode::Usage(report)).ignore_error("the next report replaces this one");
        if !complete {
            pause = Duration::ZERO;
        }
        rt::sleep(WINDOW_MIN).await;
    }
}

/// Recent readings of CPU time by container id, the oldest first. Several are kept, so that an
/// early report for a new container does not shorten the windows of the others.
#[derive(Default)]
struct Readings(VecDeque<(rt::Instant, BTreeMap<String, u64>)>);

/// The id under which the machine's own CPU time is kept.
const MACHINE: &str = "";

impl Readings {
    /// Adds a reading. Returns the report, and whether it is complete: a rate needs two readings.
    fn add(
        &mut self,
        now: rt::Instant,
        machine: Option<Counters>,
        containers: Vec<ContainerStats>,
    ) -> (UsageReport, bool) {
        self.0.retain(|(at, _)| now.since(*at) <= WINDOW_MAX);
        while self.0.get(1).is_some_and(|(at, _)| now.since(*at) >= WINDOW - WINDOW_MIN) {
            self.0.pop_front();
        }
        let node = machine.and_then(|counters| self.sample(now, MACHINE, counters));
        let mut report = UsageReport { node, pods: BTreeMap::new() };
        let mut reading: BTreeMap<_, _> =
            machine.iter().map(|counters| (MACHINE.into(), counters.cpu_nanos)).collect();
        let mut incomplete = Vec::new();
        for ContainerStats { id, pod_uid, name, counters } in containers {
            if let Some(Sample { window, total, .. }) = self.sample(now, &id, counters) {
                let pod = report.pods.entry(pod_uid).or_default();
                pod.window = pod.window.max(window);
                pod.total.cpu = pod.total.cpu.saturating_add(total.cpu);
                pod.total.memory = pod.total.memory.saturating_add(total.memory);
                pod.containers.push((name, total));
            } else {
                incomplete.push(pod_uid);
            }
            reading.insert(id, counters.cpu_nanos);
        }
        self.0.push_back((now, reading));
        // The sum of only some containers would be too low.
        report.pods.retain(|uid, _| !incomplete.contains(uid));
        let complete = incomplete.is_empty() && report.node.is_some() == machine.is_some();
        (report, complete)
    }

    /// Compares `counters` with the oldest reading of `id`. Readings from before a reset of the
    /// counter are skipped.
    fn sample(&self, now: rt::Instant, id: &str, counters: Counters) -> Option<Sample> {
        self.0.iter().find_map(|(at, reading)| {
            let used = counters.cpu_nanos.checked_sub(*reading.get(id)?)?;
            let window = u64::try_from(now.since(*at).as_millis()).ok()?;
            let total = Usage {
                cpu: used.checked_mul(1_000)?.checked_div(window)?,
                memory: counters.memory_bytes,
            };
            Some(Sample { window, total, containers: Vec::new() })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_is_reported_when_each_container_has_two_readings() {
        let mut readings = Readings::default();
        // Takes the CPU milliseconds of each container. Returns the pod's window and millicores.
        let mut add = |second: u64, containers: &[(&str, u64)]| {
            let stats = containers.iter().map(|&(id, millis)| {
                let counters = Counters { cpu_nanos: millis * 1_000_000, memory_bytes: 1 };
                ContainerStats { id: id.into(), pod_uid: "p".into(), name: id.into(), counters }
            });
            let (report, complete) =
                readings.add(rt::Instant(second * 1_000_000_000), None, stats.collect());
            assert_eq!(complete, !report.pods.is_empty());
            report.pods.get("p").map(|pod| (pod.window, pod.total.cpu / 1_000_000))
        };
        assert_eq!(add(0, &[("a", 500)]), None);
        assert_eq!(add(2, &[("a", 1_500)]), Some((2_000, 500)));
        assert_eq!(add(17, &[("a", 3_000)]), Some((15_000, 100)));
        assert_eq!(add(20, &[("a", 3_000), ("b", 0)]), None);
        assert_eq!(
            add(22, &[("a", 3_500), ("b", 2_000)]),
            Some((20_000, 1_100)),
            "a keeps its long window"
        );
        assert_eq!(add(37, &[("a", 10)]), None, "the counter was reset");
        assert_eq!(add(200, &[("a", 20)]), None, "the last reading is too old");
    }
}
