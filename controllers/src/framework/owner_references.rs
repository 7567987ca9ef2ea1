//! Builds and edits owner references, and finds the objects that a controller owns or may adopt.
use crate::framework::selectors::selected;
use api::selector::LabelSelector;
use api::typed::AnyObject;
use api::typed::meta_v1::OwnerReference;
use model::object::Object;
use model::object::key::Key;
use serde_json::{Value, json};
use std::sync::Arc;
use store::view::View;

/// The reference by which `owner` controls a dependent.
pub(crate) fn controller_reference(api_version: &str, kind: &str, owner: &Object) -> Value {
    json!({
        "apiVersion": api_version, "kind": kind, "name": &*owner.key.name,
        "uid": owner.uid.to_string(), "controller": true, "blockOwnerDeletion": true,
    })
}

/// The objects of `resource` that `owner` controls, ordered by key.
pub(crate) fn controlled<'a>(
    view: &'a View,
    resource: &str,
    owner: &Object,
) -> Vec<&'a Arc<Object>> {
    let dependents =
        view.list_by_owner(owner.uid).filter(|object| &*object.key.resource == resource);
    dependents.filter(|object| controls(owner, object)).collect()
}

/// Whether `object` is in the namespace of `owner`, and names it as its controller.
fn controls(owner: &Object, object: &Object) -> bool {
    object.key.namespace == owner.key.namespace
        && object.facet.controller().is_some_and(|reference| reference.uid == owner.uid.0)
}

/// The objects of `resource` in the namespace that match, have no controller and are not being
/// deleted.
pub(crate) fn orphans<'a>(
    view: &'a View,
    resource: &str,
    namespace: &str,
    selector: &LabelSelector,
) -> Vec<&'a Arc<Object>> {
    let mut objects = selected(view, resource, namespace, selector);
    objects.retain(|object| adoptable(object));
    objects
}

/// Whether the object has no controller and is not being deleted.
pub(crate) fn adoptable(object: &Object) -> bool {
    object.facet.controller().is_none() && object.facet.deleting.is_none()
}

/// Returns the JSON of `dependent` with `reference` among its owners, in place of any reference
/// with the same uid.
pub(crate) fn with_owner(dependent: &Object, reference: Value) -> Value {
    let mut value = dependent.value();
    let uid = OwnerReference::new(&reference).uid();
    let mut owners = owners_except(AnyObject::new(&value), |owner| owner == uid);
    owners.push(reference);
    AnyObject::FIELD.metadata().owner_references().set(&mut value, owners);
    value
}

/// Returns `dependent` without the owners whose uid satisfies the predicate.
pub(crate) fn without_owners(dependent: &Object, deleted: impl Fn(&str) -> bool) -> Value {
    let mut value = dependent.value();
    let owners = owners_except(AnyObject::new(&value), deleted);
    AnyObject::FIELD.metadata().owner_references().set_items(&mut value, owners);
    value
}

/// Returns the owner references whose uid does not satisfy the predicate.
pub(crate) fn owners_except(
    dependent: AnyObject<'_>,
    excluded: impl Fn(&str) -> bool,
) -> Vec<Value> {
    let owners = dependent.metadata().owner_references().iter();
    owners.filter(|owner| !excluded(owner.uid())).map(|owner| owner.json().clone()).collect()
}

/// The key of the controller of `object` if it is of `kind`, whose resource is `resource`.
pub(crate) fn controller_key(object: &Object, kind: &str, resource: &str) -> Option<Key> {
    let owner = object.facet.controller().filter(|owner| &*owner.kind == kind)?;
    Some(Key::new(resource, &object.key.namespace, &owner.name))
}
