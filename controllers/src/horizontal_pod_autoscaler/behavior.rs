//! `spec.behavior`: tolerances, stabilization windows and scaling policies. Their history is stored
//! in the autoscaler, so it survives a change of leader.
use super::metric::Tolerance;
use api::quantity::thousandths;
use api::typed::autoscaling_v2::{HPAScalingPolicy, HPAScalingRules, HorizontalPodAutoscaler};
use model::revision::Millis;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use store::view::View;

const ANNOTATION: &str = "rutter.dev/scaling-history";
const TOLERANCE_THOUSANDTHS: u64 = 100;
const SCALE_DOWN_WINDOW_SECONDS: u64 = 300;
/// Without policies, one scaling may double the replicas or reach this number.
const SCALE_UP_LIMIT_MIN: u32 = 4;

/// An autoscaler's rules for both directions, and its history.
pub(super) struct Behavior<'a> {
    up: HPAScalingRules<'a>,
    down: HPAScalingRules<'a>,
    history: ScalingHistory,
}

/// Both lists start with the oldest item. They change only when an item is added, so a steady
/// autoscaler is not rewritten.
#[derive(Default, Serialize, Deserialize)]
struct ScalingHistory {
    /// Each recommendation lasts from its time until the next one.
    recommendations: Vec<(Millis, u32)>,
    /// The time of each scaling, and the replicas before and after it.
    scalings: Vec<(Millis, u32, u32)>,
}

impl<'a> Behavior<'a> {
    pub(super) fn read(view: &View, autoscaler: HorizontalPodAutoscaler<'a>) -> Self {
        let history = autoscaler.metadata().annotations().get(ANNOTATION).unwrap_or("");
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
        annotations.insert(autoscaler, ANNOTATION, json!(self.history).to_string());
    }

    pub(super) fn tolerance(&self) -> Tolerance {
        let of = |rules: HPAScalingRules<'_>| {
            rules
                .tolerance()
                .as_str()
                .map_or(TOLERANCE_THOUSANDTHS, |text| thousandths(text).unsigned_abs())
        };
        Tolerance { up: of(self.up), down: of(self.down) }
    }

    /// Records a recommendation. Returns the number nearest to it that all recommendations in the
    /// stabilization window support.
    pub(super) fn stabilize(&mut self, current: u32, recommended: u32, now: Millis) -> u32 {
        let window = |rules: HPAScalingRules<'_>, default| {
            unsigned(rules.stabilization_window_seconds()).unwrap_or(default)
        };
        let up = window(self.up, 0);
        let down = window(self.down, SCALE_DOWN_WINDOW_SECONDS);
        let expired = |all: &[(Millis, u32)], seconds| {
            all.iter()
                .skip(1)
                .take_while(|(replaced, _)| !is_within(*replaced, seconds, now))
                .count()
        };
        let all = &mut self.history.recommendations;
        if all.is_empty() {
            all.push((now, current));
        }
        if all.last().is_some_and(|(_, last)| *last != recommended) {
            all.push((now, recommended));
            all.drain(..expired(all, up.max(down)));
        }
        let recent = |seconds| all[expired(all, seconds)..].iter().map(|(_, replicas)| *replicas);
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
        if policy.r#type() == "Percent" {
            budget = budget
                .saturating_mul(u64::from(current).saturating_add_signed(-added))
                .div_ceil(100);
        }
        u32::try_from(budget.saturating_add_signed(if grows { -added } else { added }))
            .unwrap_or(u32::MAX)
    }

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

fn period(policy: HPAScalingPolicy<'_>) -> u64 {
    unsigned(policy.period_seconds()).unwrap_or(0)
}

fn unsigned(number: Option<i64>) -> Option<u64> {
    number?.try_into().ok()
}

fn is_within(time: Millis, seconds: u64, now: Millis) -> bool {
    now.0.saturating_sub(time.0) / 1_000 < seconds
}
