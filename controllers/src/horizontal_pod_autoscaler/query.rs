//! Says which metrics an autoscaler needs, turns the readings into a measurement, and decides
//! whether the log needs it.
//!
//! The log needs a measurement if the controller would act on it, or if a value has moved by a
//! tenth of the target, or of the old value if that is larger.
use super::measurement::Measurement;
use super::metric::{Metric, describe};
use super::metrics_api::{self, MetricsRequest};
use super::reconcile;
use super::target::Target;
use crate::framework::pods::phase;
use crate::framework::selectors::selected;
use crate::framework::writes::replace_with_memory;
use crate::limits::METRICS_REQUESTS_MAX;
use api::selector::LabelSelector;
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

/// What was read for one measurement. An error is the reason why there is no value.
pub struct Readings {
    /// A sample for each of `Query::subjects`.
    pub samples: Result<Vec<Option<TimedSample>>, String>,
    /// The body of the response to each of `Query::requests`.
    pub responses: Vec<Result<Vec<u8>, String>>,
}

/// The pods and the metrics that one autoscaler needs.
///
/// This crate does no I/O, so the leader reads what the query names, and passes the [`Readings`] to
/// [`Query::record`].
pub struct Query {
    view: View,
    object: Arc<Object>,
    value: Value,
    replicas: u32,
    selector: LabelSelector,
    pods: Vec<Arc<Object>>,
}

impl Query {
    /// Returns `None` if the part is off, or if the autoscaler at `key` has no target with a
    /// selector.
    #[must_use]
    pub fn new(view: &View, key: &Key) -> Option<Self> {
        let object = reconcile::active(view, key)?;
        let value = api::controller_memory::load(view, object);
        let target = Target::find(view, HorizontalPodAutoscaler::new(&value)).ok()?;
        let selector = target.selector()?;
        let counts = |pod: &&Arc<Object>| pod.facet.deleting.is_none() && !phase(pod).is_terminal();
        let pods = selected(view, Pod::RESOURCE, &key.namespace, &selector);
        let pods = pods.into_iter().filter(counts).cloned().collect();
        let replicas = target.replicas;
        Some(Self { view: view.clone(), object: object.clone(), value, replicas, selector, pods })
    }

    /// Returns the pods whose usage is needed: those of the target that are neither finished nor
    /// terminating.
    #[must_use]
    pub fn subjects(&self) -> Vec<UsageSubject> {
        self.pods.iter().map(|pod| UsageSubject::of(pod)).collect()
    }

    /// Returns the request for the samples from an aggregated API server, or `None` if no metric
    /// needs samples.
    #[must_use]
    pub fn usage_request(&self) -> Option<MetricsRequest> {
        let needed = Metric::all(self.autoscaler()).any(|metric| metric.is_usage());
        needed.then(|| MetricsRequest::usage(&self.object.key.namespace, &self.selector))
    }

    /// Returns the sample of each subject from the response to `usage_request`.
    ///
    /// # Errors
    /// If the response is malformed.
    pub fn samples_in(&self, response: &[u8]) -> Result<Vec<Option<TimedSample>>, String> {
        let mut samples = metrics_api::samples(response)?;
        Ok(self.pods.iter().map(|pod| samples.remove(&*pod.key.name)).collect())
    }

    /// Returns the request for each Pods, Object and External metric, or why it has none.
    #[must_use]
    pub fn requests(&self) -> Vec<Result<MetricsRequest, String>> {
        let metrics = Metric::all(self.autoscaler()).filter(|metric| !metric.is_usage());
        metrics.enumerate().map(|(index, metric)| self.request(index, &metric)).collect()
    }

    /// Returns the request for `metric`, which has the position `index` among those that need one.
    fn request(&self, index: usize, metric: &Metric<'_>) -> Result<MetricsRequest, String> {
        if index >= METRICS_REQUESTS_MAX {
            return Err(format!("only {METRICS_REQUESTS_MAX} such metrics are read"));
        }
        MetricsRequest::of(&self.view, &self.object.key.namespace, &self.selector, metric.spec)
    }

    /// Returns the command that records the measurement, unless the controller would not act on it
    /// and the status already shows similar values.
    #[must_use]
    pub fn record(&self, readings: Readings, now: Millis) -> Option<ProposedCommand> {
        let measurement = self.measure(readings, now);
        let mut new = self.value.clone();
        measurement.write(&mut new);
        let metrics = Metric::all(self.autoscaler()).zip(&measurement.metrics);
        let shown: Value =
            metrics.map(|(metric, totals)| metric.status(totals.as_ref().ok())).collect();
        HorizontalPodAutoscaler::FIELD.status().current_metrics().set(&mut new, shown);
        let writes = match replace_with_memory(&self.view, &self.object, new.clone()) {
            Ok(writes) if writes.is_empty() => return None,
            Ok(writes) => writes,
            Err(error) => {
                let writes = vec![error.warning(&self.view, now)?];
                return Some(ProposedCommand { writes, note: error.to_string() });
            }
        };

        // The controller is pure, so a trial decision shows whether it would act on this.
        let matters = self.has_moved(&measurement)
            || !reconcile::decide(&self.view, &self.object, new, now)
                .is_ok_and(|decision| decision.commands.is_empty());
        matters.then(|| ProposedCommand { writes, note: describe(self.autoscaler(), &measurement) })
    }

    fn autoscaler(&self) -> HorizontalPodAutoscaler<'_> {
        HorizontalPodAutoscaler::new(&self.value)
    }

    /// Sums each metric. The responses have the order of `requests`, so each metric that is not a
    /// usage takes the next one.
    fn measure(&self, Readings { samples, responses }: Readings, time: Millis) -> Measurement {
        let starts = samples
            .iter()
            .flatten()
            .flatten()
            .map(|timed| timed.time.0.saturating_sub(timed.sample.window));
        let since = starts.min().map_or(time, Millis);
        let pods: Vec<Value> = self.pods.iter().map(|pod| pod.value()).collect();
        let mut responses = responses.into_iter();
        let sum = |metric: Metric<'_>| {
            if metric.is_usage() {
                return metric.sum(&pods, samples.as_ref()?, since);
            }
            let response = responses.next().ok_or("the metric was not read")??;
            metric.sum_values(metrics_api::values(&response)?, &pods, self.replicas)
        };
        let metrics = Metric::all(self.autoscaler()).map(sum).collect();
        Measurement {
            time,
            since,
            generation: self.object.facet.generation,
            replicas: self.replicas,
            metrics,
        }
    }

    /// Whether a value differs clearly from the stored measurement, or there is none to compare.
    fn has_moved(&self, new: &Measurement) -> bool {
        let created = self.view.timer_start(self.object.created);
        let old = Measurement::read(self.autoscaler())
            .filter(|old| old.generation == new.generation && old.time >= created);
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
