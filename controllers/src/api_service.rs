//! Keeps a local APIService for each built-in and each custom group version (Kubernetes'
//! `autoregister` and `crdregistration`). The API server checks those that name a Service.
//!
//! A key names a group. The empty name stands for all built-in groups, so a new cluster needs one
//! command.
use crate::framework::controller::Controller;
use crate::framework::objects::ObjectError;
use crate::framework::writes::{begin_deletion, create, replace};
use api::kinds::apiextensions::custom_resource_definition::outline::{self, DEFINITIONS};
use api::kinds::apiregistration::api_service::{
    self, BUILTIN_GROUPS, CUSTOM_PRIORITIES, LOCAL, is_builtin_group,
};
use api::kinds::conditions;
use api::typed::apiregistration_v1::APIService;
use model::decision::Decision;
use model::object::Object;
use model::object::key::Key;
use model::watch_event::WatchEvent;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use store::context::Context;
use store::view::View;

pub(crate) const CONTROLLER: Controller = Controller { name: "api_service", keys, all, decide };

/// An APIService with this label belongs to the controller.
const MANAGED: &str = "kube-aggregator.kubernetes.io/automanaged";

fn keys(event: &WatchEvent, _view: &View) -> Vec<Key> {
    match &*event.object.key.resource {
        APIService::RESOURCE | DEFINITIONS => vec![key(key_name(&event.object))],
        _ => Vec::new(),
    }
}

fn all(view: &View) -> Vec<Key> {
    let objects = view.list(APIService::RESOURCE, None).chain(view.list(DEFINITIONS, None));
    let names: BTreeSet<&str> = objects.map(|object| key_name(object)).chain([""]).collect();
    names.into_iter().map(key).collect()
}

fn key(name: &str) -> Key {
    Key::new("apigroups", "", name)
}

/// Returns the name of the key that covers an APIService or a definition. The names of both end
/// with their group.
fn key_name(object: &Object) -> &str {
    let group = api_service::group(object);
    if is_builtin_group(group) { "" } else { group }
}

/// Updates or deletes the group's existing APIServices, and then creates the missing ones. Only
/// those with the label value `true` get their spec restored. One with `onstart` keeps its changes.
fn decide(Context { view, now, .. }: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let mut wanted = if key.name.is_empty() { builtin() } else { custom(view, &key.name) };
    let mut writes = Vec::new();
    for object in
        view.list(APIService::RESOURCE, None).filter(|service| key_name(service) == &*key.name)
    {
        let mut value = object.value();
        match (object.facet.label(MANAGED), wanted.remove(&*object.key.name)) {
            (Some("true" | "onstart"), None) => {
                writes.extend(begin_deletion(object, "", now)?);
                continue;
            }
            (Some("true"), Some(wanted)) => {
                APIService::FIELD
                    .spec()
                    .set(&mut value, APIService::new(&wanted).spec().json().clone());
            }
            _ => {}
        }
        if APIService::new(&value).spec().service().present().is_none() {
            conditions::put(&mut value, LOCAL, now, false);
        }
        if value != object.value() {
            writes.extend(replace(object, &value)?);
        }
    }

    for mut value in wanted.into_values() {
        conditions::put(&mut value, LOCAL, now, false);
        writes.push(create(APIService::RESOURCE, &value)?);
    }
    Ok(Decision::one(writes, ""))
}

/// Returns the wanted APIServices of the built-in groups, by name. The group of APIServices has
/// none itself, as in Kubernetes.
fn builtin() -> BTreeMap<String, Value> {
    let kinds =
        api::kinds::builtin().iter().filter(|kind| kind.api_version() != APIService::API_VERSION);
    let versions: BTreeSet<_> = kinds.map(|kind| (&*kind.group, &*kind.version)).collect();
    versions.into_iter().filter_map(|(group, version)| of_builtin_version(group, version)).collect()
}

/// Returns the name and the APIService of a built-in version, or `None` for an unlisted group.
fn of_builtin_version(group: &str, version: &str) -> Option<(String, Value)> {
    let (_, group_priority) = BUILTIN_GROUPS.iter().find(|(known, _)| *known == group)?;
    let version_priority = match version {
        "v2" => 30,
        "v1" => 15,
        _ => 9,
    };
    Some(local(group, version, (*group_priority, version_priority), "onstart"))
}

/// Returns an APIService for each version that a definition of the group serves, by name.
fn custom(view: &View, group: &str) -> BTreeMap<String, Value> {
    let definitions =
        view.list(DEFINITIONS, None).filter(|definition| outline::group(definition) == group);
    let versions: BTreeSet<String> =
        definitions.flat_map(|definition| outline::served_versions(definition)).collect();
    versions.iter().map(|version| local(group, version, CUSTOM_PRIORITIES, "true")).collect()
}

/// Builds an APIService that names no Service, and returns it with its name. `priorities` are those
/// of the group and of the version, and `managed` is the value of the label `MANAGED`.
fn local(group: &str, version: &str, priorities: (i64, i64), managed: &str) -> (String, Value) {
    let name = format!("{version}.{group}");
    let mut value = json!({
        "apiVersion": APIService::API_VERSION, "kind": APIService::KIND,
        "metadata": {"name": name, "labels": {MANAGED: managed}},
        "spec": {
            "version": version,
            "groupPriorityMinimum": priorities.0, "versionPriority": priorities.1,
        },
    });
    if !group.is_empty() {
        APIService::FIELD.spec().group().set(&mut value, group);
    }
    (name, value)
}
