//! One item of `spec.metrics`: sums it over pods, and computes the replicas that meet its target.
//! The rules are those of "Algorithm details" in Kubernetes' documentation of horizontal pod
//! autoscaling, in integer arithmetic.
use super::measurement::{Group, Measurement, Totals};
use super::metrics_api::{self, NamedValue};
use api::kinds::autoscaling::horizontal_pod_autoscaler::source_field;
use api::kinds::conditions;
use api::kinds::core::pod::conditions::POD_READY;
use api::quantity::canonical;
use api::typed::autoscaling_v2::{
    ContainerResourceMetricStatus, HorizontalPodAutoscaler, MetricSpec, ObjectMetricStatus,
};
use api::typed::core_v1::{Container, Pod, PodCondition, ResourceRequirements};
use api::typed::{Amount, PodPhase, RestartPolicy};
use model::revision::Millis;
use model::usage::{Sample, TimedSample};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// For this long after a pod's start, its CPU usage counts only while it is ready (Kubernetes'
/// `--horizontal-pod-autoscaler-cpu-initialization-period`).
const CPU_INITIALIZATION_MILLIS: u64 = 300_000;
/// An unready pod has never been ready if its condition last changed this soon after its start
/// (Kubernetes' `--horizontal-pod-autoscaler-initial-readiness-delay`).
const INITIAL_READINESS_MILLIS: u64 = 30_000;
/// A value is recorded again when it has moved by this share of the target, or of the old value if
/// that is larger.
const MOVEMENT_PERCENT_MIN: u128 = 10;
/// Ratios of usage to target are in thousandths.
const ON_TARGET: u128 = 1_000;

/// An item of `spec.metrics`, in one form for all five types.
pub(super) struct Metric<'a> {
    /// The metric's type, such as `Resource`.
    pub(super) kind: &'a str,
    /// The field that holds the source of that type, such as `resource`.
    field: &'static str,
    pub(super) spec: MetricSpec<'a>,
    /// The name of the resource, such as `cpu`. It is empty for Pods, Object and External metrics.
    resource: &'a str,
    container: Option<&'a str>,
    goal: Goal,
}

/// The value that the autoscaler aims for.
#[derive(Clone, Copy)]
enum Goal {
    /// Percent of the requests.
    Utilization(u32),
    /// An amount for each pod.
    Average(u64),
    /// An amount that does not depend on the number of pods.
    Total(u64),
}

/// The deviations from the target that cause no scaling, in thousandths.
#[derive(Clone, Copy)]
pub(super) struct Tolerance {
    pub(super) up: u64,
    pub(super) down: u64,
}

impl<'a> Metric<'a> {
    pub(super) fn all(autoscaler: HorizontalPodAutoscaler<'a>) -> impl Iterator<Item = Self> {
        autoscaler.spec().metrics().iter().map(Self::read)
    }

    fn read(metric: MetricSpec<'a>) -> Self {
        let (resource, container, target) = match metric.r#type() {
            "Resource" => (metric.resource().name(), None, metric.resource().target()),
            "ContainerResource" => {
                let source = metric.container_resource();
                (source.name(), Some(source.container()), source.target())
            }
            "Object" => ("", None, metric.object().target()),
            "Pods" => ("", None, metric.pods().target()),
            _ => ("", None, metric.external().target()),
        };
        let is_total = matches!(metric.r#type(), "Object" | "External")
            && target.value().is_set()
            && (target.r#type() == "Value" || !target.average_value().is_set());
        let goal = match target.average_utilization() {
            Some(percent) if !resource.is_empty() => {
                Goal::Utilization(u32::try_from(percent).unwrap_or(u32::MAX))
            }
            _ if is_total => Goal::Total(amount(resource, target.value())),
            _ => Goal::Average(amount(resource, target.average_value())),
        };
        Self {
            kind: metric.r#type(),
            field: source_field(metric.json()),
            spec: metric,
            resource,
            container,
            goal,
        }
    }

    /// Whether this is a Resource or ContainerResource metric.
    pub(super) fn is_usage(&self) -> bool {
        !self.resource.is_empty()
    }

    /// Sums a Pods, Object or External metric over the `values` that its server returned.
    ///
    /// # Errors
    /// No pod has a value or is ready, or an object has several values.
    pub(super) fn sum_values(
        &self,
        values: Vec<NamedValue>,
        pods: &[Value],
        replicas: u32,
    ) -> Result<Totals, String> {
        if self.kind == "Pods" {
            let values = BTreeMap::from_iter(values);
            let value = |pod| values.get(Pod::new(pod).metadata().name()).copied();
            return self.sum_pods(pods.iter().map(|pod| (pod, value(pod))), Millis(0));
        }
        if self.kind == "Object" && values.len() != 1 {
            return Err(format!("the metrics API returned {} values for one object", values.len()));
        }
        let ready = pods.iter().filter(|pod| conditions::is_true(pod, POD_READY)).count();
        let pods = match self.goal {
            Goal::Total(_) if ready == 0 => return Err("no pod of the target is ready".into()),
            Goal::Total(_) => u32::try_from(ready).unwrap_or(u32::MAX),
            _ => replicas,
        };
        let usage = values.iter().fold(0, |sum, (_, value)| value.saturating_add(sum));
        Ok(Totals { usage, measured: Group { pods, requests: 0 }, ..Totals::default() })
    }

    /// Sums the usage of CPU or memory over `pods`. `since` is the start of the earliest window
    /// among their samples.
    ///
    /// # Errors
    /// The metric is not served, a pod lacks the request or the container, or no pod has a usable
    /// sample.
    pub(super) fn sum(
        &self,
        pods: &[Value],
        samples: &[Option<TimedSample>],
        since: Millis,
    ) -> Result<Totals, String> {
        if !matches!(self.resource, "cpu" | "memory") {
            return Err("this resource is not measured; use cpu or memory".into());
        }
        let usage = samples.iter().map(|timed| self.usage(&timed.as_ref()?.sample));
        self.sum_pods(pods.iter().zip(usage), since)
    }

    /// Sorts the pods into measured, missing and unready ones, and sums the usage of the first.
    fn sum_pods<'p>(
        &self,
        pods: impl ExactSizeIterator<Item = (&'p Value, Option<u64>)>,
        since: Millis,
    ) -> Result<Totals, String> {
        let mut totals = Totals::default();
        let count = pods.len();
        for (pod, usage) in pods {
            let pod = Pod::new(pod);
            let group = match (self.readiness(pod, since), usage) {
                (Readiness::Unready, _) => &mut totals.unready,
                (Readiness::JustReady, _) | (_, None) => &mut totals.missing,
                (Readiness::Established, Some(usage)) => {
                    totals.usage = totals.usage.saturating_add(usage);
                    &mut totals.measured
                }
            };
            *group = group.plus(Group { pods: 1, requests: self.request(pod)? });
        }
        match totals.measured.pods {
            0 if count == 0 => {
                Err("no pods returned by selector while calculating replica count".into())
            }
            0 => Err("did not receive metrics for targeted pods (pods might be unready)".into()),
            _ if self.allowance(totals.measured) == 0 => {
                Err(format!("the pods request no {}", self.resource))
            }
            _ => Ok(totals),
        }
    }

    /// Judges whether the pod's sample counts. Only for CPU does that depend on the condition
    /// `Ready`, because a starting program uses CPU that says nothing about the load.
    fn readiness(&self, pod: Pod<'_>, since: Millis) -> Readiness {
        if pod.status().phase() == PodPhase::Pending {
            return Readiness::Unready;
        }
        if self.resource != "cpu" {
            return Readiness::Established;
        }
        let changed = conditions::find(pod.json(), POD_READY)
            .and_then(|ready| PodCondition::new(ready).last_transition_time().millis());
        let Some((changed, started)) = changed.zip(pod.status().start_time().millis()) else {
            return Readiness::Unready;
        };
        let initializing = since.0 < started.0 + CPU_INITIALIZATION_MILLIS;
        match conditions::is_true(pod.json(), POD_READY) {
            true if initializing && changed > since => Readiness::JustReady,
            false if initializing || changed.0 < started.0 + INITIAL_READINESS_MILLIS => {
                Readiness::Unready
            }
            _ => Readiness::Established,
        }
    }

    /// Returns the usage in thousandths of a core or in bytes, or `None` if the sample lacks the
    /// metric's container.
    fn usage(&self, sample: &Sample) -> Option<u64> {
        let usage = match self.container {
            Some(container) => sample.containers.iter().find(|(name, _)| name == container)?.1,
            None => sample.total,
        };
        Some(if self.resource == "cpu" { usage.cpu.div_ceil(1_000_000) } else { usage.memory })
    }

    /// Returns the request of the named container, or of the pod, or the sum over its containers
    /// and sidecars.
    fn request(&self, pod: Pod<'_>) -> Result<u64, String> {
        if !matches!(self.goal, Goal::Utilization(_)) {
            return Ok(0);
        }
        let name = pod.metadata().name();
        let required = |container: Container<'_>| self.container_request(container, name);

        let spec = pod.spec();
        let sidecars = spec
            .init_containers()
            .iter()
            .filter(|init| init.restart_policy() == RestartPolicy::Always);
        let mut containers = spec.containers().iter().chain(sidecars);
        match (self.container, self.request_in(spec.resources())) {
            (Some(wanted), _) => {
                containers.find(|container| container.name() == wanted).map_or_else(
                    || Err(format!("container {wanted} not found in Pod {name}")),
                    required,
                )
            }
            (None, Some(request)) => Ok(request),
            (None, None) => containers
                .try_fold(0, |sum, container| Ok(required(container)?.saturating_add(sum))),
        }
    }

    /// Returns the request for the metric's resource, if there is one.
    fn request_in(&self, resources: ResourceRequirements<'_>) -> Option<u64> {
        resources.requests().get(self.resource).map(|request| amount(self.resource, request))
    }

    /// Returns a container's request. A missing one is an error, because a utilization is a share
    /// of the request.
    fn container_request(&self, container: Container<'_>, pod: &str) -> Result<u64, String> {
        self.request_in(container.resources()).ok_or_else(|| {
            let resource = self.resource;
            let container = container.name();
            format!("missing request for {resource} in container {container} of Pod {pod}")
        })
    }

    /// Returns the usage at which `group` is exactly on target, in hundredths of its unit.
    fn allowance(&self, group: Group) -> u128 {
        match self.goal {
            Goal::Utilization(percent) => u128::from(group.requests) * u128::from(percent),
            Goal::Average(each) => u128::from(group.pods) * u128::from(each) * 100,
            Goal::Total(all) => u128::from(group.pods.min(1)) * u128::from(all) * 100,
        }
    }

    /// Returns the replicas that bring the metric to its target. Pods without a sample always count
    /// against the change.
    pub(super) fn replicas(&self, totals: &Totals, current: u32, tolerance: Tolerance) -> u32 {
        let Totals { measured, missing, unready, .. } = *totals;
        let used = u128::from(totals.usage) * 100;

        // Above the target, the pods without a sample are assumed to use nothing.
        if used > self.allowance(measured) {
            let (ratio, pods) = self.share(used, measured.plus(missing).plus(unready));
            return if ratio > ON_TARGET + u128::from(tolerance.up) {
                pods.max(current)
            } else {
                current
            };
        }

        // Below the target, they are assumed to use their target or their whole request, whichever
        // is more. Unready pods are left out.
        let assumed = self.allowance(missing).max(u128::from(missing.requests) * 100);
        let (ratio, pods) = self.share(used + assumed, measured.plus(missing));
        if ratio + u128::from(tolerance.down) < ON_TARGET { pods.min(current) } else { current }
    }

    /// Returns the ratio of `used` to the group's allowance, and the number of pods among which
    /// `used` would be on target.
    fn share(&self, used: u128, group: Group) -> (u128, u32) {
        let allowance = self.allowance(group).max(1);
        let pods = used.saturating_mul(group.pods.into()).div_ceil(allowance);
        (used * ON_TARGET / allowance, u32::try_from(pods).unwrap_or(u32::MAX))
    }

    /// Returns the ratio of the measured usage to its target, in thousandths.
    fn ratio(&self, totals: &Totals) -> u128 {
        u128::from(totals.usage) * 100 * ON_TARGET / self.allowance(totals.measured).max(1)
    }

    /// Whether the value has changed enough to show the new one.
    pub(super) fn has_moved(&self, old: &Totals, new: &Totals) -> bool {
        let before = self.ratio(old);
        before.abs_diff(self.ratio(new)) * 100 >= before.max(ON_TARGET) * MOVEMENT_PERCENT_MIN
    }

    /// Returns the item of `status.currentMetrics`. A metric without a value keeps its position
    /// with an empty item.
    pub(super) fn status(&self, totals: Option<&Totals>) -> Value {
        let Some(totals) = totals else { return json!({"type": ""}) };
        if !self.is_usage() {
            let name = if matches!(self.goal, Goal::Total(_)) { "value" } else { "averageValue" };
            let metric = metrics_api::identifier(self.spec).json();
            let mut source = json!({"metric": metric, "current": {name: self.current(totals)}});
            let described = self.spec.object().described_object().present();
            let field = ObjectMetricStatus::FIELD.described_object();
            field.set_or_remove(&mut source, described.map(|object| object.json().clone()));
            return json!({"type": self.kind, self.field: source});
        }
        let mut source =
            json!({"name": self.resource, "current": {"averageValue": self.current(totals)}});
        // The status of a `Resource` metric has the same fields, without the container.
        let fields = ContainerResourceMetricStatus::FIELD;
        if matches!(self.goal, Goal::Utilization(_)) {
            fields.current().average_utilization().set(&mut source, utilization(totals));
        }
        fields.container().set_or_remove(&mut source, self.container);
        json!({"type": self.kind, self.field: source})
    }

    /// Returns the metric's name in Kubernetes' conditions and events.
    pub(super) fn name(&self) -> String {
        let scope = if self.container.is_some() { "container resource" } else { "resource" };
        match self.goal {
            _ if !self.is_usage() => {
                let kind = self.spec.object().described_object().kind();
                let owner = if kind.is_empty() { self.field } else { kind };
                format!("{owner} metric {}", metrics_api::identifier(self.spec).name())
            }
            Goal::Utilization(_) => {
                format!("{} {scope} utilization (percentage of request)", self.resource)
            }
            Goal::Average(_) | Goal::Total(_) => format!("{} {scope}", self.resource),
        }
    }

    /// Describes the value, the target and the pods, for the note of a command.
    fn describe(&self, totals: &Totals) -> String {
        let container =
            self.container.map(|name| format!(" of container {name}")).unwrap_or_default();
        let goal = match self.goal {
            Goal::Utilization(percent) => {
                format!("{}% of the request, target {percent}%", utilization(totals))
            }
            Goal::Average(goal) | Goal::Total(goal) => format!("target {}", self.quantity(goal)),
        };
        let groups = [
            (totals.measured, "measured"),
            (totals.missing, "without metrics"),
            (totals.unready, "unready"),
        ];
        let groups = groups.iter().filter(|(group, _)| group.pods > 0);
        let pods: Vec<String> =
            groups.map(|(group, state)| format!("{} {state}", group.pods)).collect();
        let name = if self.is_usage() { self.resource.to_owned() } else { self.name() };
        let verb = if matches!(self.goal, Goal::Total(_)) { "is" } else { "averages" };
        format!(
            "{name}{container} {verb} {}, {goal} (pods: {})",
            self.current(totals),
            pods.join(", ")
        )
    }

    /// Returns the value that is compared with the target.
    fn current(&self, totals: &Totals) -> String {
        let pods = if matches!(self.goal, Goal::Total(_)) { 1 } else { totals.measured.pods };
        self.quantity(totals.usage / u64::from(pods.max(1)))
    }

    fn quantity(&self, amount: u64) -> String {
        let text = if self.resource != "memory" {
            format!("{amount}m")
        } else {
            format!("{}Ki", amount.div_ceil(1_024))
        };
        canonical(&text).unwrap_or(text)
    }
}

/// Whether a pod's sample shows its share of the load.
enum Readiness {
    Unready,
    /// The pod became ready after another pod's window began. The other pod's sample still includes
    /// the load that has since moved to this pod.
    JustReady,
    Established,
}

/// Converts a quantity to bytes of memory, or to thousandths.
fn amount(resource: &str, amount: Amount<'_>) -> u64 {
    let thousandths = amount.quantity().map_or(0, |quantity| quantity.thousandths());
    let unit = if resource == "memory" { 1_000 } else { 1 };
    u64::try_from(thousandths).unwrap_or(0).div_ceil(unit)
}

fn utilization(totals: &Totals) -> i32 {
    i32::try_from(totals.usage.saturating_mul(100) / totals.measured.requests.max(1))
        .unwrap_or(i32::MAX)
}

/// Describes a measurement for the log.
pub(super) fn describe(
    autoscaler: HorizontalPodAutoscaler<'_>,
    measurement: &Measurement,
) -> String {
    let metrics =
        Metric::all(autoscaler).zip(&measurement.metrics).map(|(metric, totals)| match totals {
            Ok(totals) => metric.describe(totals),
            Err(error) => format!("{} is unknown: {error}", metric.name()),
        });
    metrics.collect::<Vec<_>>().join("; ")
}
