//! Keeps an undo or a restore from giving access silently.
use super::kinds;
use super::messages::{Remark, Topic};
use super::plan::{Plan, Step, collect, transaction_of};
use crate::describe::short_name;
use crate::past::Past;
use api::status::{Reason, Status};
use model::object::Uid;
use model::object::key::Key;
use model::revision::Revision;
use std::collections::{BTreeMap, BTreeSet};
use store::history::query::{ChangeQuery, RecordedChange, Scope};

/// Names the roles, bindings and tokens that the plan writes. No limit drops this remark.
pub(super) fn remark(past: Past<'_>, plan: &mut Plan) {
    let mut names = Vec::new();
    for step in &plan.steps {
        if let Step::Put(key, value) = step
            && kinds::gives_access(key, value)
        {
            names.push(short_name(past.kinds, key));
        }
    }
    if !names.is_empty() {
        let message = format!("access that was revoked may return with {}", names.join(", "));
        plan.status.remarks.insert(0, Remark { topic: Topic::Access, message });
    }
}

/// Checks that each object goes into the namespace in which it was, or into a restored copy of it.
/// Another namespace of that name may have another tenant. The plan takes its objects from `moment`
/// and from before each change of `undone`.
///
/// # Errors
/// 409 if it does not.
pub(super) fn check_namespaces(
    past: Past<'_>,
    moment: Revision,
    undone: &[RecordedChange],
    plan: &Plan,
) -> Result<(), Status> {
    let mut moments = BTreeMap::new();
    for step in &plan.steps {
        if let Step::Put(key, _) = step
            && !key.namespace.is_empty()
        {
            moments.entry(&key.namespace).or_insert_with(|| BTreeSet::from([moment]));
        }
    }
    for change in undone.iter().filter(|change| change.event.before.is_some()) {
        if let Some(moments) = moments.get_mut(&change.event.object.key.namespace) {
            moments.insert(Revision(change.command.first.0 - 1));
        }
    }

    for (name, moments) in moments {
        if spans_namespaces(past, name, moments)? {
            let message = format!(
                "the objects belong to an earlier namespace {name}, which may have had other \
                 users; to give them to today's, use `rutter restore --into-new-namespace`"
            );
            return Err(Status::new(409, Reason::Conflict, message));
        }
    }
    Ok(())
}

/// Whether the namespace of `moment` was another than today's, and than its original.
pub(super) fn is_of_other_namespace(
    past: Past<'_>,
    name: &str,
    moment: Revision,
) -> Result<bool, Status> {
    spans_namespaces(past, name, BTreeSet::from([moment]))
}

/// Whether the name meant unrelated namespaces at these moments and today.
fn spans_namespaces(
    past: Past<'_>,
    name: &str,
    moments: BTreeSet<Revision>,
) -> Result<bool, Status> {
    let key = Key::new(kinds::NAMESPACES, "", name);
    let present = past.present.get_key(&key);
    let mut uids: BTreeSet<_> = present.iter().map(|present| present.uid).collect();
    for moment in moments {
        if present.is_none_or(|present| present.revision > moment) {
            uids.extend(past.object_at(&key, moment)?.map(|then| then.uid));
        }
    }
    Ok(uids.len() > 1 && !have_one_origin(past, &key, uids)?)
}

/// Whether namespaces of one name go back to the same one, through restores. The annotation
/// counts only as a restore wrote it, because clients can change it.
fn have_one_origin(past: Past<'_>, key: &Key, mut uids: BTreeSet<Uid>) -> Result<bool, Status> {
    let query = ChangeQuery::newest(Scope::object(key), usize::MAX);
    let restores = collect(past, query, |change| {
        change.event.before.is_none()
            && transaction_of(&change.command).is_some_and(|note| note != "apply")
    })?;

    for created in restores.iter().rev().map(|change| &change.event.object) {
        let source = created.value_at(kinds::RESTORED_FROM);
        let Some(source) = source.as_str().and_then(Uid::parse) else { continue };
        if uids.remove(&created.uid) {
            uids.insert(source);
        }
    }
    Ok(uids.len() == 1)
}
