//! Resolves owner references to objects, for built-in and custom kinds.
use crate::limits::OWNER_NAMESPACES;
use api::kinds::apiextensions::custom_resource_definition::names;
use api::kinds::apiextensions::custom_resource_definition::outline::{self, DEFINITIONS};
use api::kinds::apiregistration::api_service;
use api::typed::apiregistration_v1::APIService;
use api::typed::meta_v1::OwnerReference;
use model::object::Object;
use model::object::facet::Owner;
use model::object::key::Key;
use std::sync::Arc;
use store::view::View;

/// The result of resolving an owner reference by kind, name and uid.
pub(crate) enum OwnerLookup<'a> {
    Found(&'a Arc<Object>),
    NotFound,
    /// The kind is unknown or aggregated, so the owner may exist.
    Unknown,
    /// A cluster-scoped object refers to a namespaced owner. It must not be garbage collected.
    Invalid,
}

/// Resolves an owner reference of an object in `namespace`.
pub(crate) fn find<'a>(
    view: &'a View,
    namespace: &str,
    reference: OwnerReference<'_>,
) -> OwnerLookup<'a> {
    let Some((resource, namespaced)) = resource(view, reference) else {
        return OwnerLookup::Unknown;
    };
    if namespaced && namespace.is_empty() {
        return OwnerLookup::Invalid;
    }
    let found = view.get(&resource, if namespaced { namespace } else { "" }, reference.name());
    match found.filter(|object| has_uid(object, reference)) {
        Some(owner) => OwnerLookup::Found(owner),
        None if is_aggregated(view, reference) => OwnerLookup::Unknown,
        None => OwnerLookup::NotFound,
    }
}

/// Whether the owner is an object of a built-in kind that exists and is not being deleted. It needs
/// only the dependent's facet.
pub(crate) fn is_live_builtin(view: &View, namespace: &str, owner: &Owner) -> bool {
    let kinds = api::kinds::builtin().iter().filter(|known| *known.kind == *owner.kind);
    let mut found = kinds.filter_map(|kind| {
        view.get(&kind.resource, if kind.namespaced { namespace } else { "" }, &owner.name)
    });
    found.any(|object| object.uid.0 == owner.uid && object.facet.deleting.is_none())
}

/// Whether an aggregated API server has the owner's group version, in place of a definition.
pub(crate) fn is_aggregated(view: &View, reference: OwnerReference<'_>) -> bool {
    reference.api_version().split_once('/').is_some_and(|(group, version)| {
        !api_service::is_builtin_group(group)
            && view
                .get(APIService::RESOURCE, "", &format!("{version}.{group}"))
                .is_some_and(|service| api_service::has_service(service))
    })
}

/// Returns the owner's key, whether or not the owner exists.
pub(crate) fn key(view: &View, namespace: &str, reference: OwnerReference<'_>) -> Option<Key> {
    let (resource, namespaced) = resource(view, reference)?;
    let valid = !namespaced || !namespace.is_empty();
    valid.then(|| Key::new(&resource, if namespaced { namespace } else { "" }, reference.name()))
}

/// Whether the owner exists in any namespace. Searches at most `OWNER_NAMESPACES` namespaces.
pub(crate) fn anywhere(view: &View, reference: OwnerReference<'_>) -> bool {
    let Some((resource, true)) = resource(view, reference) else { return false };
    let mut namespaces = view.namespaces(&resource).take(OWNER_NAMESPACES);
    namespaces.any(|namespace| {
        view.get(&resource, namespace, reference.name())
            .is_some_and(|object| has_uid(object, reference))
    })
}

fn has_uid(object: &Object, reference: OwnerReference<'_>) -> bool {
    object.uid.to_string() == reference.uid()
}

/// Returns the resource of the owner's kind, and whether it is namespaced.
fn resource(view: &View, reference: OwnerReference<'_>) -> Option<(String, bool)> {
    let group = reference.api_version().split_once('/').map_or("", |(group, _)| group);
    let kind = reference.kind();
    if let Some(known) =
        api::kinds::builtin().iter().find(|known| *known.group == *group && *known.kind == *kind)
    {
        return Some((known.resource.to_string(), known.namespaced));
    }
    // Of two definitions with the same kind, only one is established.
    let declares = |definition: &&Arc<Object>| outline::declares(definition, group, kind);
    let definition = view.list(DEFINITIONS, None).filter(declares).reduce(|first, next| {
        if names::established(&outline::names_and_status(first)) { first } else { next }
    })?;
    Some((definition.key.name.to_string(), outline::is_namespaced(definition)))
}
