//! Keeps an undo or a restore from giving access silently.
use super::kinds;
use super::messages::{Remark, Topic};
use super::plan::{Plan, Step, collect, transaction_of};
use crate::describe::short_name;
use crate::limits::LATER_CHANGES_MAX;
use crate::past::Past;
use api::status::Status;
use model::object::Uid;
use model::object::key::Key;
use model::revision::Revision;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use store::history::query::{ChangeQuery, Scope};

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

/// Checks that each object goes into the namespace in which it was at `moment`, or into a restored
/// copy of it. Another namespace of that name may have another tenant.
///
/// # Errors
/// 409 if it does not.
pub(super) fn check_namespaces(
    past: Past<'_>,
    moment: Revision,
    plan: &Plan,
) -> Result<(), Status> {
    let namespaces = plan.steps.iter().filter_map(|step| match step {
        Step::Put(key, _) => Some(&*key.namespace),
        _ => None,
    });
    for name in namespaces.collect::<BTreeSet<_>>() {
        let key = Key::new(kinds::NAMESPACES, "", name);
        let Some(present) = past.present.get_key(&key) else { continue };
        if present.revision <= moment {
            continue;
        }
        let Some(then) = past.object_at(&key, moment)? else { continue };
        if then.uid != present.uid && !have_one_origin(past, &key, [then.uid, present.uid])? {
            let message = format!(
                "the objects belong to an earlier namespace {name}, which may have had other \
                 users; to give them to today's, use `rutter restore --into-new-namespace`"
            );
            return Err(Status::new(409, "Conflict", message));
        }
    }
    Ok(())
}

/// Whether two namespaces of one name go back to the same one, through restores. The annotation
/// counts only as a restore wrote it, because clients can change it.
fn have_one_origin(past: Past<'_>, key: &Key, mut uids: [Uid; 2]) -> Result<bool, Status> {
    let query = ChangeQuery::newest(Scope::object(key), LATER_CHANGES_MAX);
    let mut restores = collect(past, query, |change| {
        change.event.before.is_none()
            && transaction_of(&change.command).is_some_and(|note| note != "apply")
    })?;
    restores.sort_by_key(|change| Reverse(change.event.revision));

    for created in restores.iter().map(|change| &change.event.object) {
        let source = created.value_at(kinds::RESTORED_FROM);
        let Some(source) = source.as_str().and_then(Uid::parse) else { continue };
        uids = uids.map(|uid| if uid == created.uid { source } else { uid });
    }
    Ok(uids[0] == uids[1])
}
