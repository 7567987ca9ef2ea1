//! Finds the objects that controllers have deleted because of an update, such as the claims of a
//! StatefulSet that was scaled down.
//!
//! The log says what controllers have deleted, but the cause that it records is only the newest
//! change that woke them. So each suspected update is made again on a copy of its own moment. An
//! object is its casualty if it goes there, and has gone in the real cluster too.
use super::belongings::objects_in;
use super::kinds;
use super::messages::{Topic, TransactionStatus};

use crate::deletion::is_deletion;
use crate::describe;
use crate::forecast::effects::effects;
use crate::limits::CASUALTY_TRIALS_MAX;
use crate::past::{FullAccess, Past};
use crate::scan::{Scan, ScanStep};
use api::server_side_apply::difference::{FieldPath, difference};
use api::status::Status;
use controllers::framework::previews::suppose_replaced;
use model::object::key::Key;
use model::object::{Object, Uid};
use model::revision::Revision;
use std::collections::BTreeMap;
use std::sync::Arc;
use store::history::query::{Authors, ChangeQuery, RecordedChange, Scope};

#[derive(Default)]
pub(super) struct Casualties {
    /// By the revision of the update, each as it was before that.
    by_update: BTreeMap<Revision, Vec<Arc<Object>>>,
}

impl Casualties {
    /// Finds those of the updates among `changes`, or only of their changes of `field`. A remark
    /// says if the search has not covered all of them.
    pub(super) fn find(
        past: Past<'_>,
        changes: &[RecordedChange],
        field: Option<&FieldPath>,
        is_late: &dyn Fn() -> bool,
        status: &mut TransactionStatus,
    ) -> Result<Self, Status> {
        let mut by_namespace: BTreeMap<&str, Vec<&RecordedChange>> = BTreeMap::new();
        for change in changes.iter().filter(|change| may_have_casualties(change)) {
            by_namespace.entry(&change.event.object.key.namespace).or_default().push(change);
        }

        let mut casualties = Self::default();
        let mut trials = 0;
        for (namespace, updates) in by_namespace {
            let collected = Collected::after(past, namespace, updates[0].event.revision)?;
            let mut is_complete = collected.is_complete;
            for update in updates.into_iter().filter(|update| collected.may_follow(update)) {
                trials += 1;
                let going = if trials <= CASUALTY_TRIALS_MAX {
                    try_again(past, update, field, is_late)?
                } else {
                    None
                };
                is_complete &= going.is_some();
                for object in going.into_iter().flatten() {
                    if collected.removals.contains_key(&object.uid)
                        && !is_deleted_by_client(past, &object, update.event.revision)?
                    {
                        casualties.by_update.entry(update.event.revision).or_default().push(object);
                    }
                }
            }
            if !is_complete {
                status.partial = true;
                let message = format!(
                    "whether controllers have deleted more in {namespace} because of these \
                     changes: the search has reached its limit; see `rutter log --deleted`"
                );
                status.remark(Topic::Unknown, message);
            }
        }
        Ok(casualties)
    }

    /// Those of one update.
    pub(super) fn of(&self, update: Revision) -> &[Arc<Object>] {
        self.by_update.get(&update).map_or(&[], Vec::as_slice)
    }

    pub(super) fn includes(&self, object: &Object) -> bool {
        self.by_update.values().flatten().any(|casualty| casualty.uid == object.uid)
    }
}

/// The dependents in one namespace that are gone or going, and that no controller makes anew.
struct Collected {
    /// The revision of each removal. That of an object that still terminates is the newest.
    removals: BTreeMap<Uid, Revision>,
    is_complete: bool,
}

impl Collected {
    fn after(past: Past<'_>, namespace: &str, after: Revision) -> Result<Self, Status> {
        let scope = Scope::namespace(namespace);
        let terminating = objects_in(past.present, &scope).filter(|object| {
            object.facet.deleting.is_some() && can_come_back(object) && past.access.may_read(object)
        });
        let mut removals: BTreeMap<_, _> =
            terminating.map(|object| (object.uid, Revision(u64::MAX))).collect();

        let query = ChangeQuery {
            after,
            only_deletions: true,
            without_resources: kinds::OFTEN_DELETED,
            ..ChangeQuery::newest(scope.clone(), usize::MAX)
        };
        let is_wanted = |change: &RecordedChange| can_come_back(&change.event.object);
        let mut scan = Scan::filtered(past, query, &is_wanted);
        loop {
            match scan.step()? {
                ScanStep::Change(change) => {
                    removals.insert(change.event.object.uid, change.event.revision)
                }
                ScanStep::End => return Ok(Self { removals, is_complete: true }),
                ScanStep::Cut(_) => return Ok(Self { removals, is_complete: false }),
            };
        }
    }

    fn may_follow(&self, update: &RecordedChange) -> bool {
        self.removals.values().any(|removal| *removal > update.event.revision)
    }
}

/// Whether the change is an update that controllers act on: one of the spec, or of the owners.
fn may_have_casualties(change: &RecordedChange) -> bool {
    let after = &change.event.object;
    let Some(before) = &change.event.before else { return false };
    !after.key.namespace.is_empty()
        && !is_deletion(&change.event)
        && (before.facet.generation != after.facet.generation
            || before.facet.owners != after.facet.owners)
}

fn can_come_back(object: &Object) -> bool {
    !object.facet.owners.is_empty()
        && !kinds::OFTEN_DELETED.contains(&&*object.key.resource)
        && !kinds::is_derived(object)
        && !kinds::is_finished(object)
        && !kinds::is_ephemeral_claim(object)
}

/// Makes an update again on a copy of its namespace. Returns the objects that go there, as they
/// were before, or `None` if the copy has not come to rest.
fn try_again(
    past: Past<'_>,
    update: &RecordedChange,
    field: Option<&FieldPath>,
    is_late: &dyn Fn() -> bool,
) -> Result<Option<Vec<Arc<Object>>>, Status> {
    let event = &update.event;
    let key = &event.object.key;
    let namespace = Key::new(kinds::NAMESPACES, "", &key.namespace);
    let scopes = [Scope::namespace(&key.namespace), Scope::object(&namespace)];
    let then = past.view_at(Revision(event.revision.0 - 1), &scopes)?;
    let before = then.get_key(key).expect("an update has found its object");

    let mut value = event.object.value();
    if let Some(field) = field {
        let old = before.value();
        let changed = difference(describe::schema(past.kinds, key), &old, &value);
        for other in changed.into_iter().filter(|changed| !changed.path.overlaps(field)) {
            // A field within a list item that was set back before it needs no change.
            let _is_set = other.path.set(&mut value, other.old);
        }
    }
    let write =
        suppose_replaced(before, &value).map_err(|error| Status::internal(error.to_string()))?;
    let copy = Past { present: &then, now: event.time, access: &FullAccess, ..past };
    let found = effects(copy, write.into_iter().collect(), is_late)?;

    let going = found.objects.into_iter().filter(|effect| effect.goes);
    let going = going.filter_map(|effect| effect.before);
    Ok(found.complete.then(|| going.collect()))
}

/// Whether a client was faster than the controllers.
pub(super) fn is_deleted_by_client(
    past: Past<'_>,
    object: &Object,
    after: Revision,
) -> Result<bool, Status> {
    let query = ChangeQuery::newest(Scope::object(&object.key), usize::MAX);
    let begins_deletion = |change: &RecordedChange| {
        let before = change.event.before.as_ref();
        is_deletion(&change.event)
            && before
                .is_some_and(|before| before.uid == object.uid && before.facet.deleting.is_none())
    };
    let query = ChangeQuery { after, authors: Authors::Clients, ..query };
    Ok(Scan::filtered(past, query, &begins_deletion).next().transpose()?.is_some())
}
