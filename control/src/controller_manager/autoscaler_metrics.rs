//! Measures the pods of each HorizontalPodAutoscaler on the leader, and writes the measurements
//! that matter into the log. The autoscaler's controller decides on them.
//!
//! Custom and external metrics come from aggregated API servers, and so does the usage of pods
//! while the built-in source is off.
use api::kinds::autoscaling::horizontal_pod_autoscaler::RESOURCE;
use apiserver::aggregation;
use apiserver::interfaces::metrics_source::MetricsSource;
use apiserver::server::ApiServer;
use consensus::Leader;
use controllers::horizontal_pod_autoscaler::{MetricsRequest, Query, Readings};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use model::command::{Command, CommandId, Outcome};
use model::object::Uid;
use model::object::key::Key;
use model::revision::Revision;
use reconciler::MEMBER_ACTOR;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use store::view::View;

/// How often the task looks for autoscalers that are due.
const POLL: Duration = Duration::from_secs(1);
/// The interval between two measurements of an autoscaler
/// (`--horizontal-pod-autoscaler-sync-period`).
const MEASURE_EVERY: Duration = Duration::from_secs(15);
/// A new leader has no samples. For this long, it waits for missing ones and does not record their
/// absence.
const NEW_LEADER_GRACE: Duration = Duration::from_secs(15);
/// Larger autoscalers are measured in a loop of their own. They can have thousands of metrics, each
/// of which is summed over all pods.
const USUAL_BYTES_MAX: usize = 16 * 1024;

#[derive(Clone)]
pub(crate) struct AutoscalerMetrics {
    pub(crate) api: ApiServer,
    pub(crate) source: Arc<dyn MetricsSource>,
}

/// One measurement, before its metrics are read.
struct Measuring {
    key: Key,
    leader: Leader,
    view: Arc<View>,
    query: Query,
    usage: UsageSource,
    requests: Vec<Result<MetricsRequest, String>>,
    /// The measurement calls an aggregated API server.
    is_remote: bool,
}

/// Where the CPU and memory usage of the pods comes from.
enum UsageSource {
    NotNeeded,
    Builtin { needs_all_samples: bool },
    Server(MetricsRequest),
}

impl AutoscalerMetrics {
    /// Measures the autoscalers during one term.
    pub(crate) async fn lead(&self, leader: Leader) {
        let usual = self.run_term(&leader, 0..USUAL_BYTES_MAX);
        let large = self.run_term(&leader, USUAL_BYTES_MAX..usize::MAX);
        futures::future::join(usual, large).await;
    }

    /// Measures the autoscalers whose size in bytes is in `sizes`, one after the other. Those that
    /// wait for an aggregated API server do so at the same time, and delay no other.
    ///
    /// The caller runs one such loop for the usual sizes and one for larger autoscalers, because
    /// those can have thousands of metrics.
    async fn run_term(&self, leader: &Leader, sizes: Range<usize>) {
        let elected = rt::now();
        // The key includes the generation, so a changed autoscaler is due at once.
        let mut measured: BTreeMap<(Uid, u64), rt::Instant> = BTreeMap::new();
        let mut waiting = BTreeSet::new();
        let mut calls = FuturesUnordered::new();
        while leader.is_current() {
            // An autoscaler is due unless it was measured recently or its call is still open.
            let now = rt::now();
            measured.retain(|_, at| now.since(*at) < MEASURE_EVERY);
            let autoscalers: Vec<_> = leader.view().list(RESOURCE, None).cloned().collect();
            for autoscaler in autoscalers {
                let version = (autoscaler.uid, autoscaler.facet.generation);
                let is_due = !measured.contains_key(&version) && !waiting.contains(&autoscaler.uid);
                if !sizes.contains(&autoscaler.bytes.len()) || !is_due {
                    continue;
                }
                let measuring = self.prepare(&autoscaler.key, leader, now.since(elected));
                match measuring {
                    Some(measuring) if measuring.is_remote => {
                        waiting.insert(autoscaler.uid);
                        let task = rt::spawn("autoscaler", self.clone().measure(measuring));
                        // `measure` returns whether it is done. A task that has panicked counts as
                        // done too.
                        calls.push(async move { (version, task.await.unwrap_or(true)) });
                    }
                    // A measurement that must be repeated is not noted, so it stays due.
                    Some(measuring) => {
                        if self.clone().measure(measuring).await {
                            measured.insert(version, rt::now());
                        }
                    }
                    // The autoscaler has nothing to measure.
                    None => {
                        measured.insert(version, rt::now());
                    }
                }
                tokio::task::yield_now().await;
            }

            // After the pause, note the calls that have finished, without waiting for the others.
            rt::sleep(POLL).await;
            while let Some(Some((version, is_done))) = calls.next().now_or_never() {
                waiting.remove(&version.0);
                if is_done {
                    measured.insert(version, rt::now());
                }
            }
        }
    }

    /// Finds out which metrics an autoscaler needs, and where they come from. Returns `None` if
    /// there is nothing to measure. `leading` is the time since the election.
    fn prepare(&self, key: &Key, leader: &Leader, leading: Duration) -> Option<Measuring> {
        let view = leader.view();
        let query = Query::new(&view, key)?;
        let is_delegated = |request: &MetricsRequest| {
            aggregation::is_delegated(&self.api, request.group, request.versions)
        };
        let usage = match query.usage_request() {
            None => UsageSource::NotNeeded,
            Some(request) if is_delegated(&request) => UsageSource::Server(request),
            Some(_) => UsageSource::Builtin { needs_all_samples: leading < NEW_LEADER_GRACE },
        };
        let requests = query.requests();
        let is_remote =
            matches!(usage, UsageSource::Server(_)) || requests.iter().flatten().any(is_delegated);
        Some(Measuring {
            key: key.clone(),
            leader: leader.clone(),
            view,
            query,
            usage,
            requests,
            is_remote,
        })
    }

    async fn read(&self, request: &MetricsRequest) -> Result<Vec<u8>, String> {
        let MetricsRequest { group, versions, path } = request;
        let body = aggregation::read_metrics(&self.api, group, versions, path).await;
        body.map(Vec::from).map_err(|status| status.message.clone())
    }

    /// Reads the metrics of one autoscaler, and writes them to the log if they matter. Its
    /// controller is pure, and can see them only there. Returns false if the next round should try
    /// again. After true, which includes a failed submit, the autoscaler waits for its usual turn.
    async fn measure(self, measuring: Measuring) -> bool {
        let Measuring { key, leader, view, query, usage, requests, .. } = measuring;

        // 1. Read the custom and external metrics. They are read one at a time, so that an
        //    autoscaler with many metrics does not delay the others.
        let mut responses = Vec::new();
        for request in &requests {
            responses.push(match request {
                Ok(request) => self.read(request).await,
                Err(error) => Err(error.clone()),
            });
        }

        // 2. Read the usage of the pods. Shortly after an election, a missing sample is awaited
        //    instead of being recorded as missing.
        let samples = match usage {
            UsageSource::NotNeeded => Ok(Vec::new()),
            UsageSource::Server(request) => {
                self.read(&request).await.and_then(|body| query.samples_in(&body))
            }
            UsageSource::Builtin { needs_all_samples } => {
                let samples = self.source.samples(&query.subjects()).await;
                if needs_all_samples && samples.as_ref().is_ok_and(|all| all.contains(&None)) {
                    return false;
                }
                samples.map_err(|status| status.message.clone())
            }
        };

        // 3. Sum the readings on another thread, because there may be thousands. No command results
        //    unless the controller would act or a value has moved, so a steady cluster writes
        //    nothing.
        let readings = Readings { samples, responses };
        let now = view.time().max(leader.now());
        let recorded =
            rt::blocking("measure autoscaler", move || query.record(readings, now)).await;
        let Ok(Some(proposed)) = recorded else { return true };
        let command = Command {
            id: CommandId(rt::unique()),
            actor: MEMBER_ACTOR.into(),
            agent: "autoscaler-metrics".into(),
            cause: Revision(0),
            read: view.revision(),
            read_index: view.index(),
            note: proposed.note.into(),
            writes: proposed.writes,
        };
        let outcome = leader.submit(command).await;
        if let Err(error) = &outcome {
            tracing::debug!(
                %key, %error, "cannot record an autoscaler's measurement; will measure again"
            );
        }

        // A refusal means that the autoscaler has changed meanwhile, so it is measured again.
        !matches!(outcome, Ok(Outcome::Refused { .. }))
    }
}
