//! Applies an autoscaler's `spec.behavior`: tolerances, stabilization windows and scaling policies.
//! Their history is in the autoscaler's memory, so it survives a change of leader.
use super::metric::Tolerance;
use api::controller_memory::SCALING_HISTORY;
use api::quantity::thousandths;
use api::typed::autoscaling_v2::{HPAScalingPolicy, HPAScalingRules, HorizontalPodAutoscaler};
use model::revision::Millis;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use store::view::View;

/// Kubernetes' default tolerance: a deviation of 10% from the target causes no scaling.
const TOLERANCE_THOUSANDTHS: u64 = 100;
/// Kubernetes' default stabilization window for scaling down.
const SCALE_DOWN_WINDOW_SECONDS: u64 = 300;
/// Without policies, one scaling may double the replicas or reach this number.
const SCALE_UP_LIMIT_MIN: u32 = 4;

/// An autoscaler's rules for both directions, and its history.
pub(super) struct Behavior<'a> {
    up: HPAScalingRules<'a>,
    down: HPAScalingRules<'a>,
    history: ScalingHistory,
}

/// An autoscaler's recent recommendations and scalings. Both lists start with the oldest item. They
/// change only when an item is added, so a steady autoscaler is not rewritten.
#[derive(Default, Serialize, Deserialize)]
struct ScalingHistory {
    /// Each recommendation lasts from its time until the next one.
    recommendations: Vec<(Millis, u32)>,
    /// The time of each scaling, and the replicas before and after it.
    scalings: Vec<(Millis, u32, u32)>,
}

impl<'a> Behavior<'a> {
    pub(super) fn read(view: &View, autoscaler: HorizontalPodAutoscaler<'a>) -> Self {
        let history = autoscaler.metadata().annotations().get(SCALING_HISTORY).unwrap_or("");
        let mut history: ScalingHistory = serde_json::from_str(history).unwrap_or_default();
        let recommended = history.recommendations.iter_mut().map(|(time, _)| time);
        for time in recommended.chain(history.scalings.iter_mut().map(|(time, ..)| time)) {
            *time = view.timer_start(*time);
        }
        Self {
            up: autoscaler.spec().behavior().scale_up(),
            down: autoscaler.spec().behavior().scale_down(),
            history,
        }
    }

    pub(super) fn write(&self, autoscaler: &mut Value) {
        let annotations = HorizontalPodAutoscaler::FIELD.metadata().annotations();
        annotations.insert(autoscaler, SCALING_HISTORY, json!(self.history).to_string());
    }

    pub(super) fn tolerance(&self) -> Tolerance {
        Tolerance { up: tolerance_of(self.up), down: tolerance_of(self.down) }
    }

    /// Records a recommendation. Returns the number nearest to it that all recommendations in the
    /// stabilization window support.
    ///
    /// Suppose that there are 10 replicas, and the window for scaling down has the recommendations
    /// 6, 8 and now 3. The result is 8, so a short drop of the load removes no needed pods.
    pub(super) fn stabilize(&mut self, current: u32, recommended: u32, now: Millis) -> u32 {
        let up = unsigned(self.up.stabilization_window_seconds()).unwrap_or(0);
        let down =
            unsigned(self.down.stabilization_window_seconds()).unwrap_or(SCALE_DOWN_WINDOW_SECONDS);

        let all = &mut self.history.recommendations;

        // The history begins with the current size, so a new autoscaler also waits for its window.
        if all.is_empty() {
            all.push((now, current));
        }
        if all.last().is_some_and(|(_, last)| *last != recommended) {
            all.push((now, recommended));
            all.drain(..count_expired(all, up.max(down), now));
        }

        let recent =
            |seconds| all[count_expired(all, seconds, now)..].iter().map(|(_, replicas)| *replicas);
        current
            .clamp(recent(up).fold(recommended, u32::min), recent(down).fold(recommended, u32::max))
    }

    /// Returns the number nearest to `wanted` that the scaling policies allow now.
    pub(super) fn limit_rate(&self, current: u32, wanted: u32, now: Millis) -> u32 {
        let grows = wanted > current;
        let rules = if grows { self.up } else { self.down };
        let steps = rules.policies().iter().map(|policy| self.step(policy, current, grows, now));
        let step = match rules.select_policy() {
            "Disabled" => Some(0),
            "Min" => steps.min(),
            _ => steps.max(),
        };
        match step {
            Some(step) => wanted.clamp(current.saturating_sub(step), current.saturating_add(step)),
            None => wanted.min(current.saturating_mul(2).max(SCALE_UP_LIMIT_MIN)),
        }
    }

    /// Returns how many more pods a policy allows to be added or removed in its period.
    fn step(&self, policy: HPAScalingPolicy<'_>, current: u32, grows: bool, now: Millis) -> u32 {
        let recent =
            self.history.scalings.iter().filter(|(time, ..)| is_within(*time, period(policy), now));
        let added: i64 = recent.map(|(_, from, to)| i64::from(*to) - i64::from(*from)).sum();
        let mut budget = unsigned(policy.value()).unwrap_or(0);

        // A percentage refers to the replicas at the start of the period.
        if policy.r#type() == "Percent" {
            budget = budget
                .saturating_mul(u64::from(current).saturating_add_signed(-added))
                .div_ceil(100);
        }
        u32::try_from(budget.saturating_add_signed(if grows { -added } else { added }))
            .unwrap_or(u32::MAX)
    }

    /// Records a scaling, and forgets those that are older than the period of every policy.
    pub(super) fn record_scaling(&mut self, from: u32, to: u32, now: Millis) {
        let longest =
            self.up.policies().iter().chain(self.down.policies()).map(period).fold(0, u64::max);
        self.history.scalings.retain(|(time, ..)| is_within(*time, longest, now));
        self.history.scalings.push((now, from, to));
    }

    /// Returns the time of the last scaling, or the epoch.
    pub(super) fn last_scaling(&self) -> Millis {
        self.history.scalings.last().map_or(Millis(0), |(time, ..)| *time)
    }
}

/// Returns the tolerance of one direction, in thousandths.
fn tolerance_of(rules: HPAScalingRules<'_>) -> u64 {
    rules
        .tolerance()
        .as_str()
        .map_or(TOLERANCE_THOUSANDTHS, |text| thousandths(text).unsigned_abs())
}

/// Counts the recommendations that were replaced by the next one at least `seconds` ago.
fn count_expired(recommendations: &[(Millis, u32)], seconds: u64, now: Millis) -> usize {
    let successors = recommendations.iter().skip(1);
    successors.take_while(|(replaced, _)| !is_within(*replaced, seconds, now)).count()
}

fn period(policy: HPAScalingPolicy<'_>) -> u64 {
    unsigned(policy.period_seconds()).unwrap_or(0)
}

fn unsigned(number: Option<i64>) -> Option<u64> {
    number?.try_into().ok()
}

fn is_within(time: Millis, seconds: u64, now: Millis) -> bool {
    now.0.saturating_sub(time.0) / 1_000 < seconds
}
