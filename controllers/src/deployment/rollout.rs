//! Computes the next replica count of each ReplicaSet, for rolling updates and for scaling a
//! Deployment.
use api::typed::apps_v1::Deployment;
use api::typed::{FromJson, IntOrString, Rounding, UpdateStrategyType};
use model::injected_bugs::{Bug, injected};
use serde_json::Value;

/// The replica counts of one ReplicaSet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SetSize {
    /// The set's `spec.replicas`, which the functions of this module change.
    pub(crate) wanted: i64,
    /// The number of the set's available pods.
    pub(crate) available: i64,
    /// The Deployment's replicas plus surge when the set was last scaled (the annotation
    /// `max-replicas`), or 0 if that is unknown.
    pub(crate) known_max: i64,
    /// The Deployment's replicas when the set was last scaled (the annotation `desired-replicas`).
    pub(crate) known_desired: Option<i64>,
}

/// The Deployment's replica count and strategy, with percentages resolved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RolloutLimits {
    pub(crate) desired: i64,
    pub(crate) surge: i64,
    pub(crate) unavailable: i64,
    pub(crate) recreate: bool,
}

impl RolloutLimits {
    pub(crate) fn read(deployment: Deployment<'_>) -> Self {
        let desired = deployment.spec().replicas().unwrap_or(1).max(0);
        let strategy = deployment.spec().strategy();
        let recreate = strategy.r#type() == UpdateStrategyType::Recreate;
        let default = Value::from("25%");
        let bound = |bound, rounding| resolve(bound, &default, desired, rounding);
        if recreate {
            // Such a Deployment is available only with all its pods, as in Kubernetes.
            return Self { desired, surge: 0, unavailable: 0, recreate };
        }
        let surge = bound(strategy.rolling_update().max_surge(), Rounding::Up);
        let mut unavailable =
            bound(strategy.rolling_update().max_unavailable(), Rounding::Down).min(desired);
        // With both at zero, the rollout could never progress. Validation forbids this, but
        // rounding can cause it.
        if surge == 0 && unavailable == 0 {
            unavailable = 1;
        }
        Self { desired, surge, unavailable, recreate }
    }

    /// The maximum number of pods.
    pub(crate) fn max_pods(self) -> i64 {
        if self.desired > 0 { self.desired + self.surge } else { 0 }
    }

    /// The minimum number of available pods.
    pub(crate) fn min_available(self) -> i64 {
        (self.desired - self.unavailable).max(0)
    }
}

/// Converts `maxSurge` or `maxUnavailable`, or `default` if it is not set, into a number of pods.
fn resolve(bound: IntOrString<'_>, default: &Value, desired: i64, rounding: Rounding) -> i64 {
    let bound = if bound.is_set() { bound } else { IntOrString::from_json(default) };
    bound.scaled(desired, rounding).unwrap_or(0).max(0)
}

/// The replicas with which a new ReplicaSet starts beside `others`.
pub(crate) fn initial_replicas(limits: RolloutLimits, others: &[SetSize]) -> i64 {
    if limits.recreate {
        return limits.desired;
    }
    let total: i64 = others.iter().map(|set| set.wanted).sum();
    (limits.desired + limits.surge - total).clamp(0, limits.desired)
}

/// Takes one step of a rolling update. `old` is ordered from the oldest.
///
/// Suppose that 10 replicas are desired, with a surge of 3 and 2 unavailable. From 10 available old
/// pods, the first step gives 3 new and 8 old replicas, and the second 5 and 8. From then on, each
/// new pod that becomes available lets one old pod go.
pub(crate) fn roll(limits: RolloutLimits, new: &mut SetSize, old: &mut [SetSize]) {
    let total =
        |old: &[SetSize], new: &SetSize| old.iter().map(|set| set.wanted).sum::<i64>() + new.wanted;

    // Scale the new set up as far as `maxSurge` allows.
    if new.wanted > limits.desired {
        model::mark!("deployment-shrunk-during-rollout");
        new.wanted = limits.desired;
    } else if new.wanted < limits.desired {
        let budget = (limits.desired + limits.surge - total(old, new)).max(0);
        let budget = if injected(Bug::MaxSurgeIgnored) { limits.desired } else { budget };
        new.wanted += budget.min(limits.desired - new.wanted);
    }

    // Remove unavailable old pods first, because that costs no availability. Unavailable pods of
    // the new set reduce how far the old sets may be scaled down.
    let missing = (new.wanted - new.available).max(0);
    let mut removable = total(old, new) - limits.min_available() - missing;
    for set in old.iter_mut() {
        let unhealthy = (set.wanted - set.available).max(0);
        let removed = unhealthy.min(removable).max(0);
        model::mark!("rollout-removed-unavailable-pods", if removed > 0);
        set.wanted -= removed;
        removable -= removed;
    }

    // Then remove available old pods as far as `maxUnavailable` allows.
    let available: i64 =
        old.iter().map(|set| set.available.min(set.wanted)).sum::<i64>() + new.available;
    let mut spare = (available - limits.min_available()).max(0);
    for set in old.iter_mut() {
        let removed = set.wanted.min(spare);
        set.wanted -= removed;
        spare -= removed;
    }

    assert!(new.wanted <= limits.desired, "the new set never exceeds the desired replicas");
    assert!(old.iter().all(|set| set.wanted >= 0), "no set is scaled below zero");
    assert!(spare >= 0, "no more available pods are removed than maxUnavailable allows");
}

/// Scales to `spec.replicas` without advancing the rollout. `sets` is sorted oldest first, and
/// `new` is the index of the set with the current template.
pub(crate) fn scale(limits: RolloutLimits, sets: &mut [SetSize], new: Option<usize>) {
    // Outside a rollout, one set gets all replicas.
    let active: Vec<usize> = (0..sets.len()).filter(|at| sets[*at].wanted > 0).collect();
    let only = match &active[..] {
        [] => new.or(sets.len().checked_sub(1)),
        [only] => Some(*only),
        _ => None,
    };
    if let Some(only) = only {
        sets[only].wanted = limits.desired;
        return;
    }

    // If the new set alone has all desired pods available, the old sets are not needed.
    if let Some(new) = new
        && sets[new].wanted == limits.desired
        && sets[new].available == limits.desired
        && sets[new].known_desired == Some(limits.desired)
    {
        for (at, set) in sets.iter_mut().enumerate() {
            set.wanted = if at == new { set.wanted } else { 0 };
        }
        return;
    }
    if !limits.recreate {
        model::mark!("deployment-scaled-proportionally");
        scale_proportionally(limits, sets, active);
    }
}

/// Spreads the change over the active sets in proportion to their size, the remainder to the
/// largest.
///
/// For example, if the limit of pods grows from 10 to 15, sets of 8 and 2 become 12 and 3.
fn scale_proportionally(limits: RolloutLimits, sets: &mut [SetSize], mut active: Vec<usize>) {
    let total: i64 = active.iter().map(|at| sets[*at].wanted).sum();
    let change = limits.max_pods() - total;
    // Largest first. Among equal sets, the newer one grows first and the older one shrinks first.
    active.sort_by_key(|at| {
        let order = i64::try_from(*at).unwrap_or(i64::MAX);
        (-sets[*at].wanted, if change > 0 { -order } else { order })
    });
    let mut assigned = 0;
    for at in &active {
        let set = &mut sets[*at];
        let part = if limits.desired == 0 { -set.wanted } else { proportion(limits, set, total) };
        let left = change - assigned;
        let part = if change > 0 { part.min(left).max(0) } else { part.max(left).min(0) };
        set.wanted += part;
        assigned += part;
    }
    if let Some(largest) = active.first() {
        sets[*largest].wanted = (sets[*largest].wanted + change - assigned).max(0);
    }
}

/// Returns the set's rounded share of the new size minus its current size.
fn proportion(limits: RolloutLimits, set: &SetSize, total: i64) -> i64 {
    let was = if set.known_max > 0 { set.known_max } else { total.max(1) };
    let scaled = i128::from(set.wanted) * i128::from(limits.max_pods());
    let rounded = (2 * scaled + i128::from(was)) / (2 * i128::from(was));
    i64::try_from(rounded).unwrap_or(i64::MAX) - set.wanted
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;

    fn set(wanted: i64, available: i64) -> SetSize {
        SetSize { wanted, available, ..SetSize::default() }
    }

    fn limits(desired: i64, surge: i64, unavailable: i64) -> RolloutLimits {
        RolloutLimits { desired, surge, unavailable, recreate: false }
    }

    #[test]
    fn max_surge_rounds_up_and_max_unavailable_rounds_down() {
        let read = |deployment: &Value| RolloutLimits::read(Deployment::new(deployment));
        assert_eq!(read(&json!({"spec": {"replicas": 10}})), limits(10, 3, 2));
        let fixed = json!({
            "spec": {
                "replicas": 2,
                "strategy": {"rollingUpdate": {"maxSurge": 0, "maxUnavailable": "10%"}},
            }
        });
        assert_eq!(read(&fixed), limits(2, 0, 1));
    }

    #[test]
    fn a_rollout_advances_only_as_pods_become_available() {
        let mut new = set(0, 0);
        let mut old = [set(10, 10)];
        roll(limits(10, 3, 2), &mut new, &mut old);
        assert_eq!((new.wanted, old[0].wanted), (3, 8));
        // No new pod became available, so the old set does not shrink further.
        old[0].available = 8;
        let before = (new.clone(), old.clone());
        roll(limits(10, 3, 2), &mut new, &mut old);
        assert_eq!(new.wanted, 5);
        assert_eq!(old, before.1);
    }

    #[test]
    fn scaling_in_the_middle_of_a_rollout_keeps_the_proportions() {
        let known =
            |wanted| SetSize { known_max: 13, known_desired: Some(10), ..set(wanted, wanted) };
        let mut sets = [known(8), known(5)];
        scale(limits(30, 3, 2), &mut sets, Some(1));
        assert_eq!(sets.iter().map(|set| set.wanted).collect::<Vec<_>>(), [20, 13]);
    }

    fn total(new: &SetSize, old: &[SetSize]) -> i64 {
        old.iter().chain([new]).map(|set| set.wanted).sum()
    }

    fn available(new: &SetSize, old: &[SetSize]) -> i64 {
        old.iter().chain([new]).map(|set| set.available.min(set.wanted)).sum()
    }

    proptest! {
        #[test]
        fn a_rollout_keeps_its_bounds_and_completes(
            desired in 0_i64..30, surge in 0_i64..10, unavailable in 0_i64..10,
            sizes in proptest::collection::vec((0_i64..20, 0_i64..20), 0..4),
        ) {
            prop_assume!(surge + unavailable > 0);
            let unavailable = unavailable.min(desired).max(i64::from(surge == 0));
            let limits = limits(desired, surge, unavailable);
            let mut old: Vec<SetSize> =
                sizes.iter().map(|&(wanted, ready)| set(wanted, ready.min(wanted))).collect();
            let mut new = set(initial_replicas(limits, &old), 0);
            for _ in 0..400 {
                let pods = total(&new, &old);
                let serving = available(&new, &old);
                roll(limits, &mut new, &mut old);
                prop_assert!(total(&new, &old) <= pods.max(desired + surge));
                prop_assert!(
                    available(&new, &old) >= serving.min(limits.min_available()), "{new:?} {old:?}"
                );
                // All new pods become available. Old pods stay available until their set is scaled
                // down.
                new.available = new.wanted;
                for set in &mut old {
                    set.available = set.available.min(set.wanted);
                }
            }
            prop_assert_eq!(new.wanted, desired);
            prop_assert!(old.iter().all(|set| set.wanted == 0));
        }

        #[test]
        fn proportional_scaling_reaches_replicas_plus_surge(
            desired in 1_i64..100, surge in 1_i64..10, a in 1_i64..50, b in 1_i64..50,
        ) {
            let mut sets = [set(a, 0), set(b, 0)];
            let limits = limits(desired, surge, 1);
            scale(limits, &mut sets, Some(1));
            prop_assert_eq!(sets[0].wanted + sets[1].wanted, limits.max_pods());
        }
    }
}
