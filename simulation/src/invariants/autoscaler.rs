//! A HorizontalPodAutoscaler respects its bounds and its stabilization window, whatever is measured
//! and whichever member leads.
use crate::evidence::Evidence;
use api::kinds::autoscaling::horizontal_pod_autoscaler::RESOURCE;
use api::unstructured::{number, text};
use model::object::Object;
use model::revision::Millis;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// A window starts at a measurement. `lastScaleTime` may be five seconds later, and has only whole
/// seconds.
const SLACK_SECONDS: i64 = 6;

struct Scaling<'a> {
    autoscaler: &'a Object,
    bounds: RangeInclusive<i64>,
    window_seconds: i64,
    second: i64,
    from: i64,
    to: i64,
}

/// Returns the commands that changed both an autoscaler and the replicas of another object.
fn scalings(evidence: &Evidence) -> impl Iterator<Item = Scaling<'_>> {
    evidence.commands.iter().filter_map(|command| {
        let autoscaler =
            &command.changes.iter().find(|change| &*change.object.key.resource == RESOURCE)?.object;
        let replicas = |object: &Object| number(&object.value(), "/spec/replicas");
        let mut changes = command
            .changes
            .iter()
            .filter_map(|change| replicas(change.before.as_ref()?).zip(replicas(&change.object)));
        let ((from, to), value) = (changes.find(|(from, to)| from != to)?, autoscaler.value());
        Some(Scaling {
            autoscaler,
            bounds: number(&value, "/spec/minReplicas")?..=number(&value, "/spec/maxReplicas")?,
            window_seconds: number(&value, "/spec/behavior/scaleDown/stabilizationWindowSeconds")
                .unwrap_or(300),
            second: Millis::parse(text(&value, "/status/lastScaleTime"))
                .unwrap_or_default()
                .0
                .cast_signed()
                / 1_000,
            from,
            to,
        })
    })
}

pub(super) fn check_bounds(evidence: &Evidence) -> Result<(), String> {
    match scalings(evidence).find(|scaling| !scaling.bounds.contains(&scaling.to)) {
        Some(Scaling { autoscaler, bounds, to, .. }) => {
            Err(format!("{autoscaler:?} scaled to {to}, outside {bounds:?}"))
        }
        None => Ok(()),
    }
}

pub(super) fn check_stability(evidence: &Evidence) -> Result<(), String> {
    let mut last_up = BTreeMap::new();
    for Scaling { autoscaler, window_seconds, second, from, to, .. } in scalings(evidence) {
        let version = (autoscaler.uid, autoscaler.facet.generation);
        if to > from {
            last_up.insert(version, (second, to));
        } else if let Some(&(then, reached)) = last_up.get(&version)
            && to < reached
            && second - then + SLACK_SECONDS < window_seconds
        {
            return Err(format!(
                "{autoscaler:?} scaled down to {to}, {} s after it scaled up to {reached}",
                second - then
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::LogBuilder;
    use serde_json::json;

    #[test]
    fn violations_are_found() {
        let check = |steps: [(u64, u64); 3]| {
            let log = steps.into_iter().fold(LogBuilder::default(), |log, (second, replicas)| {
                let metadata = json!({"namespace": "d", "name": "web"});
                let target = json!({
                    "apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata,
                    "spec": {"replicas": replicas},
                });
                let autoscaler = json!({
                    "apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler",
                    "metadata": metadata,
                    "spec": {"minReplicas": 2, "maxReplicas": 4},
                    "status": {"lastScaleTime": Millis(second * 1_000).rfc3339()},
                });
                log.put_all(
                    "autoscaler",
                    0,
                    vec![("deployments.apps", target), (RESOURCE, autoscaler)],
                )
            });
            let evidence = log.build();
            (check_bounds(&evidence).is_ok(), check_stability(&evidence).is_ok())
        };
        assert_eq!(check([(0, 2), (10, 4), (310, 2)]), (true, true));
        assert_eq!(check([(0, 2), (10, 5), (310, 2)]), (false, true));
        assert_eq!(check([(0, 2), (10, 4), (310, 1)]), (false, true));
        assert_eq!(check([(0, 2), (10, 4), (200, 3)]), (true, false));
    }
}
