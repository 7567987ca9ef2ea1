//! The objects that a request under `/asof/` reads. Only they are rebuilt for its view.
//!
//! A past view is the newest view in which the objects of its scopes are replaced. Its other
//! objects may be those of the present, so the scopes must name all that the request reads.
use crate::request::info::RequestInfo;
use crate::state::ServerState;
use api::kinds::apiextensions::custom_resource_definition::outline::DEFINITIONS;
use api::parts;
use api::typed::core_v1::Namespace;
use model::object::key::Key;
use store::history::query::Scope;

/// The target, its Namespace, and the objects that determine its kind. The debugger may read any
/// object.
pub(crate) fn of_request(state: &ServerState, target: &RequestInfo) -> Vec<Scope> {
    let RequestInfo { group, version, resource, namespace, name, .. } = target;
    if group == api::history::GROUP {
        return vec![Scope::default()];
    }
    let definition = format!("{resource}.{group}");
    // A custom kind may no longer be served.
    let kinds = state.kinds(&state.member().view());
    let stored = kinds.get(group, version, resource).map_or(&*definition, |kind| &*kind.resource);
    let objects = match (&**namespace, &**name) {
        ("", "") => Scope::resource(stored, None),
        (_, "") => Scope::resource(stored, Some(namespace)),
        _ => Scope::object(&Key::new(stored, namespace, name)),
    };

    let others = [
        Key::new(Namespace::RESOURCE, "", namespace),
        Key::new(DEFINITIONS, "", &definition),
        parts::key(),
    ];
    let mut scopes = Vec::from_iter(others.iter().map(Scope::object).chain([objects]));
    if state.config.is_recording && target.subresource == "log" {
        scopes.push(Scope::resource(api::container_logs::RESOURCE, Some(namespace)));
    }
    scopes
}

/// The objects that determine all served kinds.
pub(crate) fn of_discovery() -> Vec<Scope> {
    vec![Scope::resource(DEFINITIONS, None), Scope::object(&parts::key())]
}
