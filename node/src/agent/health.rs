//! Periodic checks for the Node's status: runtime health, resource pressure and the list of images.
//! Each check has its own task, so a check that hangs delays neither the others nor the sync loop.
use super::pressure::{Pressure, PressureTracker, Reading, ResourceMeter};
use super::resource_settings::ResourceSettings;
use crate::limits::{
    HEALTH_CHECK_EVERY, HEALTH_CHECK_WAIT, HEALTH_FAILURES_MAX, LIST_TIMEOUT, NODE_STATUS_EVERY,
    PRESSURE_CHECK_EVERY,
};
use crate::network::checks::PathState;
use crate::runtime::{ImageInfo, Runtime, RuntimeError};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::{self, Receiver, Sender};

/// No pod has this uid, so listing it is cheap however many pods run.
const UNUSED_UID: &str = "health-check";

/// The result of one check.
pub(crate) enum HealthUpdate {
    Runtime(Result<(), RuntimeError>),
    /// A new result of [`Runtime::start_problem`].
    StartProblem(Option<String>),
    Paths(PathState),
    ClosedPorts(Option<String>),
    Resources(Reading),
    Images(Vec<ImageInfo>),
}

/// The latest results of all checks.
#[derive(Debug, Default)]
pub(crate) struct NodeHealth {
    /// The message of the `Ready` condition while the runtime is down.
    pub(crate) runtime_down: Option<String>,
    /// The message of the `Ready` condition while no pod can start.
    pub(crate) start_problem: Option<String>,
    pub(crate) paths: PathState,
    /// The message of the condition about the ports that the machine's firewall closes.
    pub(crate) closed_ports: Option<String>,
    pub(crate) pressures: Vec<Pressure>,
    /// `None` until the runtime has listed them.
    pub(crate) images: Option<Vec<ImageInfo>>,
    /// Consecutive failed runtime checks.
    failures: u32,
}

impl NodeHealth {
    /// Records the result of a check. Returns whether the Node's status has changed.
    pub(crate) fn apply(&mut self, update: HealthUpdate) -> bool {
        match update {
            HealthUpdate::Runtime(Ok(())) => {
                self.failures = 0;
                let recovered = self.runtime_down.take().is_some();
                if recovered {
                    tracing::info!("the container runtime answers again; the node accepts pods");
                }
                recovered
            }
            HealthUpdate::Runtime(Err(error)) => {
                self.failures = self.failures.saturating_add(1);
                let went_down = self.failures == HEALTH_FAILURES_MAX;
                if went_down {
                    tracing::error!(
                        %error,
                        "the container runtime is down; the node is NotReady until it answers"
                    );
                    self.runtime_down = Some(format!("container runtime is down: {error}"));
                }
                went_down
            }
            HealthUpdate::StartProblem(problem) => {
                self.start_problem = problem.map(|problem| format!("no pod can start: {problem}"));
                true
            }
            HealthUpdate::Paths(paths) => std::mem::replace(&mut self.paths, paths) != self.paths,
            HealthUpdate::ClosedPorts(ports) => {
                std::mem::replace(&mut self.closed_ports, ports) != self.closed_ports
            }
            HealthUpdate::Resources(Reading { pressures, .. }) => {
                std::mem::replace(&mut self.pressures, pressures) != self.pressures
            }
            HealthUpdate::Images(images) => self.images.replace(images) != self.images,
        }
    }
}

/// Starts the checks. They stop when `send` returns false. A message to the returned channel lists
/// the images again.
pub(crate) fn start_checks(
    runtime: &Arc<dyn Runtime>,
    meter: Arc<dyn ResourceMeter>,
    settings: ResourceSettings,
    send: impl Fn(HealthUpdate) -> bool + Clone + Send + 'static,
) -> Sender<()> {
    let (relist, requests) = mpsc::channel(1);
    // This precedes the first registration, so that such a node is never Ready.
    let problem = runtime.start_problem();
    if problem.is_some() {
        send(HealthUpdate::StartProblem(problem.clone()));
    }
    rt::spawn("runtime health", check_runtime(runtime.clone(), problem, send.clone()));
    rt::spawn_may_block("resource pressure", check_pressure(meter, settings, send.clone()));
    rt::spawn_may_block("image listing", list_images(runtime.clone(), requests, send));
    relist
}

/// Cancels a listing after `LIST_TIMEOUT`, so that one lost call does not prevent all later ones.
pub(crate) async fn with_timeout<T>(
    listing: impl Future<Output = Result<T, RuntimeError>>,
) -> Result<T, RuntimeError> {
    rt::timeout(LIST_TIMEOUT, listing).await.ok_or_else(|| no_answer(LIST_TIMEOUT))?
}

fn no_answer(timeout: Duration) -> RuntimeError {
    RuntimeError::Failed(format!("no answer within {} s", timeout.as_secs()))
}

/// Checks periodically that the runtime answers, and that it can start pods.
async fn check_runtime(
    runtime: Arc<dyn Runtime>,
    mut reported_problem: Option<String>,
    send: impl Fn(HealthUpdate) -> bool,
) {
    // A call that blocks in the kernel cannot be cancelled. The next check waits for it again and
    // does not block another thread.
    let mut unanswered = None;
    loop {
        let mut call = unanswered.take().unwrap_or_else(|| {
            let runtime = runtime.clone();
            rt::spawn_may_block("runtime check", async move {
                with_timeout(runtime.list(Some(UNUSED_UID))).await
            })
        });
        let result = match rt::timeout(HEALTH_CHECK_WAIT, &mut call).await {
            Some(Ok(listing)) => listing.map(drop),
            Some(Err(_)) => Err(RuntimeError::Failed("the check was aborted".into())),
            None => {
                unanswered = Some(call);
                Err(no_answer(HEALTH_CHECK_WAIT))
            }
        };
        if !send(HealthUpdate::Runtime(result)) {
            return;
        }
        let changed = runtime.start_problem_changed();
        let problem = runtime.start_problem();
        if problem != reported_problem {
            send(HealthUpdate::StartProblem(problem.clone()));
            reported_problem = problem;
        }
        rt::timeout(HEALTH_CHECK_EVERY, changed).await;
    }
}

/// Measures the free resources periodically. During a shortage it sends every reading, because the
/// readings drive the eviction manager.
async fn check_pressure(
    meter: Arc<dyn ResourceMeter>,
    settings: ResourceSettings,
    send: impl Fn(HealthUpdate) -> bool,
) {
    let mut tracker = PressureTracker::default();
    let mut last = Reading::default();
    let mut sent_at = rt::now();
    loop {
        let reading = tracker.update(&meter.measure(), &settings, rt::now());
        // An unchanged reading is sent now and then, only to find out whether the loop has ended.
        let is_overdue = rt::now().since(sent_at) >= HEALTH_CHECK_EVERY;
        if reading != last || !reading.shortages.is_empty() || is_overdue {
            meter.metrics().set_pressures(&reading.pressures);
            if !send(HealthUpdate::Resources(reading.clone())) {
                return;
            }
            last = reading;
            sent_at = rt::now();
        }
        rt::sleep(PRESSURE_CHECK_EVERY).await;
    }
}

async fn list_images(
    runtime: Arc<dyn Runtime>,
    mut requests: Receiver<()>,
    send: impl Fn(HealthUpdate) -> bool,
) {
    loop {
        match with_timeout(runtime.images()).await {
            Ok(images) => {
                send(HealthUpdate::Images(images));
            }
            Err(error) => tracing::warn!(
                %error,
                "listing images failed; the Node keeps its old list until the retry"
            ),
        }
        if rt::timeout(NODE_STATUS_EVERY, requests.recv()).await == Some(None) {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_consecutive_failures_mark_the_runtime_as_down() {
        let mut health = NodeHealth::default();
        let down = [false, false, true, false, false, false, false, true].map(|passed| {
            health.apply(HealthUpdate::Runtime(if passed {
                Ok(())
            } else {
                Err(RuntimeError::Failed("refused".into()))
            }));
            health.runtime_down.is_some()
        });
        assert_eq!(down, [false, false, false, false, false, true, true, false]);
    }
}
