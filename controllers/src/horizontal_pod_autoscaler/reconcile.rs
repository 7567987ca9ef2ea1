//! One decision about one autoscaler. The new scale, the status and the Events are written in one
//! command. Conditions and Events have Kubernetes' reasons.
//!
//! A measurement passes three steps. Each metric recommends a number of replicas, and the highest
//! wins. The stabilization window then holds back a change that has not lasted long enough. Last,
//! the bounds and the scaling policies limit it. The result always lies within the bounds, and one
//! measurement causes at most one scaling.
use super::behavior::Behavior;
use super::measurement::Measurement;
use super::metric::{Metric, describe};
use super::target::Target;
use crate::framework::events;
use crate::framework::objects::ObjectError;
use crate::framework::writes::replace_with_memory;
use api::event_recorder::KubernetesEvent;
use api::kinds::conditions::{self, StatusCondition};
use api::parts::{self, Choice, Part};
use api::typed::Field;
use api::typed::autoscaling_v2::{
    HorizontalPodAutoscaler, HorizontalPodAutoscalerCondition, HorizontalPodAutoscalerStatus,
};
use model::command::Write;
use model::decision::Decision;
use model::object::Object;
use model::object::key::Key;
use model::revision::Millis;
use serde_json::Value;
use std::cmp::Ordering;
use std::sync::Arc;
use store::view::View;

const STATUS: Field<HorizontalPodAutoscalerStatus<'static>> =
    HorizontalPodAutoscaler::FIELD.status();
const ABLE: &str = "AbleToScale";
const ACTIVE: &str = "ScalingActive";
const LIMITED: &str = "ScalingLimited";
/// An older measurement causes no decision. The leader records a new one if it would.
const MEASUREMENT_AGE_MILLIS_MAX: u64 = 5_000;
/// The pause after a scaling before the bounds are enforced again. It slows a conflict with another
/// writer of the replicas.
const CORRECTION_PAUSE_MILLIS: u64 = 15_000;

/// Returns the autoscaler at `key`, unless it is being deleted or the part is off.
pub(super) fn active<'a>(view: &'a View, key: &Key) -> Option<&'a Arc<Object>> {
    let object = view.get_key(key).filter(|object| object.facet.deleting.is_none())?;
    (Part::Autoscaler.choice(view.get_key(&parts::key())) == Choice::Builtin).then_some(object)
}

/// Scales the target if needed, and updates the autoscaler's status and history.
///
/// It decides as if the autoscaler `object` had the value `old`. So `Query::record` can try a
/// measurement that is not in the log, to see whether it is worth recording.
pub(super) fn decide(
    view: &View,
    object: &Object,
    old: Value,
    now: Millis,
) -> Result<Decision, ObjectError> {
    let autoscaler = HorizontalPodAutoscaler::new(&old);
    let bound = |bound: Option<i64>| bound.and_then(|bound| u32::try_from(bound).ok()).unwrap_or(1);
    let min = bound(autoscaler.spec().min_replicas());
    let mut sync = AutoscalerSync {
        view,
        now,
        generation: object.facet.generation,
        min,
        max: bound(autoscaler.spec().max_replicas()).max(min),
        old: autoscaler,
        new: old.clone(),
        behavior: Behavior::read(view, autoscaler),
        writes: Vec::new(),
        note: String::new(),
        wake_at: None,
    };

    // A missing target becomes a condition instead of an error, so the status is still written.
    match Target::find(view, autoscaler) {
        Ok(target) => sync.reconcile(&target),
        Err(error) => {
            let message =
                format!("the HPA controller was unable to get the target's current scale: {error}");
            if sync.set_failed(ABLE, "FailedGetScale", &message) {
                sync.record_event(true, "FailedGetScale", &error);
            }
        }
    }

    // The comparison is with `old`, so that a trial measurement alone does not count as a change.
    let AutoscalerSync { mut new, behavior, mut writes, note, wake_at, .. } = sync;
    STATUS.observed_generation().set(&mut new, object.facet.generation);
    behavior.write(&mut new);
    let own = if new == old { Vec::new() } else { replace_with_memory(view, object, new)? };
    if own.is_empty() {
        // A scaling without its history would escape the rate limits.
        writes.clear();
    }
    writes.extend(own);
    Ok(Decision { wake_at, ..Decision::one(writes, note) })
}

/// The working state of one decision about an autoscaler.
struct AutoscalerSync<'a> {
    view: &'a View,
    now: Millis,
    generation: u64,
    min: u32,
    max: u32,
    old: HorizontalPodAutoscaler<'a>,
    new: Value,
    behavior: Behavior<'a>,
    writes: Vec<Write>,
    note: String,
    wake_at: Option<Millis>,
}

impl AutoscalerSync<'_> {
    /// Reports the first reason why the target cannot be scaled, or else scales it. The bounds come
    /// before the measurement, because they apply even without metrics.
    fn reconcile(&mut self, target: &Target<'_>) {
        let current = target.replicas;
        STATUS.current_replicas().set(&mut self.new, current);
        STATUS.desired_replicas().set(&mut self.new, current);
        if self.old_condition(ABLE).is_none_or(|able| able.reason() == "FailedGetScale") {
            self.set(
                ABLE,
                true,
                "SucceededGetScale",
                "the HPA controller was able to get the target's current scale",
            );
        }

        let autoscalers = super::target::autoscalers(self.view, self.old);
        if autoscalers.len() > 1 {
            let message = format!(
                "the autoscalers {} have the same target; delete all but one",
                autoscalers.join(", ")
            );
            self.fail(ACTIVE, "AmbiguousSelector", &message);
        } else if current == 0 {
            self.set(
                ACTIVE,
                false,
                "ScalingDisabled",
                "scaling is disabled since the replica count of the target is zero",
            );
        } else if !(self.min..=self.max).contains(&current) {
            self.enforce_bounds(target);
        } else if target.selector().is_none() {
            self.fail(ACTIVE, "InvalidSelector", "the HPA target's scale is missing a selector");
        } else if let Some(measurement) =
            Measurement::read(self.old).filter(|found| self.is_current(found, current))
        {
            // The leader tries each measurement, so no other change need wake this check.
            let rival = |selector| super::target::rival(self.view, self.old, &selector);
            match target.selector().and_then(rival) {
                Some(rival) => {
                    let message = format!(
                        "the target's selector also selects pods of the autoscaler {rival}; give \
                         the workloads different labels"
                    );
                    self.fail(ACTIVE, "AmbiguousSelector", &message);
                }
                None => self.follow(target, &measurement),
            }
        }
    }

    /// Whether the measurement is recent, and shows the present spec and size.
    fn is_current(&self, measurement: &Measurement, replicas: u32) -> bool {
        let shows_present_state =
            (measurement.generation, measurement.replicas) == (self.generation, replicas);
        // A scaling gets the time of its measurement, which therefore cannot be used again.
        let is_unused = measurement.time > self.behavior.last_scaling();
        let age = self.now.0.checked_sub(measurement.time.0);
        shows_present_state && is_unused && age.is_some_and(|age| age <= MEASUREMENT_AGE_MILLIS_MAX)
    }

    /// Scales a target that is out of bounds to the nearest bound. A new spec applies at once.
    /// Otherwise the correction waits for `CORRECTION_PAUSE_MILLIS` after the last scaling.
    fn enforce_bounds(&mut self, target: &Target<'_>) {
        let due = Millis(self.behavior.last_scaling().0.saturating_add(CORRECTION_PAUSE_MILLIS));
        let observed =
            self.old.status().observed_generation() == Some(self.generation.cast_signed());
        if due > self.now && observed {
            self.wake_at = Some(due);
            return;
        }
        let (replicas, reason) = match target.replicas < self.min {
            true => (self.min, "Current number of replicas below Spec.MinReplicas"),
            false => (self.max, "Current number of replicas above Spec.MaxReplicas"),
        };
        self.note = format!("the bounds are {} and {}", self.min, self.max);
        self.rescale(target, replicas, reason, self.now);
    }

    /// Scales by a measurement. Windows and periods end at the measurement's time, so deciding
    /// again changes nothing.
    fn follow(&mut self, target: &Target<'_>, measurement: &Measurement) {
        let current = target.replicas;
        let time = measurement.time;
        self.note = describe(self.old, measurement);
        let Some((recommended, metric)) = self.recommend(measurement) else {
            // A time without metrics does not count as a time of low or high usage.
            self.behavior.stabilize(current, current, time);
            return;
        };

        // All numbers beyond a bound have the same effect, so the history need not tell them apart.
        let recommended =
            recommended.min(self.max.saturating_add(1)).max(self.min.saturating_sub(1)).max(1);

        // The window holds back a change until all its recommendations support that change.
        let mut stable = self.behavior.stabilize(current, recommended, time);
        if measurement.since < self.behavior.last_scaling() {
            // The samples began before the last scaling, so they do not show all the load that the
            // remaining pods have taken over. They may only add pods.
            stable = stable.max(current);
        }

        // The bounds and the rate limits come last, so that nothing overrides them.
        let desired = self.limit(current, stable, time);
        match desired.cmp(&current) {
            Ordering::Greater => {
                self.rescale(target, desired, &format!("{metric} above target"), time)
            }
            Ordering::Less => self.rescale(target, desired, "All metrics below target", time),
            Ordering::Equal => {
                // Nothing is scaled. The condition says whether the window is the reason.
                let (reason, message) = match stable.cmp(&recommended) {
                    Ordering::Equal => {
                        ("ReadyForNewScale", "recommended size matches current size")
                    }
                    Ordering::Less => (
                        "ScaleUpStabilized",
                        "recent recommendations were lower than the current one",
                    ),
                    Ordering::Greater => (
                        "ScaleDownStabilized",
                        "recent recommendations were higher than the current one",
                    ),
                };
                self.set(ABLE, true, reason, message);
            }
        }
    }

    /// Returns the most replicas that a metric asks for, and the metric's name. While one metric is
    /// unknown, the others can only scale up.
    fn recommend(&mut self, measurement: &Measurement) -> Option<(u32, String)> {
        let current = measurement.replicas;
        let tolerance = self.behavior.tolerance();
        let metrics: Vec<_> = Metric::all(self.old).zip(&measurement.metrics).collect();
        // `unknown` below handles the metrics that have failed.
        let known =
            metrics.iter().filter_map(|(metric, totals)| Some((metric, totals.as_ref().ok()?)));
        let highest = known
            .map(|(metric, totals)| (metric.replicas(totals, current, tolerance), metric.name()))
            .max();
        let unknown =
            metrics.iter().find_map(|(metric, totals)| Some((metric, totals.as_ref().err()?)));
        if let Some((metric, error)) = unknown
            && highest.as_ref().is_none_or(|(replicas, _)| *replicas <= current)
        {
            let message = format!(
                "the HPA was unable to compute the replica count from {}: {error}",
                metric.name()
            );
            let reason = format!("FailedGet{}Metric", metric.kind);
            if self.set_failed(ACTIVE, &reason, &message) {
                let cause = format!("failed to get {}: {error}", metric.name());
                self.record_event(true, &reason, &cause);
                let invalid = metrics.iter().filter(|(_, totals)| totals.is_err()).count();
                let counts = format!("{invalid} invalid out of {}", metrics.len());
                let summary = format!("invalid metrics ({counts}), first error is: {cause}");
                self.record_event(true, "FailedComputeMetricsReplicas", &summary);
            }
            return None;
        }
        let message = format!(
            "the HPA was able to successfully calculate a replica count from {}",
            highest.as_ref()?.1
        );
        self.set(ACTIVE, true, "ValidMetricFound", &message);
        highest
    }

    /// Applies the bounds and the scaling policies to `wanted`. `current` must be within the
    /// bounds.
    fn limit(&mut self, current: u32, wanted: u32, time: Millis) -> u32 {
        let bounded = wanted.clamp(self.min, self.max);
        let allowed = self.behavior.limit_rate(current, bounded, time);
        // The policies only shorten the way from `current` to `bounded`.
        assert!((self.min..=self.max).contains(&allowed), "a scaling stays within the bounds");

        let (reason, state) = match (allowed.cmp(&bounded), bounded.cmp(&wanted)) {
            (Ordering::Less, _) => {
                ("ScaleUpLimit", "increasing faster than the maximum scale rate")
            }
            (Ordering::Greater, _) => {
                ("ScaleDownLimit", "decreasing faster than the maximum scale rate")
            }
            (_, Ordering::Less) => ("TooManyReplicas", "more than the maximum replica count"),
            (_, Ordering::Greater) => ("TooFewReplicas", "less than the minimum replica count"),
            (_, Ordering::Equal) => ("DesiredWithinRange", "within the acceptable range"),
        };
        self.set(
            LIMITED,
            allowed != wanted,
            reason,
            &format!("the desired replica count is {state}"),
        );
        allowed
    }

    /// Scales the target, and records that in the history, the status and an Event.
    fn rescale(&mut self, target: &Target<'_>, replicas: u32, reason: &str, time: Millis) {
        match target.scale(replicas, self.now, &mut self.new) {
            Ok(write) => self.writes.extend(write),
            Err(error) => {
                let message =
                    format!("the HPA controller was unable to update the target scale: {error}");
                return self.fail(ABLE, "FailedUpdateScale", &message);
            }
        }
        self.behavior.record_scaling(target.replicas, replicas, time);
        STATUS.desired_replicas().set(&mut self.new, replicas);
        STATUS.last_scale_time().set(&mut self.new, self.now.rfc3339());
        let message =
            format!("the HPA controller was able to update the target scale to {replicas}");
        self.set(ABLE, true, "SucceededRescale", &message);
        self.record_event(
            false,
            "SuccessfulRescale",
            &format!("New size: {replicas}; reason: {reason}"),
        );
        self.note = format!("scaled from {} to {replicas}: {}", target.replicas, self.note);
    }

    fn old_condition(&self, kind: &str) -> Option<HorizontalPodAutoscalerCondition<'_>> {
        self.old.status().conditions().iter().find(|condition| condition.r#type() == kind)
    }

    /// Sets the condition `kind` in the new status.
    fn set(&mut self, kind: &str, holds: bool, reason: &str, message: &str) {
        let status = if holds { "True" } else { "False" };
        conditions::put(
            &mut self.new,
            StatusCondition { kind, status, reason, message },
            self.now,
            false,
        );
    }

    /// Sets a condition to false, and records a warning if the failure is new.
    fn fail(&mut self, kind: &str, reason: &str, message: &str) {
        if self.set_failed(kind, reason, message) {
            self.record_event(true, reason, message);
        }
    }

    /// Sets a condition to false, and returns whether the failure is new.
    fn set_failed(&mut self, kind: &str, reason: &str, message: &str) -> bool {
        self.set(kind, false, reason, message);
        self.old_condition(kind).is_none_or(|old| old.message() != message)
    }

    fn record_event(&mut self, warning: bool, reason: &str, message: &str) {
        let event =
            KubernetesEvent { component: "horizontal-pod-autoscaler", warning, reason, message };
        self.writes.extend(events::write(self.view, self.old.json(), event, self.now));
    }
}
