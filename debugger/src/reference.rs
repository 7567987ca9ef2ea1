//! Finds the object that a text such as `deploy/web` names, even if it or its kind is deleted.
use crate::describe::short_name;
use crate::limits::{DELETIONS_SEARCHED_MAX, SIMILAR_NAMES_MAX};
pub use crate::lookup::last_version;
use crate::lookup::nearest;
use crate::moment;
use crate::past::Past;
use crate::scan::Scan;
use api::kind::Kind;
use api::kinds::apiextensions::custom_resource_definition::outline::DEFINITIONS;
use api::kinds::custom::from_crd;
use api::kinds::registry::KindRegistry;
use api::status::{Reason, Status};
use model::object::Object;
use model::object::key::Key;
use std::sync::Arc;
use store::history::query::{ChangeQuery, Scope};

/// Returns the key for `KIND/NAME`. The object need not exist. A cluster-scoped kind ignores
/// `namespace`.
///
/// # Errors
/// 400 for another form, 404 for an unknown kind.
pub fn resolve(past: Past<'_>, namespace: &str, text: &str) -> Result<Key, Status> {
    let (kind_name, name) = text.split_once('/').unwrap_or((text, ""));
    if name.is_empty() {
        let message = format!("{text:?} names no object; write KIND/NAME, as in deployment/web");
        return Err(Status::bad_request(message));
    }
    let kind = kind(past, kind_name)?;
    Ok(Key::new(&kind.resource, if kind.namespaced { namespace } else { "" }, name))
}

/// Returns the present object that `KIND/NAME` names, or else its last version.
///
/// # Errors
/// As `resolve`, or `not_found`.
pub fn find(past: Past<'_>, namespace: &str, text: &str) -> Result<Arc<Object>, Status> {
    let key = resolve(past, namespace, text)?;
    last_version(past, &key)?.ok_or_else(|| not_found(past, &key))
}

/// Finds a stored kind by any name that kubectl accepts, also if its definition is deleted.
///
/// # Errors
/// 404 with the nearest name of a kind.
pub fn kind(past: Past<'_>, name: &str) -> Result<Arc<Kind>, Status> {
    let name = name.to_lowercase();
    if let Some(kind) = past.kinds.by_name(&name) {
        return Ok(kind.clone());
    }
    // Discovery tells every user the kinds, so they are not filtered.
    let deletions = past.readable_changes(&deletions(Scope::resource(DEFINITIONS, None)))?;
    let deleted = deletions.iter().flat_map(|change| from_crd(&change.event.object.value()));
    if let Some(kind) = KindRegistry::new(deleted.map(Arc::new)).by_name(&name) {
        return Ok(kind.clone());
    }

    let nearest = nearest(&name, past.kinds.iter().map(|kind| &*kind.singular));
    let hint = nearest.map(|nearest| format!(", the nearest is {nearest}")).unwrap_or_default();
    let message = format!("there is no kind {name:?}{hint}; `kubectl api-resources` lists them");
    Err(Status::new(404, Reason::NotFound, message))
}

/// Returns the 404 for an object that never existed in the retained history. An object that the
/// caller may not read gets the same answer.
#[must_use]
pub fn not_found(past: Past<'_>, key: &Key) -> Status {
    let place = match &*key.namespace {
        "" => String::new(),
        namespace => format!(" in namespace {namespace}"),
    };
    let message = format!(
        "there is no {}{place} that you may read, and there was none since {}; {}",
        short_name(past.kinds, key),
        moment::describe_oldest(past),
        suggestion(past, key),
    );
    Status::new(404, Reason::NotFound, message)
}

fn suggestion(past: Past<'_>, key: &Key) -> String {
    let is_readable = |object: &&Arc<Object>| past.access.may_read(object);
    let namespaces = past.present.namespaces(&key.resource).take(SIMILAR_NAMES_MAX);
    let mut namesakes =
        namespaces.filter_map(|other| past.present.get(&key.resource, other, &key.name));
    if let Some(namesake) = namesakes.find(is_readable) {
        return format!("another namespace has one: add -n {}", namesake.key.namespace);
    }

    // Without the deleted objects, the suggestion is still useful.
    let scope = Scope::resource(&key.resource, Some(&key.namespace));
    let deleted: Vec<_> = Scan::new(past, deletions(scope)).flatten().collect();
    let namespace = Some(&*key.namespace).filter(|namespace| !namespace.is_empty());
    let present = past.present.list(&key.resource, namespace).take(SIMILAR_NAMES_MAX);
    let objects =
        present.filter(is_readable).chain(deleted.iter().map(|change| &change.event.object));
    match nearest(&key.name, objects.map(|object| &*object.key.name)) {
        Some(name) => {
            let nearest = Key { name: name.into(), ..key.clone() };
            format!("the nearest name is {}", short_name(past.kinds, &nearest))
        }
        None => "`rutter log --deleted` lists the deleted objects".into(),
    }
}

fn deletions(scope: Scope) -> ChangeQuery {
    ChangeQuery { only_deletions: true, ..ChangeQuery::newest(scope, DELETIONS_SEARCHED_MAX) }
}
