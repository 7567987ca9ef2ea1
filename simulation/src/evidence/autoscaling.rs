//! Reads from the commands how HorizontalPodAutoscalers scaled their targets.
use super::Evidence;
use api::kinds::autoscaling::horizontal_pod_autoscaler::RESOURCE;
use api::unstructured::{number, text};
use model::object::Object;
use model::revision::Millis;
use std::ops::RangeInclusive;

/// A change of replicas by an autoscaler.
pub(crate) struct Scaling<'a> {
    pub(crate) autoscaler: &'a Object,
    pub(crate) bounds: RangeInclusive<i64>,
    pub(crate) window_seconds: i64,
    pub(crate) second: i64,
    pub(crate) from: i64,
    pub(crate) to: i64,
}

/// Returns the commands that changed both an autoscaler and the replicas of another object.
pub(crate) fn scalings(evidence: &Evidence) -> impl Iterator<Item = Scaling<'_>> {
    evidence.commands.iter().filter_map(|command| {
        let autoscaler =
            &command.changes.iter().find(|change| &*change.object.key.resource == RESOURCE)?.object;
        let replicas = |object: &Object| number(&object.value(), "/spec/replicas");
        let mut changes = command
            .changes
            .iter()
            .filter_map(|change| replicas(change.before.as_ref()?).zip(replicas(&change.object)));
        let (from, to) = changes.find(|(from, to)| from != to)?;
        let value = autoscaler.value();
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
