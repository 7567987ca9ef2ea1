//! Makes a change on a copy of the cluster, and runs the copy until it comes to rest.
//!
//! Only the keys that a write affects are reconciled, so the cost follows the change.
use crate::limits::{FORECAST_BYTES_MAX, FORECAST_HORIZON, FORECAST_STEPS_MAX};
use api::kinds::core::persistent_volume::{RECLAIMED, reclaim_node};
use api::status::{Reason, Status};
use api::typed::core_v1::{Node, PersistentVolume, PersistentVolumeClaim, Pod};
use controllers::framework::previews::suppose_replaced;
use model::command::{Change, Outcome, Write};
use model::object::key::Key;
use model::object::{Object, Uid};
use model::watch_event::WatchEvent;
use reconciler::cluster_model::Model;
use reconciler::cluster_model::pods::is_node_ready;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::view::View;

/// The author of the change in the model.
pub(super) const ACTOR: &str = "system:rutter:forecast";

pub(super) struct ClusterCopy {
    pub(super) model: Model,
    /// The keys that the change itself writes.
    pub(super) changed: BTreeSet<Key>,
    /// The last version of each object that was written or deleted since the copy was made.
    pub(super) written: BTreeMap<Key, Arc<Object>>,
    /// The objects that the copy still has, but that go once a finalizer, a lost node or an unready
    /// pod no longer holds up their owners. They are in `written` too.
    pub(super) condemned: BTreeSet<Uid>,
}

impl ClusterCopy {
    /// Makes the change in `model`.
    ///
    /// # Errors
    /// 409 if a condition of `writes` fails.
    pub(super) fn new(mut model: Model, writes: Vec<Write>) -> Result<Self, Status> {
        let changes = writes.iter().filter(|write| write.change != Change::Check);
        let changed = changes.map(|write| write.key.clone()).collect();
        if matches!(model.write(ACTOR, ACTOR, writes), Outcome::Refused { .. }) {
            return Err(Status::new(409, Reason::Conflict, "the objects have changed; ask again"));
        }
        Ok(Self { model, changed, written: BTreeMap::new(), condemned: BTreeSet::new() })
    }

    /// Calls `step` until it has nothing left to do, and no timer expires within
    /// `FORECAST_HORIZON`. Returns false if a limit is reached first.
    ///
    /// `step` gets the events since its last call, and returns whether it has made progress.
    pub(super) fn settle(
        &mut self,
        is_late: &dyn Fn() -> bool,
        mut step: impl FnMut(&mut Model, &[Arc<WatchEvent>]) -> bool,
    ) -> bool {
        let end = self.model.now() + FORECAST_HORIZON;
        let mut bytes = 0;
        for _ in 0..FORECAST_STEPS_MAX {
            let entries = self.model.take_written();
            let events = Vec::from_iter(entries.into_iter().flat_map(|entry| entry.events));
            let mut has_reclaimed = false;
            for event in &events {
                bytes += event.object.bytes.len();
                self.written.insert(event.object.key.clone(), event.object.clone());
                has_reclaimed |= self.reclaim(&event.object.key);
            }

            let has_progressed = step(&mut self.model, &events) || has_reclaimed;
            if bytes > FORECAST_BYTES_MAX || is_late() {
                return false;
            }
            if !has_progressed {
                match self.model.next_timer().filter(|time| *time <= end) {
                    Some(time) => self.model.set_time(time),
                    None => return true,
                }
            }
        }
        false
    }

    /// Fills in `condemned`. Call it after `settle`, with the view that was copied.
    pub(super) fn find_condemned(&mut self, present: &View) {
        let end = self.model.view();
        let mut going = BTreeSet::new();
        for (key, last) in &self.written {
            if end.get_key(key).is_none_or(|object| object.facet.deleting.is_some()) {
                going.insert(last.uid);
            } else if is_handed_to_pod(present, last) {
                going.insert(last.uid);
                self.condemned.insert(last.uid);
            }
        }

        let mut owners = Vec::from_iter(going.iter().copied());
        while let Some(owner) = owners.pop() {
            for dependent in end.list_by_owner(owner) {
                let mut references = dependent.facet.owners.iter();
                if references.all(|owner| going.contains(&Uid(owner.uid)))
                    && going.insert(dependent.uid)
                {
                    owners.push(dependent.uid);
                    self.condemned.insert(dependent.uid);
                    self.written.insert(dependent.key.clone(), dependent.clone());
                }
            }
        }
    }

    /// Whether the copy lacks the object, has it terminating, or will delete it later.
    pub(super) fn deletes(&self, object: &Object) -> bool {
        let last = self.model.view().get_key(&object.key).filter(|last| last.uid == object.uid);
        last.is_none_or(|last| last.facet.deleting.is_some())
            || self.condemned.contains(&object.uid)
    }

    /// If `key` is a volume whose node must remove its data, reports that as the node would.
    fn reclaim(&mut self, key: &Key) -> bool {
        if &*key.resource != PersistentVolume::RESOURCE {
            return false;
        }
        let view = self.model.view();
        let Some(volume) = view.get_key(key) else { return false };
        let mut value = volume.value();
        let node = reclaim_node(&value).and_then(|node| view.get(Node::RESOURCE, "", node));
        if !node.is_some_and(|node| is_node_ready(node)) {
            return false;
        }

        PersistentVolume::FIELD.status().reason().set(&mut value, RECLAIMED);
        // A volume that is too large for the reason stays as it is.
        let Ok(Some(write)) = suppose_replaced(volume, &value) else { return false };
        self.model.write(ACTOR, ACTOR, vec![write]);
        true
    }
}

/// Whether `last` is a claim that a pod has begun to own. A StatefulSet does that with the claims
/// of the pods that it will remove, if its policy deletes them.
fn is_handed_to_pod(present: &View, last: &Object) -> bool {
    let has_pod = |claim: &Object| claim.facet.owners.iter().any(|owner| &*owner.kind == Pod::KIND);
    &*last.key.resource == PersistentVolumeClaim::RESOURCE
        && has_pod(last)
        && present.get_key(&last.key).is_some_and(|first| !has_pod(first))
}
