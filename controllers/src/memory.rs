//! Deletes the memories of deleted objects. See `api::controller_memory`.
//!
//! A memory has no owner reference, because a deletion with the policy `Orphan` would then keep it.
use crate::framework::controller::Controller;
use crate::framework::objects::ObjectError;
use crate::framework::writes::remove;
use api::controller_memory::{self, RESOURCE};
use model::decision::Decision;
use model::object::Object;
use model::object::key::Key;
use model::watch_event::{EventType, WatchEvent};
use store::context::Context;
use store::view::View;

/// Keys are memories.
pub(crate) const CONTROLLER: Controller = Controller { name: "memory", keys, all, decide };

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    if event.event_type != EventType::Deleted {
        return Vec::new();
    }
    Vec::from_iter(controller_memory::find(view, &event.object).map(|memory| memory.key.clone()))
}

fn all(view: &View) -> Vec<Key> {
    let abandoned = view.list(RESOURCE, None).filter(|memory| is_abandoned(view, memory));
    abandoned.map(|memory| memory.key.clone()).collect()
}

fn decide(Context { view, .. }: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let Some(memory) = view.get_key(key) else { return Ok(Decision::idle()) };
    let removal = is_abandoned(view, memory).then(|| remove(memory));
    Ok(Decision::one(Vec::from_iter(removal), "the memory's object was deleted"))
}

/// Whether the object of this memory no longer exists.
fn is_abandoned(view: &View, memory: &Object) -> bool {
    let owner = controller_memory::owner(memory).and_then(|key| view.get_key(&key));
    owner.is_none_or(|owner| owner.uid.to_string() != *memory.key.name)
}
