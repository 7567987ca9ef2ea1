//! The pages of metrics that a kubelet has. They are measured on request, so a node that nobody
//! scrapes pays nothing.
//!
//! The key `metrics` of `kube-system/parts` does not affect them. As in cAdvisor, the machine has
//! the label `id="/"`, and the series of a whole pod have no `container` and no `image`. If the
//! runtime fails, the pages that need it answer 503. `/metrics/probes` exists only so that charts
//! which scrape it report no failure.
//!
//! Pods in the machine's network have no network series. With cgroup v1, some kernels count no disk
//! traffic, and its series are then missing.
mod kernel;
mod prometheus;
mod snapshot;
mod summary;

use crate::limits::{METRICS_REUSE, METRICS_WAIT};
use node::kubelet_port::PageError;
use node::runtime::RuntimeError;
use snapshot::Snapshot;
pub(crate) use snapshot::Source;
use std::sync::Arc;
use tokio::sync::Mutex;

pub(crate) struct Metrics {
    source: Arc<Source>,
    /// Locked during a measurement, so that a runtime that hangs blocks only one thread.
    last: Arc<Mutex<Option<Arc<Snapshot>>>>,
}

impl Metrics {
    pub(crate) fn new(source: Source) -> Self {
        Self { source: Arc::new(source), last: Arc::default() }
    }

    pub(crate) async fn page(&self, path: &str) -> Result<String, PageError> {
        let render = match path {
            "/metrics" => prometheus::kubelet,
            "/metrics/cadvisor" => prometheus::cadvisor,
            "/metrics/resource" => prometheus::resource,
            "/metrics/probes" => return Ok(prometheus::probes()),
            "/metrics/slis" => return Ok(prometheus::health_checks()),
            "/stats/summary" => {
                // A rate needs an earlier measurement.
                if !self.snapshot().await?.has_rates() {
                    rt::sleep(METRICS_REUSE).await;
                }
                summary::render
            }
            _ => return Err(PageError::NotFound(path.to_owned())),
        };
        let snapshot = self.snapshot().await?;
        Ok(rt::blocking("metrics page", move || render(&snapshot)).await.map_err(aborted)?)
    }

    async fn snapshot(&self) -> Result<Arc<Snapshot>, RuntimeError> {
        let late = || RuntimeError::Failed("the runtime did not answer in time".into());
        let measuring = async {
            let mut last = self.last.clone().lock_owned().await;
            if let Some(recent) =
                last.as_ref().filter(|last| rt::now().since(last.at) < METRICS_REUSE)
            {
                return Ok(recent.clone());
            }
            let source = self.source.clone();
            let task = rt::spawn_may_block("metrics", async move {
                let snapshot = rt::timeout(METRICS_WAIT, source.measure(last.as_deref())).await;
                Ok(last.insert(Arc::new(snapshot.ok_or_else(late)??)).clone())
            });
            task.await.map_err(aborted)?
        };
        rt::timeout(METRICS_WAIT, measuring).await.ok_or_else(late)?
    }
}

fn aborted(_: rt::JoinError) -> RuntimeError {
    RuntimeError::Failed("the task was aborted".into())
}
