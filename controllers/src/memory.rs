//! Deletes the memories of deleted objects, and moves what version 0.1.0 has kept in annotations
//! into memories when the cluster's format is raised. See `api::controller_memory`.
//!
//! A memory has no owner reference, because a deletion with the policy `Orphan` would then keep it.
use crate::framework::controller::Controller;
use crate::framework::objects::ObjectError;
use crate::framework::writes::{remove, replace_with_memory};
use api::controller_memory::{self, REMEMBERED, RESOURCE, is_in_annotations};
use model::cluster::{self, Format};
use model::decision::Decision;
use model::object::Object;
use model::object::key::Key;
use model::watch_event::{EventType, WatchEvent};
use store::context::Context;
use store::view::View;

/// Keys are memories, and objects that have their memory in annotations.
pub(crate) const CONTROLLER: Controller = Controller { name: "memory", keys, all, decide };

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let object = &event.object;
    if &*object.key.resource == cluster::RESOURCE && &*object.key.name == cluster::SELF {
        all(view)
    } else if event.event_type == EventType::Deleted {
        Vec::from_iter(controller_memory::find(view, object).map(|memory| memory.key.clone()))
    } else if is_in_annotations(object) && view.cluster().format >= Format::V3 {
        // An undo or an exported manifest can bring the annotations back.
        vec![object.key.clone()]
    } else {
        Vec::new()
    }
}

fn all(view: &View) -> Vec<Key> {
    let objects = REMEMBERED.iter().flat_map(|(resource, _)| view.list(resource, None));
    let annotated = objects.filter(|object| is_in_annotations(object));
    let abandoned = view.list(RESOURCE, None).filter(|memory| is_abandoned(view, memory));
    annotated.chain(abandoned).map(|object| object.key.clone()).collect()
}

fn decide(Context { view, .. }: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let Some(object) = view.get_key(key) else { return Ok(Decision::idle()) };
    if &*key.resource != RESOURCE {
        let writes = replace_with_memory(view, object, controller_memory::load(view, object))?;
        return Ok(Decision::one(writes, "move the controller's memory out of the annotations"));
    }
    let removal = is_abandoned(view, object).then(|| remove(object));
    Ok(Decision::one(Vec::from_iter(removal), "the memory's object was deleted"))
}

/// Whether the object of this memory no longer exists.
fn is_abandoned(view: &View, memory: &Object) -> bool {
    let owner = controller_memory::owner(memory).and_then(|key| view.get_key(&key));
    owner.is_none_or(|owner| owner.uid.to_string() != *memory.key.name)
}
