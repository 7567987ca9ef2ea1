//! Computes a Deployment's status: replica counts and the conditions `Available` and `Progressing`.
use super::rollout::RolloutLimits;
use crate::framework::fields::{saturated, set_nonzero};
use crate::limits::PROGRESS_SECONDS;
use api::kinds::conditions::{StatusCondition, find, put, touch};
use api::typed::apps_v1::{Deployment, DeploymentCondition};
use model::revision::Millis;
use serde_json::Value;
use store::view::View;

const PROGRESSING: &str = "Progressing";
/// The reason of the condition and of the Event for a ReplicaSet that admission has refused.
pub(super) const CREATE_ERROR: &str = "ReplicaSetCreateError";

/// Sums over the statuses of the Deployment's ReplicaSets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DeploymentCounts {
    pub(crate) replicas: i64,
    pub(crate) updated: i64,
    pub(crate) ready: i64,
    pub(crate) available: i64,
    /// The sum of `spec.replicas`.
    pub(crate) wanted: i64,
}

/// What this decision did about the newest ReplicaSet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NewReplicaSet {
    /// No ReplicaSet has the current template yet, for example because the Deployment is paused.
    None,
    /// This decision creates the ReplicaSet of this name.
    Created(String),
    /// The ReplicaSet of this name already has the current template.
    Found(String),
    /// Admission has refused to create it, with this message.
    Refused(String),
}

/// Sets counts and conditions of `deployment`; returns when the progress deadline passes.
pub(crate) fn put_status(
    deployment: &mut Value,
    limits: RolloutLimits,
    counts: DeploymentCounts,
    newest: &NewReplicaSet,
    (view, now): (&View, Millis),
) -> Option<Millis> {
    let before = Deployment::new(deployment);
    let old = DeploymentCounts {
        replicas: before.status().replicas().unwrap_or(0),
        updated: before.status().updated_replicas().unwrap_or(0),
        ready: before.status().ready_replicas().unwrap_or(0),
        available: before.status().available_replicas().unwrap_or(0),
        wanted: 0,
    };
    let generation = before.metadata().generation().unwrap_or(0);

    let status = Deployment::FIELD.status();
    status.observed_generation().set(deployment, generation);
    for (field, count) in [
        (status.replicas(), counts.replicas),
        (status.updated_replicas(), counts.updated),
        (status.ready_replicas(), counts.ready),
        (status.available_replicas(), counts.available),
        (status.unavailable_replicas(), counts.wanted - counts.available),
    ] {
        set_nonzero(field, deployment, saturated(count.max(0)));
    }

    put_available(deployment, limits, counts, now);
    put_progress(deployment, limits, counts, old, newest, (view, now))
}

/// Copies the condition `ReplicaFailure` from the first of `sets` that has it, or removes it.
pub(crate) fn put_replica_failure<'a>(
    deployment: &mut Value,
    mut sets: impl Iterator<Item = &'a Value>,
    now: Millis,
) {
    let kind = "ReplicaFailure";
    if let Some(failure) = sets.find_map(|set| find(set, kind)).map(DeploymentCondition::new) {
        let reason = failure.reason();
        let message = failure.message();
        put(deployment, StatusCondition { kind, status: "True", reason, message }, now, true);
    } else if find(deployment, kind).is_some() {
        let all = Deployment::new(deployment).status().conditions().iter();
        let others = all
            .filter(|condition| condition.r#type() != kind)
            .map(|condition| condition.json().clone())
            .collect();
        Deployment::FIELD.status().conditions().set_items(deployment, others);
    }
}

/// Sets the condition `Available`: whether the Deployment is within `maxUnavailable`.
fn put_available(
    deployment: &mut Value,
    limits: RolloutLimits,
    counts: DeploymentCounts,
    now: Millis,
) {
    let enough = counts.available >= limits.min_available();
    let wanted = if enough {
        StatusCondition {
            kind: "Available",
            status: "True",
            reason: "MinimumReplicasAvailable",
            message: "Deployment has minimum availability.",
        }
    } else {
        StatusCondition {
            kind: "Available",
            status: "False",
            reason: "MinimumReplicasUnavailable",
            message: "Deployment does not have minimum availability.",
        }
    };
    put(deployment, wanted, now, true);
}

/// Whether the rollout is complete.
pub(crate) fn complete(limits: RolloutLimits, counts: DeploymentCounts) -> bool {
    counts.updated == limits.desired
        && counts.replicas == limits.desired
        && counts.available == limits.desired
}

/// Sets the condition `Progressing`, and returns when its deadline passes if one is running. `old`
/// has the counts of the stored status, and `counts` the present ones. `newest` says what this
/// decision knows of the set with the current template.
///
/// The condition is the only memory of a rollout: its reason is the state, and its `lastUpdateTime`
/// is the time of the last progress. So the deadline limits the time without progress, not the
/// length of the whole rollout.
fn put_progress(
    deployment: &mut Value,
    limits: RolloutLimits,
    counts: DeploymentCounts,
    old: DeploymentCounts,
    newest: &NewReplicaSet,
    (view, now): (&View, Millis),
) -> Option<Millis> {
    let deadline =
        Deployment::new(deployment).spec().progress_deadline_seconds().unwrap_or(PROGRESS_SECONDS);

    // As in Kubernetes, the largest value of the field means that there is no deadline.
    if deadline >= i64::from(i32::MAX) {
        return None;
    }
    let reason = progressing(Deployment::new(deployment)).map(|found| found.reason().to_owned());
    let reason = reason.as_deref();
    let progress = |deployment: &mut Value, status: &str, reason: &str, message: &str| {
        // With `true`, a change of the condition also sets its `lastUpdateTime`.
        put(deployment, StatusCondition { kind: PROGRESSING, status, reason, message }, now, true);
    };

    // No deadline runs during a pause. A pause does not hide that the deadline had passed before.
    if Deployment::new(deployment).spec().paused() {
        if reason != Some("ProgressDeadlineExceeded") {
            progress(deployment, "Unknown", "DeploymentPaused", "Deployment is paused");
        }
        return None;
    }

    // Progress can be measured only on a new set that existed before this decision.
    let name = match newest {
        NewReplicaSet::None => return None,
        NewReplicaSet::Refused(message) => {
            progress(deployment, "False", CREATE_ERROR, message);
            return None;
        }
        NewReplicaSet::Created(name) => {
            let message = format!("Created new replica set \"{name}\"");
            progress(deployment, "True", "NewReplicaSetCreated", &message);
            return due(view, Deployment::new(deployment), deadline);
        }
        NewReplicaSet::Found(name) => name,
    };

    // Start the deadline if there was no condition yet, or restart it after a pause, so that the
    // paused time does not count.
    match reason {
        None => {
            let message = format!("Found new replica set \"{name}\"");
            progress(deployment, "True", "FoundNewReplicaSet", &message);
        }
        Some("DeploymentPaused") => {
            progress(deployment, "Unknown", "DeploymentResumed", "Deployment is resumed")
        }
        _ => {}
    }

    // A finished rollout stays finished while all pods have the current template. A pod that
    // crashes a week later must not cause `ProgressDeadlineExceeded`.
    let stays_finished =
        reason == Some("NewReplicaSetAvailable") && counts.replicas == counts.updated;
    if stays_finished {
        return None;
    }

    if complete(limits, counts) {
        let message = format!("ReplicaSet \"{name}\" has successfully progressed.");
        progress(deployment, "True", "NewReplicaSetAvailable", &message);
        return None;
    }
    if has_progressed(old, counts) {
        let message = format!("ReplicaSet \"{name}\" is progressing.");
        progress(deployment, "True", "ReplicaSetUpdated", &message);
        // Each step restarts the deadline, even if the condition's text stays the same.
        touch(deployment, PROGRESSING, now);
    } else if due(view, Deployment::new(deployment), deadline).is_some_and(|due| due <= now) {
        let message = format!("ReplicaSet \"{name}\" has timed out progressing.");
        progress(deployment, "False", "ProgressDeadlineExceeded", &message);
        return None;
    }
    due(view, Deployment::new(deployment), deadline).filter(|due| *due > now)
}

/// Whether there are more updated, ready or available pods than before, or fewer outdated ones.
fn has_progressed(old: DeploymentCounts, new: DeploymentCounts) -> bool {
    new.updated > old.updated
        || new.replicas - new.updated < old.replicas - old.updated
        || new.ready > old.ready
        || new.available > old.available
}

fn progressing(deployment: Deployment<'_>) -> Option<DeploymentCondition<'_>> {
    find(deployment.json(), PROGRESSING).map(DeploymentCondition::new)
}

/// Returns when the deadline passes, counted from the last progress, or `None` if the rollout has
/// finished or timed out.
fn due(view: &View, deployment: Deployment<'_>, seconds: i64) -> Option<Millis> {
    let condition = progressing(deployment)?;
    if matches!(condition.reason(), "NewReplicaSetAvailable" | "ProgressDeadlineExceeded") {
        return None;
    }
    let since = view.timer_start(condition.last_update_time().millis()?);
    Some(Millis(since.0.saturating_add(u64::try_from(seconds).unwrap_or(0).saturating_mul(1_000))))
}
