//! Measures the pods of each HorizontalPodAutoscaler on the leader, and writes the measurements
//! that matter into the log. The autoscaler's controller decides on them.
use crate::controller_manager::MEMBER_ACTOR;
use crate::stop::Stop;
use api::kinds::autoscaling::horizontal_pod_autoscaler::RESOURCE;
use apiserver::state::metrics_source::MetricsSource;
use consensus::Member;
use controllers::horizontal_pod_autoscaler::Query;
use model::command::{Command, CommandId, Outcome};
use model::object::Uid;
use model::object::key::Key;
use model::revision::Revision;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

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

pub(crate) struct AutoscalerMetrics {
    pub(crate) member: Member,
    pub(crate) source: Arc<dyn MetricsSource>,
}

impl AutoscalerMetrics {
    /// Runs until `stop`, and is active only on the leader.
    pub(crate) async fn run(self, stop: Stop) {
        while stop.unless(rt::sleep(POLL)).await.is_some() {
            if let Some(term) = self.member.leading() {
                let usual = self.run_term(term, 0..USUAL_BYTES_MAX);
                let large = self.run_term(term, USUAL_BYTES_MAX..usize::MAX);
                stop.unless(futures::future::join(usual, large)).await;
            }
        }
    }

    /// Measures the autoscalers whose size in bytes is in `sizes`, one after the other.
    async fn run_term(&self, term: u64, sizes: Range<usize>) {
        let elected = rt::now();
        // The key includes the generation, so a changed autoscaler is due at once.
        let mut measured: BTreeMap<(Uid, u64), rt::Instant> = BTreeMap::new();
        while self.member.leading() == Some(term) {
            let now = rt::now();
            measured.retain(|_, at| now.since(*at) < MEASURE_EVERY);
            let autoscalers: Vec<_> = self.member.view().list(RESOURCE, None).cloned().collect();
            for autoscaler in autoscalers {
                let version = (autoscaler.uid, autoscaler.facet.generation);
                if !sizes.contains(&autoscaler.bytes.len()) || measured.contains_key(&version) {
                    continue;
                }
                if self.measure(term, &autoscaler.key, now.since(elected) < NEW_LEADER_GRACE).await
                {
                    measured.insert(version, rt::now());
                }
                tokio::task::yield_now().await;
            }
            rt::sleep(POLL).await;
        }
    }

    /// Measures one autoscaler. Returns false if the next round should try again.
    async fn measure(&self, term: u64, key: &Key, needs_all_samples: bool) -> bool {
        let view = self.member.view();
        let Some(query) = Query::new(&view, key) else { return true };
        let samples =
            self.source.samples(&query.subjects()).await.map_err(|status| status.message.clone());
        if needs_all_samples && samples.as_ref().is_ok_and(|samples| samples.contains(&None)) {
            return false;
        }
        let now = view.time().max(rt::wall());
        let recorded = rt::blocking("measure autoscaler", move || query.record(samples, now)).await;
        let Ok(Some(proposed)) = recorded else { return true };
        let command = Command {
            id: CommandId(rt::unique()),
            actor: MEMBER_ACTOR.into(),
            agent: "autoscaler-metrics".into(),
            cause: Revision(0),
            read: view.revision(),
            note: proposed.note.into(),
            writes: proposed.writes,
        };
        let outcome = self.member.submit_as_leader(term, command).await;
        if let Err(error) = &outcome {
            tracing::debug!(
                %key, %error, "cannot record an autoscaler's measurement; will measure again"
            );
        }
        !matches!(outcome, Ok(Outcome::Refused { .. }))
    }
}
