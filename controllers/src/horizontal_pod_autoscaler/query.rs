//! Turns the usage samples of an autoscaler's pods into a measurement, and decides whether the log
//! needs it.
use super::measurement::Measurement;
use super::metric::{Metric, describe};
use super::reconcile;
use super::target::Target;
use crate::framework::writes::replace;
use api::typed::PodPhase;
use api::typed::autoscaling_v2::HorizontalPodAutoscaler;
use api::typed::core_v1::Pod;
use model::decision::ProposedCommand;
use model::object::Object;
use model::object::key::Key;
use model::revision::Millis;
use model::usage::{TimedSample, UsageSubject};
use serde_json::Value;
use std::sync::Arc;
use store::view::View;

/// The pods whose usage one autoscaler needs.
pub struct Query {
    view: View,
    object: Arc<Object>,
    value: Value,
    replicas: u32,
    pods: Vec<Arc<Object>>,
}

impl Query {
    /// Returns `None` if the part is off, or if the autoscaler at `key` has no target with a
    /// selector.
    #[must_use]
    pub fn new(view: &View, key: &Key) -> Option<Self> {
        let object = reconcile::active(view, key)?;
        let value = object.value();
        let target = Target::find(view, HorizontalPodAutoscaler::new(&value)).ok()?;
        let selector = target.selector()?;
        let counts = |pod: &&Arc<Object>| {
            selector.matches(&pod.facet)
                && pod.facet.deleting.is_none()
                && !PodPhase::parse(pod.facet.field("status.phase").unwrap_or_default())
                    .is_terminal()
        };
        let pods = view.list(Pod::RESOURCE, Some(&key.namespace)).filter(counts).cloned().collect();
        let replicas = target.replicas;
        Some(Self { view: view.clone(), object: object.clone(), value, replicas, pods })
    }

    #[must_use]
    pub fn subjects(&self) -> Vec<UsageSubject> {
        self.pods.iter().map(|pod| UsageSubject::of(pod)).collect()
    }

    /// Takes a sample for each subject, or the reason why there are none. Returns the command that
    /// records the measurement, unless the controller would not act on it and the status already
    /// shows similar values.
    #[must_use]
    pub fn record(
        &self,
        samples: Result<Vec<Option<TimedSample>>, String>,
        now: Millis,
    ) -> Option<ProposedCommand> {
        let measurement = self.measure(samples, now);
        let mut new = self.value.clone();
        measurement.write(&mut new);
        let metrics = Metric::all(self.autoscaler()).zip(&measurement.metrics);
        let shown: Value =
            metrics.map(|(metric, totals)| metric.status(totals.as_ref().ok())).collect();
        HorizontalPodAutoscaler::FIELD.status().current_metrics().set(&mut new, shown);
        let write = match replace(&self.object, &new) {
            Ok(write) => write?,
            Err(error) => {
                let writes = vec![error.warning(&self.view, now)?];
                return Some(ProposedCommand { writes, note: error.to_string() });
            }
        };
        let matters = self.has_moved(&measurement)
            || !reconcile::decide(&self.view, &self.object, new, now)
                .is_ok_and(|decision| decision.commands.is_empty());
        matters.then(|| ProposedCommand {
            writes: vec![write],
            note: describe(self.autoscaler(), &measurement),
        })
    }

    fn autoscaler(&self) -> HorizontalPodAutoscaler<'_> {
        HorizontalPodAutoscaler::new(&self.value)
    }

    fn measure(
        &self,
        samples: Result<Vec<Option<TimedSample>>, String>,
        time: Millis,
    ) -> Measurement {
        let starts = samples
            .iter()
            .flatten()
            .flatten()
            .map(|timed| timed.time.0.saturating_sub(timed.sample.window));
        let since = starts.min().map_or(time, Millis);
        let pods: Result<Vec<_>, String> = samples.map(|samples| {
            self.pods
                .iter()
                .zip(samples)
                .map(|(pod, timed)| (pod.value(), timed.map(|timed| timed.sample)))
                .collect()
        });
        let metrics = Metric::all(self.autoscaler())
            .map(|metric| metric.sum(pods.as_ref()?, since))
            .collect();
        Measurement {
            time,
            since,
            generation: self.object.facet.generation,
            replicas: self.replicas,
            metrics,
        }
    }

    fn has_moved(&self, new: &Measurement) -> bool {
        let old = Measurement::read(self.autoscaler())
            .filter(|old| old.generation == new.generation && old.time >= self.object.created);
        old.is_none_or(|old| {
            Metric::all(self.autoscaler()).zip(old.metrics.iter().zip(&new.metrics)).any(
                |(metric, pair)| match pair {
                    (Ok(old), Ok(new)) => metric.has_moved(old, new),
                    (old, new) => old.is_ok() != new.is_ok(),
                },
            )
        })
    }
}
