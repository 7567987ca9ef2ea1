//! Finds the steps that take back a change, or that start pods anew.
use crate::limits::WHY_REFERENCES_MAX;
use crate::why::answer::HelmRelease;
use crate::why::gather::candidate::Candidate;
use crate::why::gather::edit::Edit;
use crate::why::gather::effect::Effect;
use crate::why::gather::log_reader::{LogReader, WORKLOADS};
use crate::why::gather::problem::is_security_control;
use crate::why::gather::repair_step::{EditWay, RepairStep, SideEffect, UnitId, WayBack};
use crate::why::gather::unit;
use crate::why::gather::unit::{Tool, Unit, must_stay};
use api::typed::apps_v1::{DaemonSet, Deployment, StatefulSet};
use api::typed::batch_v1::CronJob;
use api::typed::core_v1::{Node, PersistentVolumeClaim, Secret, Taint};
use model::object::Object;
use model::object::key::Key;
use model::recording::CONCEALED;
use model::revision::Revision;
use reconciler::cluster_model::pods::phase;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The workloads that replace their pods when their template changes.
pub(crate) const ROLLING: [&str; 3] =
    [Deployment::RESOURCE, StatefulSet::RESOURCE, DaemonSet::RESOURCE];
/// The label with which a Namespace chooses its level of pod security.
const ENFORCED_LEVEL: &str = "pod-security.kubernetes.io/enforce";

/// Gives a candidate its release, and a way back for each edit that has replaced a good value.
pub(crate) fn add(log: LogReader<'_>, candidate: &mut Candidate) {
    candidate.release = unit::of(log, &candidate.edit).release();
    if candidate.rewriter.is_some() {
        return;
    }
    let mut edits = Vec::from_iter(&candidate.reversals);
    edits.sort_by_key(|edit| edit.revision());
    edits.dedup_by_key(|edit| edit.change.command.first);
    let ways = edits.into_iter().map(|edit| {
        let unit = unit::of(log, edit);
        let id = match &unit.tool {
            Tool::Helm { release, .. } => {
                UnitId::Release(release.namespace.clone(), release.name.clone())
            }
            _ => UnitId::Writes(unit.first()),
        };
        EditWay {
            revision: edit.revision(),
            unit: id,
            is_of_workload: WORKLOADS.contains(&&*edit.key().resource),
            changes_security: changes_security(edit),
            way: take_back(log, edit, &unit),
        }
    });
    candidate.ways = ways.collect();
}

fn changes_security(edit: &Edit) -> bool {
    let old_level = edit.old.as_ref().and_then(|old| old.facet.label(ENFORCED_LEVEL));
    is_security_control(&edit.key().resource)
        || old_level != edit.object().facet.label(ENFORCED_LEVEL)
}

/// The step for a deleted object. Only its own kubelet can bring back a recorded Node.
pub(crate) fn of_deletion(log: LogReader<'_>, key: &Key) -> Option<RepairStep> {
    match &*key.resource {
        Node::RESOURCE => (!log.is_recording()).then_some(RepairStep::IssueNodeToken),
        _ if is_recorded_secret(log, key) => Some(RepairStep::ShowHistory(key.clone())),
        _ => Some(RepairStep::Restore { key: key.clone(), at: None }),
    }
}

/// `unit` is the unit of `edit`.
pub(crate) fn take_back(log: LogReader<'_>, edit: &Edit, unit: &Unit) -> WayBack {
    let has_data = unit.changes.iter().any(must_stay);
    match &unit.tool {
        Tool::Single => take_back_alone(log, edit),
        Tool::Apply { is_operation: true, .. } if !has_data => {
            let objects = unit.changes.iter().map(|change| change.event.object.key.clone());
            WayBack::from(undo(log, edit, true))
                .with(SideEffect::TakesBackTogether(objects.collect()))
        }
        Tool::Apply { elsewhere, .. } => take_back_each(log, edit, unit, elsewhere),
        Tool::Helm { release: release @ HelmRelease { from: Some(version), .. }, .. }
            if unit.changes.iter().any(unit::enlarges_claim) =>
        {
            let values =
                RepairStep::HelmValues { release: release.clone(), version: Some(*version) };
            let enlarged =
                SideEffect::ClaimIsEnlarged { release: release.clone(), version: *version };
            WayBack::from(values).with(enlarged)
        }
        Tool::Helm { release, is_newest } => {
            let way = take_back_with_helm(log, release, unit::endangered(log, edit, unit));
            // Only Helm can skip versions and keep objects. A recording lacks the content of its
            // records, which are Secrets.
            if !is_newest {
                way.with(SideEffect::TakesBackLaterVersions)
            } else if log.is_recording() || has_data {
                way
            } else {
                WayBack { steps: vec![undo(log, edit, true)], ..way }
            }
        }
        Tool::HelmWithoutRecords(release) => {
            let namespace = release.namespace.clone();
            let name = release.name.clone();
            let unread = SideEffect::VersionsAreUnread(name.clone());
            WayBack::from(RepairStep::HelmHistory { namespace, name }).with(unread)
        }
    }
}

/// Takes back the request that has made a revision of this object, unless that conflicts.
pub(crate) fn undo_revision(key: &Key, revision: Revision) -> RepairStep {
    RepairStep::Undo { key: key.clone(), revision, operation: false, force: false }
}

fn undo(log: LogReader<'_>, edit: &Edit, operation: bool) -> RepairStep {
    let force = edit.is_overwritten(log);
    RepairStep::Undo { key: edit.key().clone(), revision: edit.revision(), operation, force }
}

fn take_back_alone(log: LogReader<'_>, edit: &Edit) -> WayBack {
    let key = edit.key();
    if edit.effect == Effect::Deletion {
        return of_deletion(log, key).map(WayBack::from).unwrap_or_default();
    }
    if lacks_old_values(log, edit) {
        return match edit.old {
            Some(_) => WayBack::from(RepairStep::Edit(key.clone()))
                .with(SideEffect::NeedsConcealedValues(key.clone())),
            None => RepairStep::Delete(vec![key.clone()]).into(),
        };
    }
    if let Some(old) = edit.old.as_ref().filter(|old| old.uid != edit.object().uid) {
        // The replaced object may have been written before the retained history begins.
        let at = Some(old.revision.max(log.past.history.oldest()));
        return RepairStep::Restore { key: key.clone(), at }.into();
    }
    let removal = remove_taints(edit).filter(|_| edit.is_overwritten(log));
    removal.unwrap_or_else(|| undo(log, edit, false)).into()
}

/// Whether a recording has only hashes of the values that an undo would write.
fn lacks_old_values(log: LogReader<'_>, edit: &Edit) -> bool {
    let mut earlier = edit.fields.iter().filter_map(|field| field.old.as_ref());
    let is_concealed = earlier.any(|value| value.to_string().contains(CONCEALED));
    is_recorded_secret(log, edit.key()) || (is_concealed && log.is_recording())
}

fn is_recorded_secret(log: LogReader<'_>, key: &Key) -> bool {
    &*key.resource == Secret::RESOURCE && log.is_recording()
}

/// Takes back an apply request by request, because its operation has more than should go.
fn take_back_each(
    log: LogReader<'_>,
    edit: &Edit,
    unit: &Unit,
    elsewhere: &BTreeSet<String>,
) -> WayBack {
    let mut steps = take_back_alone(log, edit).steps;
    let mut seen = BTreeSet::from([edit.change.command.first]);
    let mut undone = vec![edit.key().clone()];
    let mut kept = Vec::new();
    for change in unit.changes.iter().filter(|change| seen.insert(change.command.first)) {
        let key = &change.event.object.key;
        if must_stay(change) {
            kept.push(key.clone());
        } else {
            undone.push(key.clone());
            steps.push(undo_revision(key, change.event.revision));
        }
    }
    let mut side_effects = vec![SideEffect::TakesBackTogether(undone)];
    side_effects.extend((!kept.is_empty()).then_some(SideEffect::KeepsData(kept)));
    if !elsewhere.is_empty() {
        side_effects.push(SideEffect::LeavesNamespaces(elsewhere.iter().cloned().collect()));
    }
    WayBack { steps, side_effects }
}

/// Helm would delete the `endangered` objects, which hold data.
fn take_back_with_helm(log: LogReader<'_>, release: &HelmRelease, endangered: Vec<Key>) -> WayBack {
    let own = || release.clone();
    let hidden = unit::hidden_holders(log, &release.namespace);
    // The list of endangered objects may be incomplete, so no step may delete anything.
    if log.is_exhausted() || hidden.contains(&PersistentVolumeClaim::RESOURCE) {
        let HelmRelease { namespace, name, .. } = own();
        let history = RepairStep::HelmHistory { namespace, name };
        return WayBack::from(history).with(SideEffect::ClaimsAreUnread(own()));
    }
    let way = match release.from {
        Some(version) => {
            let mut steps = Vec::from_iter(endangered.iter().cloned().map(RepairStep::HelmKeep));
            steps.push(RepairStep::HelmRollback { release: own(), version });
            let mut side_effects = vec![SideEffect::RollsBack { release: own(), version }];
            side_effects
                .extend((!endangered.is_empty()).then_some(SideEffect::KeepsData(endangered)));
            WayBack { steps, side_effects }
        }
        None if endangered.is_empty() => {
            WayBack::from(RepairStep::HelmUninstall(own())).with(SideEffect::Uninstalls(own()))
        }
        // An uninstall obeys the annotation only in the chart.
        None => {
            return WayBack::from(RepairStep::HelmValues { release: own(), version: None })
                .with(SideEffect::UninstallWouldDelete { release: own(), objects: endangered });
        }
    };
    // A tenant reads no objects of the whole cluster, and its Helm can hardly delete any. So it
    // gets its steps, with a warning for anybody who would run them with more rights.
    if hidden.is_empty() { way } else { way.with(SideEffect::MayDeleteUnread(hidden)) }
}

/// Makes running containers read their inputs again.
pub(crate) fn restart(log: LogReader<'_>, pod: &Arc<Object>) -> Option<RepairStep> {
    let key = &log.workload_of(pod).key;
    // A StatefulSet waits for its pod to be ready before it replaces it.
    let is_stuck = &*key.resource == StatefulSet::RESOURCE && !log.is_ready(pod);
    if is_stuck || !ROLLING.contains(&&*key.resource) {
        return replace_pods(log, pod);
    }
    Some(RepairStep::Restart(key.clone()))
}

/// Deletes this pod and the unready ones of its workload, if a controller then creates new ones.
pub(crate) fn replace_pods(log: LogReader<'_>, pod: &Arc<Object>) -> Option<RepairStep> {
    let workload = log.workload_of(pod);
    if pod.facet.controller().is_none() || phase(pod).is_terminal() {
        return None;
    }
    if &*workload.key.resource == CronJob::RESOURCE {
        return Some(RepairStep::Delete(vec![log.controller(pod)?.key.clone()]));
    }
    let mut others = log.pods_of(&workload);
    others.retain(|other| {
        other.uid != pod.uid && !phase(other).is_terminal() && !log.is_ready(other)
    });
    others.truncate(WHY_REFERENCES_MAX);
    Some(RepairStep::Delete([pod].into_iter().chain(&others).map(|pod| pod.key.clone()).collect()))
}

/// A node's taints are one field, so an undo would also remove those of other people.
fn remove_taints(edit: &Edit) -> Option<RepairStep> {
    let [field] = &edit.fields[..] else { return None };
    if &*edit.key().resource != Node::RESOURCE || field.path.to_string() != "spec.taints" {
        return None;
    }
    let [old, new] = [&field.old, &field.new].map(|list| -> BTreeSet<String> {
        let taints = list.iter().filter_map(Value::as_array).flatten().map(Taint::new);
        taints.map(|taint| format!("{}:{}", taint.key(), taint.effect().as_str())).collect()
    });
    let taints = Vec::from_iter(new.difference(&old).cloned());
    (old.is_subset(&new) && !taints.is_empty())
        .then(|| RepairStep::RemoveTaints { node: edit.key().clone(), taints })
}
