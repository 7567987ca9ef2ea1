//! Turns a plan into the writes that the API server would make, for a copy of the cluster.
use super::plan::{Link, Plan, Step};
use crate::deletion;
use crate::past::Past;
use api::kinds;
use api::status::Status;
use api::unstructured::{bump_generation, set};
use controllers::framework::previews::{suppose_created, suppose_replaced};
use model::command::{Change, Write};
use model::object::key::Key;
use model::object::{BodyError, Identity, Object, Uid};
use serde_json::Value;
use std::collections::BTreeMap;

/// Admission does not run, because the objects have passed it before.
///
/// # Errors
/// 400 for an object that is too large.
pub(super) fn writes(past: Past<'_>, plan: &Plan) -> Result<Vec<Write>, Status> {
    let mut links: BTreeMap<&Key, Vec<&Link>> = BTreeMap::new();
    for link in &plan.links {
        links.entry(&link.dependent).or_default().push(link);
    }
    let new_uid = |key: &Key| Uid::derive(format!("{} {key}", past.present.revision()).as_bytes());
    let put = |key: &Key, mut value: Value, links: Vec<&Link>| {
        for link in links {
            link.add_to(&mut value, new_uid(&link.owner));
        }
        match past.present.get_key(key) {
            Some(present) => update(present, value),
            None => creation(past, key, value, new_uid(key)).map(Some),
        }
    };

    let too_large = |error: BodyError| Status::bad_request(error.to_string());
    let mut writes = Vec::new();
    for step in &plan.steps {
        match step {
            Step::Put(key, value) | Step::PutVolume(key, value) => {
                let links = links.remove(key).unwrap_or_default();
                writes.extend(put(key, value.clone(), links).map_err(too_large)?);
            }
            Step::Delete(key) => {
                links.remove(key);
                let object = past.present.get_key(key).expect("a plan deletes existing objects");
                writes.extend(deletion::delete(past.present, object, past.now).map_err(too_large)?);
            }
            Step::Apply(_) => unreachable!("only an undo and a restore are supposed"),
        }
    }
    for (key, links) in links {
        let Some(present) = past.present.get_key(key) else { continue };
        writes.extend(put(key, present.value(), links).map_err(too_large)?);
    }
    Ok(writes)
}

fn creation(past: Past<'_>, key: &Key, mut value: Value, uid: Uid) -> Result<Write, BodyError> {
    if let Some(kind) = past.kinds.by_resource(&key.resource) {
        let strategy = kinds::strategy(kind);
        let status = (strategy.default_status)(kind);
        if !status.is_null() {
            value["status"] = status;
        }
        if strategy.generation {
            bump_generation(&mut value);
        }
    }
    let mut write = suppose_created(&key.resource, &value)?;
    if let Change::Put(body) = &mut write.change {
        body.identity = Some(Identity::new(uid, past.now));
    }
    Ok(write)
}

fn update(present: &Object, mut value: Value) -> Result<Option<Write>, BodyError> {
    let old = present.value();
    if value.get("status").is_none() && old.get("status").is_some() {
        value["status"] = old["status"].clone();
    }
    if let Some(generation) = old["metadata"].get("generation") {
        set(&mut value, &["metadata", "generation"], generation.clone());
        if value["spec"] != old["spec"] {
            bump_generation(&mut value);
        }
    }
    suppose_replaced(present, &value)
}
