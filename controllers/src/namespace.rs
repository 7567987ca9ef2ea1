//! The namespace controller: deletes the content of a terminating namespace, pods first (KEP-5080),
//! and then the namespace. It also deletes objects whose namespace no longer exists.
//!
//! The leader's API server deletes the objects of aggregated API servers, and reports that in the
//! condition `AGGREGATED_CONTENT`.
//!
//! Each removed object queues the namespace again. The namespace loses its finalizer only when the
//! view has no object in it, and the aggregated API servers have none either.
use crate::framework::controller::Controller;
use crate::framework::objects::{ObjectError, or_warning};
use crate::framework::writes::{batch, begin_deletion, remove, replace};
use crate::limits::{MISSING_NAMESPACE_MILLIS, NAMED_FINALIZERS_MAX, SWEEP_COMMANDS};
use api::kinds::apiregistration::api_service::{self, AGGREGATED_CONTENT};
use api::kinds::conditions::{self, StatusCondition, put};
use api::typed::apiregistration_v1::APIService;
use api::typed::core_v1::{Namespace, Pod};
use api::typed::{AnyObject, FromJson, List};
use model::answers::Action;
use model::decision::Decision;
use model::injected_bugs::{Bug, injected};
use model::object::Object;
use model::object::key::Key;
use model::revision::Millis;
use model::watch_event::{EventType, WatchEvent};
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;
use store::context::Context;
use store::view::View;

const FINALIZER: &str = "kubernetes";
const CONTENT_FAILURE: &str = "NamespaceDeletionContentFailure";
/// The conditions that report failed calls to aggregated API servers and refused deletions, each
/// with the reason and the message that it has while nothing has failed.
const NO_FAILURES: [(&str, &str, &str); 3] = [
    (
        "NamespaceDeletionDiscoveryFailure",
        "ResourcesDiscovered",
        "All resources successfully discovered",
    ),
    (
        "NamespaceDeletionGroupVersionParsingFailure",
        "ParsedGroupVersions",
        "All legacy kube types successfully parsed",
    ),
    (
        CONTENT_FAILURE,
        "ContentDeleted",
        "All content successfully deleted, may be waiting on finalization",
    ),
];

pub(crate) const CONTROLLER: Controller = Controller { name: "namespace", keys, all, decide };

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let key = &event.object.key;
    if &*key.resource == APIService::RESOURCE {
        let mut versions = event.before.iter().chain([&event.object]);
        let matters = versions.any(|service| api_service::may_have_content(service));
        return if matters { terminating(view).collect() } else { Vec::new() };
    }
    let name = if &*key.resource == Namespace::RESOURCE { &key.name } else { &key.namespace };
    if name.is_empty() {
        return Vec::new();
    }
    let concerned = match view.get(Namespace::RESOURCE, "", name) {
        None => event.event_type != EventType::Deleted || &*key.resource == Namespace::RESOURCE,
        Some(namespace) => namespace.facet.deleting.is_some() && affects_deletion(event),
    };
    if concerned { vec![Key::new(Namespace::RESOURCE, "", name)] } else { Vec::new() }
}

/// Whether the event can change what a terminating namespace deletes or reports. An object that is
/// blocked by a finalizer may be updated for a long time, and most of those updates cannot.
fn affects_deletion(event: &WatchEvent) -> bool {
    let after = &event.object;
    let (EventType::Modified, Some(before)) = (event.event_type, &event.before) else {
        return true;
    };
    if &*after.key.resource == Namespace::RESOURCE || !after.facet.finalizers {
        return true;
    }

    // A deletion that has begun ends the report of its refusal, and a condition names finalizers.
    let finalizers = AnyObject::FIELD.metadata().finalizers();
    before.facet.deleting.is_some() != after.facet.deleting.is_some()
        || finalizers.decode(before) != finalizers.decode(after)
}

fn terminating(view: &View) -> impl Iterator<Item = Key> {
    let namespaces = view.list(Namespace::RESOURCE, None);
    namespaces.filter(|object| object.facet.deleting.is_some()).map(|object| object.key.clone())
}

fn all(view: &View) -> Vec<Key> {
    let named: BTreeSet<&str> =
        view.resources().flat_map(|resource| view.namespaces(resource)).collect();
    let deleted =
        named.into_iter().filter(|name| view.get(Namespace::RESOURCE, "", name).is_none());
    terminating(view).chain(deleted.map(|name| Key::new(Namespace::RESOURCE, "", name))).collect()
}

/// Deletes the next batches of a terminating namespace's content and reports what remains, or
/// finishes the namespace if it is empty.
fn decide(context: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let Context { view, now, .. } = context;
    let Some(object) = view.get_key(key) else { return Ok(delete_leftovers(view, &key.name, now)) };
    if object.facet.deleting.is_none() {
        return Ok(Decision::idle());
    }

    let name = &*object.key.name;
    let mut left: Vec<(&str, usize)> =
        view.resources().map(|resource| (resource, view.count(resource, Some(name)))).collect();
    left.retain(|(resource, count)| {
        *count > 0 && (!injected(Bug::NamespaceRemovedEarly) || *resource == Pod::RESOURCE)
    });
    let mut value = object.value();
    let aggregated = awaits_aggregated_servers(view, &value);
    if left.is_empty() && !aggregated {
        return finish(object);
    }

    let mut decision = Decision::default();
    // Delete pods first, because the objects that they use must outlive them.
    let pods = view.count(Pod::RESOURCE, Some(name)) > 0;
    let resources = left
        .iter()
        .map(|(resource, _)| *resource)
        .filter(|resource| !pods || *resource == Pod::RESOURCE);
    let content = resources.flat_map(|resource| view.list(resource, Some(name)));
    let mut writes = content
        .filter_map(|object| or_warning(view, now, begin_deletion(object, "", now)))
        .peekable();

    set_failures(context, &mut value, Waits { aggregated, deletions: writes.peek().is_some() });
    set_conditions(view, &mut value, name, &left, now);
    decision.push(or_warning(view, now, replace(object, &value)).into_iter().collect(), "");
    for _ in 0..SWEEP_COMMANDS {
        decision.push(batch(&mut writes), format!("content of {name}"));
    }
    Ok(decision)
}

/// What a terminating namespace waits for, apart from finalizers.
struct Waits {
    aggregated: bool,
    deletions: bool,
}

/// Sets the conditions about failed calls. While aggregated API servers have content, the API
/// server owns them. A refusal stays as long as there is something to delete, because it is known
/// only between two attempts.
fn set_failures(Context { now, answers, .. }: Context<'_>, namespace: &mut Value, waits: Waits) {
    for (kind, reason, message) in NO_FAILURES {
        let is_failure = kind == CONTENT_FAILURE && conditions::is_true(namespace, kind);
        let is_kept = waits.aggregated || (is_failure && waits.deletions);
        if !is_kept || conditions::find(namespace, kind).is_none() {
            put(namespace, StatusCondition { kind, status: "False", reason, message }, now, false);
        }
    }

    let refusal = answers.refused.iter().find(|((_, action), _)| *action == Action::Delete);
    if let Some((_, error)) = refusal
        && waits.deletions
        && !waits.aggregated
    {
        let message = &format!("Failed to delete all resource types: {error}");
        let kind = CONTENT_FAILURE;
        let reason = "ContentDeletionFailed";
        put(namespace, StatusCondition { kind, status: "True", reason, message }, now, false);
    }
}

/// Whether an aggregated API server may still have objects in the namespace. A missing condition
/// means that the API server has not reported on them yet.
fn awaits_aggregated_servers(view: &View, namespace: &Value) -> bool {
    view.list(APIService::RESOURCE, None).any(|service| api_service::may_have_content(service))
        && (conditions::find(namespace, AGGREGATED_CONTENT).is_none()
            || conditions::is_true(namespace, AGGREGATED_CONTENT))
}

/// Deletes objects in a missing namespace. A create that raced with the namespace's deletion can
/// leave one behind.
fn delete_leftovers(view: &View, name: &str, now: Millis) -> Decision {
    let content = view.resources().flat_map(|resource| view.list(resource, Some(name)));
    let content = content.filter(|object| {
        object.facet.deleting.is_none() && !injected(Bug::ObjectOutlivesNamespace)
    });
    let due = |object: &Object| leftover_due(view, object);
    let (late, young): (Vec<_>, Vec<_>) = content.partition(|object| due(object) <= now);
    model::mark!("objects-outlived-their-namespace", if !late.is_empty());
    let mut decision = Decision::default();
    for object in young {
        decision.wake(due(object));
    }
    let mut writes = late
        .into_iter()
        .filter_map(|object| or_warning(view, now, begin_deletion(object, "", now)));
    for _ in 0..SWEEP_COMMANDS {
        decision.push(batch(&mut writes), format!("the namespace {name} does not exist"));
    }
    decision
}

/// Returns when an object in a missing namespace is old enough to be deleted.
fn leftover_due(view: &View, object: &Object) -> Millis {
    Millis(view.timer_start(object.created).0.saturating_add(MISSING_NAMESPACE_MILLIS))
}

/// Removes the finalizer of an empty namespace, or the namespace itself if no other finalizer
/// remains.
fn finish(object: &Arc<Object>) -> Result<Decision, ObjectError> {
    let mut value = object.value();
    let mut left = Namespace::new(&value).spec().finalizers().as_slice().to_vec();
    left.retain(|name| name != FINALIZER);
    if left.is_empty() && !object.facet.finalizers {
        return Ok(Decision::one(vec![remove(object)], "the namespace is empty"));
    }
    Namespace::FIELD.spec().finalizers().set_items(&mut value, left);
    Ok(Decision::one(replace(object, &value)?.into_iter().collect(), "the namespace is empty"))
}

/// Sets the phase `Terminating`, and the two conditions that tell a user why the namespace still
/// exists. `left` has the resources with objects in it, each with their number.
fn set_conditions(
    view: &View,
    namespace: &mut Value,
    name: &str,
    left: &[(&str, usize)],
    now: Millis,
) {
    Namespace::FIELD.status().phase().set(namespace, "Terminating");

    // The first condition names these resources. It has no counts, so it does not change with each
    // deleted object.
    let kinds: Vec<String> =
        left.iter().map(|(resource, _)| format!("{resource} has resource instances")).collect();
    let message = format!("Some resources are remaining: {}", kinds.join(", "));
    let (status, reason, message) = match left {
        [] => ("False", "ContentRemoved", "All content successfully removed"),
        _ => ("True", "SomeResourcesRemain", &*message),
    };
    let remaining = StatusCondition { kind: "NamespaceContentRemaining", status, reason, message };
    // `false` leaves out `lastUpdateTime`, which the conditions of a namespace do not have.
    put(namespace, remaining, now, false);

    // The second names the finalizers of their objects. The facet says which objects have any, so
    // only those are decoded. The list is cut, so that the namespace can still be stored.
    let content = left.iter().flat_map(|(resource, _)| view.list(resource, Some(name)));
    let mut names = BTreeSet::new();
    for object in content.filter(|object| object.facet.finalizers) {
        model::mark!("namespace-deletion-waits-for-finalizer");
        let finalizers = AnyObject::FIELD.metadata().finalizers().decode(object);
        names.extend(List::<&str>::from_json(&finalizers).iter().map(str::to_owned));
    }
    let names: Vec<String> = names.into_iter().take(NAMED_FINALIZERS_MAX).collect();
    let message =
        format!("Some content in the namespace has finalizers remaining: {}", names.join(", "));
    let finalizers = match names.is_empty() {
        true => StatusCondition {
            kind: "NamespaceFinalizersRemaining",
            status: "False",
            reason: "ContentHasNoFinalizers",
            message: "All content-preserving finalizers finished",
        },
        false => StatusCondition {
            kind: "NamespaceFinalizersRemaining",
            status: "True",
            reason: "SomeFinalizersRemain",
            message: &message,
        },
    };
    put(namespace, finalizers, now, false);
}
