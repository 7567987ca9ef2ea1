//! One item of `spec.metrics`: sums it over pods, and computes the replicas that meet its target.
//! The rules are those of "Algorithm details" in Kubernetes' documentation of horizontal pod
//! autoscaling, in integer arithmetic.
use super::measurement::{Group, Measurement, Totals};
use api::kinds::autoscaling::horizontal_pod_autoscaler::source_field;
use api::kinds::conditions;
use api::kinds::core::pod::conditions::POD_READY;
use api::quantity::canonical;
use api::typed::autoscaling_v2::{
    ContainerResourceMetricStatus, HorizontalPodAutoscaler, MetricSpec,
};
use api::typed::core_v1::{Container, Pod, PodCondition, ResourceRequirements};
use api::typed::{Amount, PodPhase, RestartPolicy};
use model::revision::Millis;
use model::usage::Sample;
use serde_json::{Value, json};

/// For this long after a pod's start, its CPU usage counts only while it is ready.
const CPU_INITIALIZATION_MILLIS: u64 = 300_000;
/// An unready pod has never been ready if its condition last changed this soon after its start.
const INITIAL_READINESS_MILLIS: u64 = 30_000;
/// A value is recorded again when it has moved by this share of the target, or of the old value if
/// that is larger.
const MOVEMENT_PERCENT_MIN: u128 = 10;
/// Ratios of usage to target are in thousandths.
const ON_TARGET: u128 = 1_000;

pub(super) struct Metric<'a> {
    /// The metric's type, and the field that holds its source.
    pub(super) kind: &'a str,
    field: &'static str,
    resource: &'a str,
    container: Option<&'a str>,
    goal: Goal,
}

#[derive(Clone, Copy)]
enum Goal {
    /// Percent of the requests.
    Utilization(u32),
    /// Millicores or bytes for each pod.
    Average(u64),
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
        let goal = match target.average_utilization() {
            Some(percent) => Goal::Utilization(u32::try_from(percent).unwrap_or(u32::MAX)),
            None => Goal::Average(amount(resource, target.average_value())),
        };
        Self {
            kind: metric.r#type(),
            field: source_field(metric.json()),
            resource,
            container,
            goal,
        }
    }

    /// Sums the metric over `pods`. `since` is the start of the earliest window among their
    /// samples.
    ///
    /// # Errors
    /// The metric is not served, a pod lacks the request or the container, or no pod has a usable
    /// sample.
    pub(super) fn sum(
        &self,
        pods: &[(Value, Option<Sample>)],
        since: Millis,
    ) -> Result<Totals, String> {
        if !matches!(self.resource, "cpu" | "memory") {
            return Err("this metric is not served; use cpu or memory with the type Resource or \
                 ContainerResource"
                .into());
        }
        let mut totals = Totals::default();
        for (pod, sample) in pods {
            let pod = Pod::new(pod);
            let group = match (
                self.readiness(pod, since),
                sample.as_ref().and_then(|sample| self.usage(sample)),
            ) {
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
            0 if pods.is_empty() => {
                Err("no pods returned by selector while calculating replica count".into())
            }
            0 => Err("did not receive metrics for targeted pods (pods might be unready)".into()),
            _ if self.allowance(totals.measured) == 0 => {
                Err(format!("the pods request no {}", self.resource))
            }
            _ => Ok(totals),
        }
    }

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
        if matches!(self.goal, Goal::Average(_)) {
            return Ok(0);
        }
        let (resource, name) = (self.resource, pod.metadata().name());
        let of = |resources: ResourceRequirements<'_>| {
            resources.requests().get(resource).map(|request| amount(resource, request))
        };
        let required = |container: Container<'_>| {
            of(container.resources()).ok_or_else(|| {
                let container = container.name();
                format!("missing request for {resource} in container {container} of Pod {name}")
            })
        };

        let spec = pod.spec();
        let sidecars = spec
            .init_containers()
            .iter()
            .filter(|init| init.restart_policy() == RestartPolicy::Always);
        let mut containers = spec.containers().iter().chain(sidecars);
        match (self.container, of(spec.resources())) {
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

    /// Returns the usage at which `group` is exactly on target, in hundredths of a millicore or
    /// byte.
    fn allowance(&self, group: Group) -> u128 {
        match self.goal {
            Goal::Utilization(percent) => u128::from(group.requests) * u128::from(percent),
            Goal::Average(each) => u128::from(group.pods) * u128::from(each) * 100,
        }
    }

    /// Returns the replicas that bring the metric to its target. Pods without a sample always count
    /// against the change.
    pub(super) fn replicas(&self, totals: &Totals, current: u32, tolerance: Tolerance) -> u32 {
        let Totals { measured, missing, unready, .. } = *totals;
        // Returns the ratio of `used` to the group's allowance, and the pods among which `used` is
        // on target.
        let share = |used: u128, group: Group| {
            let allowance = self.allowance(group).max(1);
            let pods = used.saturating_mul(group.pods.into()).div_ceil(allowance);
            (used * ON_TARGET / allowance, u32::try_from(pods).unwrap_or(u32::MAX))
        };
        let used = u128::from(totals.usage) * 100;
        if used > self.allowance(measured) {
            let (ratio, pods) = share(used, measured.plus(missing).plus(unready));
            return if ratio > ON_TARGET + u128::from(tolerance.up) {
                pods.max(current)
            } else {
                current
            };
        }
        let assumed = self.allowance(missing).max(u128::from(missing.requests) * 100);
        let (ratio, pods) = share(used + assumed, measured.plus(missing));
        if ratio + u128::from(tolerance.down) < ON_TARGET { pods.min(current) } else { current }
    }

    /// Whether the value has changed enough to show the new one.
    pub(super) fn has_moved(&self, old: &Totals, new: &Totals) -> bool {
        let ratio = |of: &Totals| {
            u128::from(of.usage) * 100 * ON_TARGET / self.allowance(of.measured).max(1)
        };
        ratio(old).abs_diff(ratio(new)) * 100 >= ratio(old).max(ON_TARGET) * MOVEMENT_PERCENT_MIN
    }

    /// Returns the item of `status.currentMetrics`. A metric without a value keeps its position
    /// with an empty item.
    pub(super) fn status(&self, totals: Option<&Totals>) -> Value {
        let Some(totals) = totals else { return json!({"type": ""}) };
        let mut source =
            json!({"name": self.resource, "current": {"averageValue": self.average(totals)}});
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
            _ if self.resource.is_empty() => format!("{} metric", self.field),
            Goal::Utilization(_) => {
                format!("{} {scope} utilization (percentage of request)", self.resource)
            }
            Goal::Average(_) => format!("{} {scope}", self.resource),
        }
    }

    fn describe(&self, totals: &Totals) -> String {
        let container =
            self.container.map(|name| format!(" of container {name}")).unwrap_or_default();
        let goal = match self.goal {
            Goal::Utilization(percent) => {
                format!("{}% of the request, target {percent}%", utilization(totals))
            }
            Goal::Average(each) => format!("target {}", self.quantity(each)),
        };
        let groups = [
            (totals.measured, "measured"),
            (totals.missing, "without metrics"),
            (totals.unready, "unready"),
        ];
        let groups = groups.iter().filter(|(group, _)| group.pods > 0);
        let pods: Vec<String> =
            groups.map(|(group, state)| format!("{} {state}", group.pods)).collect();
        format!(
            "{}{container} averages {}, {goal} (pods: {})",
            self.resource,
            self.average(totals),
            pods.join(", ")
        )
    }

    fn average(&self, totals: &Totals) -> String {
        self.quantity(totals.usage / u64::from(totals.measured.pods.max(1)))
    }

    fn quantity(&self, amount: u64) -> String {
        let text = if self.resource == "cpu" {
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
    /// It became ready after some pod's window began. That pod's sample still includes the load
    /// that has moved here.
    JustReady,
    Established,
}

/// Converts a quantity to millicores or bytes.
fn amount(resource: &str, amount: Amount<'_>) -> u64 {
    let thousandths = amount.quantity().map_or(0, |quantity| quantity.thousandths());
    let unit = if resource == "cpu" { 1 } else { 1_000 };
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
