//! The commands that take back a change, or that start pods anew.
use crate::describe::Author;
use crate::limits::WHY_REFERENCES_MAX;
use crate::why::answer::{HelmRelease, Repair, RequestKind, TakeBack};
use crate::why::candidate::Candidate;
use crate::why::edit::Edit;
use crate::why::effect::Effect;
use crate::why::inquiry::{Inquiry, WORKLOADS};
use crate::why::text::{command, enumerate};
use crate::why::unit::{self, Tool, Unit, must_stay};
use api::format::shell::Command;
use api::typed::apps_v1::{DaemonSet, Deployment, StatefulSet};
use api::typed::batch_v1::CronJob;
use api::typed::core_v1::{Namespace, Node, PersistentVolumeClaim, Secret, Taint};
use model::object::Object;
use model::object::key::Key;
use model::recording::CONCEALED;
use model::revision::Revision;
use reconciler::cluster_model::pods::phase;
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The workloads that replace their pods when their template changes.
pub(super) const ROLLING: [&str; 3] =
    [Deployment::RESOURCE, StatefulSet::RESOURCE, DaemonSet::RESOURCE];

/// How a change is taken back, together with the unit in which it was made.
#[derive(Default)]
pub(super) struct WayBack {
    pub(super) commands: Vec<String>,
    /// The request of each command that is an undo or a restore.
    pub(super) requests: Vec<TakeBack>,
    /// What it does besides, as a sentence.
    pub(super) remark: Option<String>,
}

impl WayBack {
    fn of(request: TakeBack) -> Self {
        Self { commands: vec![request.command.clone()], requests: vec![request], remark: None }
    }

    /// Appends the commands and the requests of `next`.
    pub(super) fn extend(&mut self, next: Self) {
        self.commands.extend(next.commands);
        self.requests.extend(next.requests);
    }

    /// `text` introduces the commands.
    pub(super) fn into_repair(self, text: impl Into<String>) -> Repair {
        Repair { text: text.into(), commands: self.commands, requests: self.requests }
    }
}

/// The repair for a deleted object. A restored Node would not admit its agent again.
pub(super) fn of_deletion(inquiry: Inquiry<'_>, key: &Key) -> Repair {
    if &*key.resource == Node::RESOURCE && inquiry.is_recording() {
        let text = "Restart the kubelet on that machine, so that it registers its Node again";
        return Repair::advice(text, Vec::new());
    }
    if &*key.resource == Node::RESOURCE {
        let text = "The machine is shut out. To let it join again, give its agent a new token";
        return Repair::advice(text, vec!["rutter token --role node".into()]);
    }
    if is_recorded_secret(inquiry, key) {
        let text = "A recording lacks the values of Secrets, so create it again from their source. \
            To see its history";
        let commands = vec![inquiry.command("rutter log", key).into()];
        return Repair::advice(text, commands);
    }
    restore(inquiry, key, None).into_repair("To bring it back")
}

/// Returns one way back for each unit, in the order in which they must run.
pub(super) fn ways_back(inquiry: Inquiry<'_>, candidates: &[&Candidate]) -> Vec<WayBack> {
    let mut edits: Vec<_> = candidates.iter().flat_map(|candidate| &candidate.reversals).collect();
    edits.sort_by_key(|edit| edit.revision());
    edits.dedup_by_key(|edit| edit.change.command.first);

    let mut units = BTreeSet::new();
    let mut releases = BTreeSet::new();
    let mut ways = Vec::new();
    for edit in edits {
        let unit = unit::of(inquiry, edit);
        // The way back from a release's oldest bad version passes its later ones.
        let is_new = match &unit.tool {
            Tool::Helm { release, .. } => {
                releases.insert((release.namespace.clone(), release.name.clone()))
            }
            _ => units.insert(unit.first()),
        };
        if is_new {
            ways.push((edit, take_back(inquiry, edit, &unit)));
        }
    }
    // The pods that a workload then starts must find the other objects repaired.
    ways.sort_by_key(|(edit, _)| {
        (WORKLOADS.contains(&&*edit.key().resource), Reverse(edit.revision()))
    });
    ways.into_iter().map(|(_, way)| way).collect()
}

/// `unit` is the unit of `edit`.
pub(super) fn take_back(inquiry: Inquiry<'_>, edit: &Edit, unit: &Unit) -> WayBack {
    match &unit.tool {
        Tool::Single => take_back_alone(inquiry, edit),
        Tool::Apply { is_operation: true, .. } if !unit.changes.iter().any(must_stay) => {
            let objects = unit.changes.iter().map(|change| inquiry.name(&change.event.object.key));
            let objects = enumerate(objects);
            let remark = format!("The repair takes back what was written together: {objects}.");
            WayBack { remark: Some(remark), ..undo(inquiry, edit, Extent::Operation) }
        }
        Tool::Apply { .. } => take_back_each(inquiry, edit, unit),
        Tool::Helm { release: HelmRelease { namespace, name, from: Some(from), to }, .. }
            if unit.changes.iter().any(unit::enlarges_claim) =>
        {
            let remark = Some(format!(
                "Version {to} of the Helm release {name} has enlarged a claim, which no rollback \
                 can shrink. Upgrade with the values of version {from}, but keep the new size."
            ));
            let values = Command::new("helm get values").namespace(namespace).word(name);
            let values = values.flags(&["--revision"]).word(from);
            WayBack { commands: vec![values.into()], requests: Vec::new(), remark }
        }
        Tool::Helm { release, is_newest } => {
            let way = take_back_with_helm(inquiry, release, &unit::endangered(inquiry, edit, unit));
            // Only Helm can skip versions and keep objects. A recording lacks the content of its
            // records, which are Secrets.
            if !is_newest {
                let later = " That also takes back all later versions.";
                WayBack { remark: way.remark.map(|remark| remark + later), ..way }
            } else if inquiry.is_recording() || unit.changes.iter().any(must_stay) {
                way
            } else {
                WayBack { remark: way.remark, ..undo(inquiry, edit, Extent::Operation) }
            }
        }
        Tool::HelmWithoutRecords(release) => {
            let name = &release.name;
            let remark = Some(format!(
                "Helm has made this change, but the versions of the release {name} could not be \
                 read. An undo would split the release, so roll it back to one of them."
            ));
            let history = Command::new("helm history").namespace(&release.namespace).word(name);
            WayBack { commands: vec![history.into()], requests: Vec::new(), remark }
        }
    }
}

/// Offers a change that fits, but that the verdict does not blame.
pub(super) fn as_alternative(inquiry: Inquiry<'_>, candidate: &Candidate) -> Repair {
    let edit = &candidate.edit;
    let author = Author::of(&edit.change.command);
    let change = format!("The change of {} by {author} fits too", inquiry.name(edit.key()));
    if let Some(rewriter) = &candidate.rewriter {
        return Repair::advice(format!("{change}. {rewriter}"), Vec::new());
    }
    let mut way = WayBack::default();
    for step in ways_back(inquiry, &[candidate]) {
        way.extend(step);
    }
    way.into_repair(format!("{change}. To find out, take it back"))
}

/// Takes back the request that has made a revision of this object, unless that conflicts.
pub(super) fn undo_revision(key: &Key, revision: Revision) -> WayBack {
    undo_request(key, revision, Extent::Request, Conflicts::Refuse)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    Request,
    Operation,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Conflicts {
    Refuse,
    Overwrite,
}

fn undo(inquiry: Inquiry<'_>, edit: &Edit, extent: Extent) -> WayBack {
    let conflicts =
        if edit.is_overwritten(inquiry) { Conflicts::Overwrite } else { Conflicts::Refuse };
    undo_request(edit.key(), edit.revision(), extent, conflicts)
}

/// Each printed undo is made here together with its request, so that the two cannot differ.
fn undo_request(key: &Key, revision: Revision, extent: Extent, conflicts: Conflicts) -> WayBack {
    let operation = extent == Extent::Operation;
    let force = conflicts == Conflicts::Overwrite;
    let mut undo = Command::new("rutter undo").namespace(&key.namespace).word(revision);
    if operation {
        undo = undo.flags(&["--operation"]);
    }
    if force {
        undo = undo.flags(&["--force"]);
    }
    WayBack::of(TakeBack {
        command: undo.into(),
        kind: RequestKind::Transaction,
        namespace: namespace_of(key),
        spec: json!({"undo": {"revision": revision, "operation": operation}, "force": force}),
        undo: Some(revision),
        operation,
        force,
        restore_at: None,
    })
}

/// Without `at`, the object comes back as it was before its last deletion.
fn restore(inquiry: Inquiry<'_>, key: &Key, at: Option<Revision>) -> WayBack {
    let mut restore = inquiry.command("rutter restore", key);
    let mut spec = json!({"object": inquiry.name(key)});
    if let Some(at) = at {
        restore = restore.flags(&["--at"]).word(at);
        spec["at"] = at.to_string().into();
    }
    let is_namespace = &*key.resource == Namespace::RESOURCE;
    WayBack::of(TakeBack {
        command: restore.into(),
        kind: RequestKind::Restore,
        namespace: if is_namespace { Some(key.name.to_string()) } else { namespace_of(key) },
        spec,
        restore_at: at,
        ..TakeBack::default()
    })
}

fn namespace_of(key: &Key) -> Option<String> {
    (!key.namespace.is_empty()).then(|| key.namespace.to_string())
}

fn take_back_alone(inquiry: Inquiry<'_>, edit: &Edit) -> WayBack {
    let key = edit.key();
    if edit.effect == Effect::Deletion {
        let Repair { commands, requests, .. } = of_deletion(inquiry, key);
        return WayBack { commands, requests, remark: None };
    }
    if let Some(way) = take_back_by_hand(inquiry, edit) {
        return way;
    }
    if let Some(old) = edit.old.as_ref().filter(|old| old.uid != edit.object().uid) {
        // The replaced object may have been written before the retained history begins.
        let moment = old.revision.max(inquiry.past.history.oldest());
        return restore(inquiry, key, Some(moment));
    }
    match remove_taints(edit) {
        Some(command) if edit.is_overwritten(inquiry) => {
            WayBack { commands: vec![command], ..WayBack::default() }
        }
        _ => undo(inquiry, edit, Extent::Request),
    }
}

/// Returns the way back if a recording has only hashes of the values that an undo would write.
fn take_back_by_hand(inquiry: Inquiry<'_>, edit: &Edit) -> Option<WayBack> {
    let key = edit.key();
    let mut earlier = edit.fields.iter().filter_map(|field| field.old.as_ref());
    let is_concealed = earlier.any(|value| value.to_string().contains(CONCEALED));
    if !(is_recorded_secret(inquiry, key) || is_concealed && inquiry.is_recording()) {
        return None;
    }
    if edit.old.is_none() {
        let commands = vec![inquiry.command("kubectl delete", key).into()];
        return Some(WayBack { commands, ..WayBack::default() });
    }
    let name = inquiry.name(key);
    Some(WayBack {
        commands: vec![inquiry.command("kubectl edit", key).into()],
        requests: Vec::new(),
        remark: Some(format!("The recording lacks the earlier values of {name}, so enter them.")),
    })
}

fn is_recorded_secret(inquiry: Inquiry<'_>, key: &Key) -> bool {
    &*key.resource == Secret::RESOURCE && inquiry.is_recording()
}

/// Takes back an apply request by request, because its operation has more than should go.
fn take_back_each(inquiry: Inquiry<'_>, edit: &Edit, unit: &Unit) -> WayBack {
    let mut way = take_back_alone(inquiry, edit);
    let mut seen = BTreeSet::from([edit.change.command.first]);
    let mut undone = vec![inquiry.name(edit.key())];
    let mut kept = Vec::new();
    for change in unit.changes.iter().filter(|change| seen.insert(change.command.first)) {
        let key = &change.event.object.key;
        if must_stay(change) {
            kept.push(inquiry.name(key));
        } else {
            undone.push(inquiry.name(key));
            way.extend(undo_revision(key, change.event.revision));
        }
    }
    let mut remark =
        format!("The repair takes back what was written together: {}.", enumerate(undone));
    if !kept.is_empty() {
        remark += &format!(" It keeps the new {}, which may hold data.", enumerate(kept));
    }
    if let Tool::Apply { elsewhere, .. } = &unit.tool
        && !elsewhere.is_empty()
    {
        remark += &format!(
            " It leaves what was applied in {} at the same time; --operation would include that.",
            enumerate(elsewhere)
        );
    }
    WayBack { remark: Some(remark), ..way }
}

/// Helm would delete the `endangered` objects, which hold data.
fn take_back_with_helm(inquiry: Inquiry<'_>, release: &HelmRelease, endangered: &[Key]) -> WayBack {
    let HelmRelease { namespace, name, from, to } = release;
    let names = enumerate(endangered.iter().map(|key| inquiry.name(key)));
    let mut commands = Vec::new();
    let hidden = unit::hidden_holders(inquiry, namespace);
    // A tenant reads no objects of the whole cluster, and its Helm can hardly delete any. So it
    // gets its command, with a warning for anybody who would run that with more rights.
    let warning = if hidden.is_empty() {
        String::new()
    } else {
        let resources = hidden.join(", ");
        format!(" Check first that this deletes none of these, which were not read: {resources}.")
    };
    let remark = match from {
        // The list of endangered objects may be incomplete, so no command may delete anything.
        _ if inquiry.is_exhausted() || hidden.contains(&PersistentVolumeClaim::RESOURCE) => {
            commands.push(Command::new("helm history").namespace(namespace).word(name).into());
            format!(
                "Version {to} of the Helm release {name} has made this change. Its claims could \
                 not be read, so check first that going back deletes none."
            )
        }
        Some(from) => {
            // A rollback obeys this annotation on the live object.
            for key in endangered {
                let annotate = inquiry.command("kubectl annotate", key);
                commands.push(annotate.flags(&["helm.sh/resource-policy=keep"]).into());
            }
            commands.push(
                Command::new("helm rollback").namespace(namespace).word(name).word(from).into(),
            );
            let kept = format!(" It keeps the new {names}, which may hold data.");
            format!(
                "The repair takes back version {to} of the Helm release {name}, and returns to \
                 version {from}.{}{warning}",
                if endangered.is_empty() { "" } else { &kept }
            )
        }
        None if endangered.is_empty() => {
            commands.push(Command::new("helm uninstall").namespace(namespace).word(name).into());
            format!("The repair removes the whole Helm release {name}.{warning}")
        }
        // An uninstall obeys the annotation only in the chart.
        None => {
            commands.push(Command::new("helm get values").namespace(namespace).word(name).into());
            format!(
                "To uninstall the Helm release {name} would delete {names}, so correct its values \
                 and upgrade it."
            )
        }
    };
    WayBack { commands, requests: Vec::new(), remark: Some(remark) }
}

/// Makes running containers read their inputs again.
pub(super) fn restart(inquiry: Inquiry<'_>, pod: &Arc<Object>) -> Option<String> {
    let key = &inquiry.workload_of(pod).key;
    // A StatefulSet waits for its pod to be ready before it replaces it.
    let is_stuck = &*key.resource == StatefulSet::RESOURCE && !inquiry.is_ready(pod);
    if is_stuck || !ROLLING.contains(&&*key.resource) {
        return replace_pods(inquiry, pod);
    }
    Some(command("kubectl rollout restart", &key.namespace, &inquiry.name(key), &[]))
}

/// Deletes this pod and the unready ones of its workload, if a controller then creates new ones.
pub(super) fn replace_pods(inquiry: Inquiry<'_>, pod: &Arc<Object>) -> Option<String> {
    let workload = inquiry.workload_of(pod);
    let delete = Command::new("kubectl delete").namespace(&pod.key.namespace);
    if pod.facet.controller().is_none() || phase(pod).is_terminal() {
        return None;
    }
    if &*workload.key.resource == CronJob::RESOURCE {
        return Some(delete.word(inquiry.name(&inquiry.controller(pod)?.key)).into());
    }
    let mut others = inquiry.pods_of(&workload);
    others.retain(|other| {
        other.uid != pod.uid && !phase(other).is_terminal() && !inquiry.is_ready(other)
    });
    others.truncate(WHY_REFERENCES_MAX);
    let names = [pod].into_iter().chain(&others).map(|pod| inquiry.name(&pod.key));
    Some(names.fold(delete, Command::word).into())
}

/// A node's taints are one field, so an undo would also remove those of other people.
fn remove_taints(edit: &Edit) -> Option<String> {
    let [field] = &edit.fields[..] else { return None };
    if &*edit.key().resource != Node::RESOURCE || field.path.to_string() != "spec.taints" {
        return None;
    }
    let removals = |list: &Option<Value>| -> BTreeSet<String> {
        let taints = list.iter().filter_map(Value::as_array).flatten().map(Taint::new);
        taints.map(|taint| format!("{}:{}-", taint.key(), taint.effect().as_str())).collect()
    };
    let old = removals(&field.old);
    let new = removals(&field.new);
    let added: Vec<&str> = new.difference(&old).map(String::as_str).collect();
    if !old.is_subset(&new) || added.is_empty() {
        return None;
    }
    let taint = Command::new("kubectl taint node").word(&edit.key().name);
    Some(added.into_iter().fold(taint, Command::word).into())
}
