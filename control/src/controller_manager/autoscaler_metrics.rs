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
    /// It calls an aggregated API server.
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
    async fn run_term(&self, leader: &Leader, sizes: Range<usize>) {
        let elected = rt::now();
        // The key includes the generation, so a changed autoscaler is due at once.
        let mut measured: BTreeMap<(Uid, u64), rt::Instant> = BTreeMap::new();
        let mut waiting = BTreeSet::new();
        let mut calls = FuturesUnordered::new();
        while leader.is_current() {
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
                        calls.push(async move { (version, task.await.unwrap_or(true)) });
                    }
                    Some(measuring) => {
                        if self.clone().measure(measuring).await {
                            measured.insert(version, rt::now());
                        }
                    }
                    None => {
                        measured.insert(version, rt::now());
                    }
                }
                tokio::task::yield_now().await;
            }

            rt::sleep(POLL).await;
            while let Some(Some((version, is_done))) = calls.next().now_or_never() {
                waiting.remove(&version.0);
                measured.extend(is_done.then(|| (version, rt::now())));
            }
        }
    }

    /// Returns `None` if there is nothing to measure. `leading` is the time since the election.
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

    /// Measures one autoscaler. Returns false if the next round should try again.
    async fn measure(self, measuring: Measuring) -> bool {
        let Measuring { key, leader, view, query, usage, requests, .. } = measuring;
        // One at a time, so that an autoscaler with many metrics does not delay the others.
        let mut responses = Vec::new();
        for request in &requests {
            responses.push(match request {
                Ok(request) => self.read(request).await,
                Err(error) => Err(error.clone()),
            });
        }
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
        !matches!(outcome, Ok(Outcome::Refused { .. }))
    }
}
