//! Finds the unit in which a change was made: a run of Helm, one `kubectl apply`, or one request.
//! A repair takes back the whole unit, because the tool would otherwise find a state that it has
//! never written.
//!
//! A repair never deletes a claim, a namespace or a definition that an upgrade or an apply has
//! created on the side, because those hold data. The log does not say where one run of kubectl
//! ends, so an apply is what one user has applied in one namespace without a pause of five seconds.
use crate::describe::program;
use crate::limits::{OPERATION_PAUSE, WHY_QUERY_BYTES};
use crate::scan::bytes_of;
use crate::undo::{LAST_APPLIED, can_be_undone, helm, operation_around};
use crate::why::answer::HelmRelease;
use crate::why::gather::edit::Edit;
use crate::why::gather::effect::{Effect, changed_fields};
use crate::why::gather::log_reader::LogReader;
use crate::why::gather::notes::Omission;
use api::kinds::apiextensions::custom_resource_definition::outline::DEFINITIONS;
use api::server_side_apply::field_set::FieldSet;
use api::typed::apps_v1::StatefulSet;
use api::typed::core_v1::{Namespace, PersistentVolume, PersistentVolumeClaim, Secret};
use api::unstructured::items;
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use std::collections::BTreeSet;
use store::history::query::RecordedChange;

/// The resources whose deletion can take data or other objects along.
const HOLDERS: [&str; 5] = [
    PersistentVolumeClaim::RESOURCE,
    PersistentVolume::RESOURCE,
    StatefulSet::RESOURCE,
    Namespace::RESOURCE,
    DEFINITIONS,
];

pub(crate) struct Unit {
    /// Oldest first, and never empty.
    pub(crate) changes: Vec<RecordedChange>,
    pub(crate) tool: Tool,
}

pub(crate) enum Tool {
    /// One request.
    Single,
    /// `is_operation` says whether `undo --operation` takes back exactly these changes.
    /// `elsewhere` has the other namespaces in which the user applied objects at the same time.
    Apply { is_operation: bool, elsewhere: BTreeSet<String> },
    /// `is_newest` is false if the release has a later version.
    Helm { release: HelmRelease, is_newest: bool },
    /// Helm, but its records are hidden from the caller, or are not kept in Secrets.
    HelmWithoutRecords(helm::Release),
}

impl Unit {
    /// A revision that all changes of the unit share.
    pub(crate) fn first(&self) -> Revision {
        self.changes[0].command.first
    }

    pub(crate) fn release(self) -> Option<HelmRelease> {
        let Tool::Helm { release, .. } = self.tool else { return None };
        Some(release)
    }
}

pub(crate) fn of(log: LogReader<'_>, edit: &Edit) -> Unit {
    let unit = of_helm(log, edit).or_else(|| of_apply(log, edit));
    unit.unwrap_or_else(|| Unit { changes: vec![edit.change.clone()], tool: Tool::Single })
}

/// Whether the change has created or enlarged an object that a repair of its unit must leave alone.
pub(crate) fn must_stay(change: &RecordedChange) -> bool {
    let object = &change.event.object;
    if enlarges_claim(change) {
        return true;
    }
    // A new Secret may be the only copy of a key. Helm's charts and records can make theirs again.
    let is_only_copy = &*object.key.resource == Secret::RESOURCE && is_of_kubectl(change);
    change.event.before.is_none() && (holds_data(object) || is_kept_by_helm(object) || is_only_copy)
}

/// Whether the change has enlarged a claim, which cannot shrink again.
pub(crate) fn enlarges_claim(change: &RecordedChange) -> bool {
    let size = |claim: &Object| claim.value_at(&["spec", "resources", "requests", "storage"]);
    let event = &change.event;
    &*event.object.key.resource == PersistentVolumeClaim::RESOURCE
        && event.before.as_ref().is_some_and(|before| size(before) != size(&event.object))
}

/// The objects with data that Helm would delete if it took back this run and all later ones.
pub(crate) fn endangered(log: LogReader<'_>, edit: &Edit, unit: &Unit) -> Vec<Key> {
    let Some(release) = helm::release_of(log.past, edit.object()) else { return Vec::new() };
    let before = Revision(unit.first().0 - 1);
    // A creation time has only whole seconds.
    let earliest = unit.changes[0].event.time - OPERATION_PAUSE;
    let holders = HOLDERS.iter().flat_map(|resource| log.list(resource, None));
    let new = holders.filter(|object| {
        object.created >= earliest
            && holds_data(object)
            && !is_kept_by_helm(object)
            && helm::release_of(log.past, object).as_ref() == Some(&release)
            && log.object_at(&object.key, before).is_none()
    });
    new.map(|object| object.key.clone()).collect()
}

/// The resources that can hold data, but in which [`endangered`] cannot look for this caller.
pub(crate) fn hidden_holders(log: LogReader<'_>, namespace: &str) -> Vec<&'static str> {
    let is_hidden = |resource: &&str| {
        let is_namespaced =
            matches!(*resource, PersistentVolumeClaim::RESOURCE | StatefulSet::RESOURCE);
        !log.could_read(&Key::new(resource, if is_namespaced { namespace } else { "" }, ""))
    };
    HOLDERS.into_iter().filter(is_hidden).collect()
}

fn holds_data(object: &Object) -> bool {
    match &*object.key.resource {
        StatefulSet::RESOURCE => {
            let policy = StatefulSet::FIELD.spec().persistent_volume_claim_retention_policy();
            policy.when_deleted().decode(object) == "Delete"
        }
        resource => HOLDERS.contains(&resource),
    }
}

fn is_kept_by_helm(object: &Object) -> bool {
    object.value_at(&["metadata", "annotations", "helm.sh/resource-policy"]).is_string()
}

fn of_helm(log: LogReader<'_>, edit: &Edit) -> Option<Unit> {
    let named = helm::release_of(log.past, edit.object())?;
    let stored = log.list(Secret::RESOURCE, Some(&named.namespace));
    let stored: Vec<_> =
        stored.filter(|record| record.facet.label("name") == Some(&named.name)).collect();
    let run = log.available(helm::run_around(log.past, &edit.change)).flatten();
    let to = match &run {
        Some(changes) => changes.iter().filter_map(|change| version_of(&change.event.object)).max(),
        None if program(&edit.change.command) != "helm" => return None,
        // A recorder watches each kind apart, so an object may lie just outside its run.
        None if log.is_recording() => {
            let begun = stored.iter().filter(|record| record.created <= edit.time());
            begun.filter_map(|record| version_of(record)).max()
        }
        None => None,
    };
    let changes = run.unwrap_or_else(|| vec![edit.change.clone()]);
    let Some(to) = to else { return Some(Unit { changes, tool: Tool::HelmWithoutRecords(named) }) };
    pay_for(log, &changes);

    // After a failed upgrade, the deployed version is not the one just before.
    let replaced = changes.iter().filter_map(|change| change.event.before.as_ref());
    let deployed = replaced
        .chain(stored.iter().copied())
        .filter(|record| matches!(record.facet.label("status"), Some("deployed" | "superseded")));
    let from = deployed.filter_map(|record| version_of(record)).filter(|from| *from < to).max();
    let is_newest = stored.iter().all(|record| version_of(record) <= Some(to));

    // An uninstall makes no version, and an undo of its operation brings all of it back.
    if changes[0].event.object.facet.label("status") == Some("uninstalling") {
        return Some(Unit {
            changes,
            tool: Tool::Apply { is_operation: true, elsewhere: BTreeSet::new() },
        });
    }
    // Helm deletes old records. Without one, an upgrade must not be taken for an installation.
    if from.is_none() && to > 1 {
        return Some(Unit { changes, tool: Tool::HelmWithoutRecords(named) });
    }
    let release = HelmRelease { namespace: named.namespace, name: named.name, from, to };
    Some(Unit { changes, tool: Tool::Helm { release, is_newest } })
}

/// The version of a release that one of Helm's records describes.
fn version_of(record: &Object) -> Option<u64> {
    if !helm::is_record(record) {
        return None;
    }
    record.facet.label("version")?.parse().ok()
}

/// An operation may have several runs of kubectl. So the unit ends at the pause that ends an
/// operation, at another kind of write, or where an object is written a second time. It leaves out
/// other namespaces, whose objects may work.
fn of_apply(log: LogReader<'_>, edit: &Edit) -> Option<Unit> {
    if !is_of_kubectl(&edit.change) || !is_applied(log, &edit.change) {
        return None;
    }
    let operation = operation_around(log.past, &edit.change);
    if operation.as_ref().is_err_and(|error| error.code == 413) {
        log.omit(Omission::LargeApply);
    }
    let mut operation = log.available(operation)?;
    pay_for(log, &operation);
    operation.retain(|change| can_be_undone(log.past, change));
    // The other writes of a request, such as the account of a new namespace, go back with it.
    operation.dedup_by(|later, first| {
        later.command.first == first.command.first && !is_applied(log, later)
    });
    let all = operation.len();
    let mut elsewhere = BTreeSet::new();
    operation.retain(|change| {
        let namespace = &change.event.object.key.namespace;
        if *namespace == edit.key().namespace {
            return true;
        }
        let is_applied = is_applied(log, change);
        if is_applied && !namespace.is_empty() {
            elsewhere.insert(namespace.to_string());
        }
        is_applied && namespace.is_empty()
    });
    // The user's writes in other namespaces may have bridged a pause.
    let mut runs =
        operation.chunk_by(|first, next| next.event.time.since(first.event.time) < OPERATION_PAUSE);
    let operation =
        runs.find(|run| run.iter().any(|change| change.event.revision == edit.revision()))?;
    let own = operation.iter().position(|change| change.event.revision == edit.revision())?;

    let mut seen = BTreeSet::from([edit.key().clone()]);
    let mut continues = |change: &&RecordedChange| {
        is_applied(log, change) && seen.insert(change.event.object.key.clone())
    };
    let later = operation[own + 1..].iter().take_while(&mut continues).count();
    let earlier = operation[..own].iter().rev().take_while(continues).count();

    let changes = operation[own - earlier..=own + later].to_vec();
    let is_single = changes.len() == 1 && elsewhere.is_empty();
    let tool = Tool::Apply { is_operation: changes.len() == all, elsewhere };
    (!is_single).then_some(Unit { changes, tool })
}

/// A recording knows only the field manager, such as `kubectl-client-side-apply`.
fn is_of_kubectl(change: &RecordedChange) -> bool {
    program(&change.command).split('-').next() == Some("kubectl")
}

/// Whether the write was an apply, on the client's side or on the server's.
fn is_applied(log: LogReader<'_>, change: &RecordedChange) -> bool {
    let event = &change.event;
    let open = |object| log.past.access.open(object);
    let last_applied = |object| open(object).map(|opened| opened.value_at(&LAST_APPLIED));
    let before = event.before.as_ref().and_then(last_applied).unwrap_or_default();
    if last_applied(&event.object).is_some_and(|after| after.is_string() && after != before) {
        return true;
    }

    // Any other write takes the fields that it changes away from their applier.
    let owned = applied_fields(&event.object);
    match (&event.before, Effect::of(event)) {
        (None, _) => !owned.is_empty(),
        // `--prune` deletes the objects of earlier applies.
        (_, Effect::Deletion) => before.is_string() || !owned.is_empty(),
        (Some(old), Effect::Update) => {
            changed_fields(log, old, &event.object).iter().any(|field| {
                let path = letters(&field.path.to_string());
                field.new.is_some() && owned.iter().any(|owned| owned.starts_with(&path))
            })
        }
        _ => false,
    }
}

fn applied_fields(object: &Object) -> Vec<String> {
    let managers = object.value_at(&["metadata", "managedFields"]);
    let appliers = items(&managers, "").iter().filter(|entry| entry["operation"] == "Apply");
    let paths = appliers.flat_map(|entry| FieldSet::read(&entry["fieldsV1"]).paths());
    paths.map(|path| letters(&path)).collect()
}

/// The paths of managed fields and of differences differ only in their punctuation.
fn letters(path: &str) -> String {
    path.chars().filter(|letter| letter.is_alphanumeric()).collect()
}

fn pay_for(log: LogReader<'_>, changes: &[RecordedChange]) {
    log.spend(WHY_QUERY_BYTES + changes.iter().map(bytes_of).sum::<usize>());
}
