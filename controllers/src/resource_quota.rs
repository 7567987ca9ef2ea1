//! The ResourceQuota controller: recomputes `status.used` from the existing objects.
//!
//! Creates are already charged in their own commands. This controller releases the usage of deleted
//! objects and counts new or changed quotas. Like a charge, its write is conditional on the quota's
//! revision.
use crate::framework::controller::Controller;
use crate::framework::objects::ObjectError;
use crate::framework::writes::replace;
use api::kinds::apiextensions::custom_resource_definition::outline::DEFINITIONS;
use api::kinds::apiregistration::api_service;
use api::quota::{Quota, RESOURCE, is_exempt, may_change_usage, set_status};
use api::typed::apiregistration_v1::APIService;
use model::decision::Decision;
use model::object::key::Key;
use model::watch_event::{EventType, WatchEvent};
use store::context::Context;
use store::view::View;

pub(crate) const CONTROLLER: Controller = Controller { name: "resource_quota", keys, all, decide };

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let key = &event.object.key;
    if &*key.resource == RESOURCE && event.event_type != EventType::Deleted {
        let others =
            if event.event_type == EventType::Added { counting(view, key) } else { Vec::new() };
        return others.into_iter().chain([key.clone()]).collect();
    }

    // An aggregated API server that comes or goes changes which objects are counted here.
    if &*key.resource == APIService::RESOURCE
        && [event.before.as_ref(), Some(&event.object)]
            .into_iter()
            .flatten()
            .any(|service| api_service::has_service(service))
    {
        return all(view);
    }

    if view.count(RESOURCE, Some(&key.namespace)) == 0 || is_exempt(&key.resource) {
        return Vec::new();
    }
    let keeps_usage = event.event_type == EventType::Modified
        && event.before.as_ref().is_some_and(|before| !may_change_usage(before, &event.object));
    if keeps_usage {
        return Vec::new();
    }
    counting(view, key)
}

/// The quotas that count objects like the one at `key`.
fn counting(view: &View, key: &Key) -> Vec<Key> {
    let quotas = view.list(RESOURCE, Some(&key.namespace));
    quotas
        .filter(|quota| Quota::read(&quota.value()).counts(&key.resource))
        .map(|quota| quota.key.clone())
        .collect()
}

fn all(view: &View) -> Vec<Key> {
    view.list(RESOURCE, None).map(|quota| quota.key.clone()).collect()
}

fn decide(Context { view, .. }: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let Some(object) = view.get_key(key) else { return Ok(Decision::idle()) };
    let mut value = object.value();
    let list = |resource: &str| view.list(resource, Some(&key.namespace)).cloned().collect();
    let quota = Quota::read(&value);
    let mut used = quota.compute_usage(&list);

    // The view lacks the objects of aggregated API servers, so their counts stay as recorded.
    for name in quota.hard.keys().filter(|name| is_aggregated(view, name)) {
        match quota.recorded.get(name) {
            Some(count) => used.insert(name.clone(), *count),
            None => used.remove(name),
        };
    }
    set_status(&mut value, &used);
    Ok(Decision::one(replace(object, &value)?.into_iter().collect(), "recount the usage"))
}

/// Whether a name of `spec.hard` counts the objects of an aggregated API server. That server
/// charges them, and the leader recounts them.
fn is_aggregated(view: &View, name: &str) -> bool {
    let resource = name.strip_prefix("count/").unwrap_or_default();
    let Some((_, group)) = resource.split_once('.') else { return false };
    !api_service::is_builtin_group(group)
        && view.get(DEFINITIONS, "", resource).is_none()
        && view.list(APIService::RESOURCE, None).any(|service| {
            service.key.name.split_once('.').is_some_and(|(_, served)| served == group)
                && api_service::has_service(service)
        })
}
