//! A DaemonSet's update strategy, and the checks whether a pod is updated or available.
use super::labels::hash;
use crate::framework::pods::PodSummary;
use api::typed::apps_v1::{DaemonSet, RollingUpdateDaemonSet};
use api::typed::{Rounding, UpdateStrategyType};
use model::revision::Millis;
use serde_json::Value;
use store::view::View;

/// All that a plan needs to judge a pod: the set's strategy, its current template and the time.
pub(super) struct UpdateStrategy {
    /// The hash of the current template.
    pub(super) hash: String,
    pub(super) view: View,
    pub(super) now: Millis,
    /// Seconds that a pod must have been ready to count as available.
    pub(super) min_ready_seconds: i64,
    /// The field `rollingUpdate`, or `None` for the strategy `OnDelete`.
    rolling: Option<Value>,
}

impl UpdateStrategy {
    pub(super) fn read(set: DaemonSet<'_>, hash: &str, view: &View, now: Millis) -> Self {
        let rolls = set.spec().update_strategy().r#type() != UpdateStrategyType::OnDelete;
        let rolling = rolls.then(|| set.spec().update_strategy().rolling_update().json().clone());
        Self {
            hash: hash.into(),
            view: view.clone(),
            now,
            min_ready_seconds: set.spec().min_ready_seconds().unwrap_or(0),
            rolling,
        }
    }

    pub(super) fn rolls(&self) -> bool {
        self.rolling.is_some()
    }

    fn rolling_update(&self) -> RollingUpdateDaemonSet<'_> {
        RollingUpdateDaemonSet::new(self.rolling.as_ref().unwrap_or(&Value::Null))
    }

    /// Whether a node may have two pods for a while.
    pub(super) fn surges(&self) -> bool {
        self.surge(1) > 0
    }

    /// Resolves `maxSurge` for `wanted` pods.
    pub(super) fn surge(&self, wanted: i64) -> i64 {
        self.rolling_update().max_surge().scaled(wanted, Rounding::Up).unwrap_or(0)
    }

    /// Resolves `maxUnavailable` for `wanted` pods.
    pub(super) fn unavailable(&self, wanted: i64) -> i64 {
        let unavailable =
            self.rolling_update().max_unavailable().scaled(wanted, Rounding::Up).unwrap_or(1);
        // With both at zero, the update could never progress.
        if unavailable == 0 && self.surge(wanted) == 0 { 1 } else { unavailable }
    }

    /// Whether the pod was built from the current template.
    pub(super) fn updated(&self, pod: &PodSummary) -> bool {
        hash(&pod.object) == self.hash
    }

    /// Whether the pod has not finished, and has been ready for `minReadySeconds`.
    pub(super) fn available(&self, pod: &PodSummary) -> bool {
        !pod.finished()
            && pod.available_at(&self.view, self.min_ready_seconds).is_some_and(|at| at <= self.now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn max_unavailable_and_max_surge_resolve_as_in_kubernetes() {
        for (strategy, unavailable, surge) in [
            (
                json!({
                    "type": "RollingUpdate",
                    "rollingUpdate": {"maxUnavailable": 2, "maxSurge": 0},
                }),
                2,
                0,
            ),
            (json!({"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": "10%"}}), 1, 0),
            (
                json!({
                    "type": "RollingUpdate",
                    "rollingUpdate": {"maxUnavailable": 0, "maxSurge": "34%"},
                }),
                0,
                4,
            ),
            (
                json!({
                    "type": "RollingUpdate",
                    "rollingUpdate": {"maxUnavailable": 0, "maxSurge": 0},
                }),
                1,
                0,
            ),
            (json!({"type": "OnDelete", "rollingUpdate": {"maxSurge": 3}}), 1, 0),
            (json!({}), 1, 0),
        ] {
            let set = json!({"spec": {"updateStrategy": strategy}});
            let rules =
                UpdateStrategy::read(DaemonSet::new(&set), "h", &View::default(), Millis(0));
            assert_eq!(
                (rules.unavailable(10), rules.surge(10)),
                (unavailable, surge),
                "{strategy}"
            );
            assert_eq!(rules.surges(), surge > 0, "{strategy}");
        }
    }
}
