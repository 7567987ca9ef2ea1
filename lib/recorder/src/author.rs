//! Tells the changes of Kubernetes' components from all others, and names the program if exactly
//! one field manager fits. A watch does not name the user.
use crate::limits::SAME_SECOND;
use api::typed::AnyObject;
use api::typed::apps_v1::{ControllerRevision, ReplicaSet};
use api::typed::core_v1::{Endpoints, Event, Namespace, Node, Pod, Service};
use api::typed::networking_v1::IPAddress;
use model::object::key::Key;
use model::object::{Body, Object, raw};
use model::recording::{CONTROLLERS, RECORDER, SOMEBODY, UNKNOWN};
use model::revision::Millis;
use serde::Deserialize;
use store::view::View;

const CONTROLLER_MANAGER: &str = "kube-controller-manager";
const SCHEDULER: &str = "kube-scheduler";

/// As `Command::actor` and `Command::agent`.
pub(crate) struct RecordedAuthor {
    pub(crate) actor: String,
    pub(crate) agent: String,
}

/// Kubernetes: `ManagedFieldsEntry`. An entry that loses fields to another keeps its time.
#[derive(Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
struct Manager {
    manager: String,
    operation: String,
    subresource: String,
    time: String,
}

impl RecordedAuthor {
    fn new(actor: &str, agent: &str) -> Self {
        Self { actor: actor.into(), agent: agent.into() }
    }

    pub(crate) fn recorder() -> Self {
        Self::new(RECORDER, "rutter record")
    }

    pub(crate) fn of_write(view: &View, key: &Key, new: &Body, now: Millis) -> Self {
        let old = view.get_key(key);
        let node = if &*key.resource == Node::RESOURCE {
            &*key.name
        } else {
            new.facet.field("spec.nodeName").unwrap_or_default()
        };
        let known = old.map(|old| managers(&old.bytes)).unwrap_or_default();
        let all = managers(&new.text);
        if let Some(old) = old.filter(|old| old.facet.deleting != new.facet.deleting) {
            return Self::of_deletion(view, old);
        }
        // After a gap or a skipped heartbeat, one change has several writers. That of the status
        // has not made the rest.
        let keeps_spec = old.is_some_and(|old| spec(&old.bytes).eq(spec(&new.text)));
        let writers = all.iter().filter(|one| keeps_spec || one.subresource != "status");
        if let Some(name) = only(writers.filter(|one| !known.contains(one))) {
            return Self::component(name, node).unwrap_or_else(|| Self::new(SOMEBODY, name));
        }

        let Some(old) = old else {
            let is_derived = new.facet.controller().is_some()
                || &*key.resource == Event::RESOURCE
                || &*key.resource == "serviceaccounts" && &*key.name == "default";
            return Self::new(if is_derived { CONTROLLERS } else { SOMEBODY }, UNKNOWN);
        };
        if &*key.resource == Pod::RESOURCE
            && old.facet.field("spec.nodeName").unwrap_or_default() != node
        {
            return Self::new("system:kube-scheduler", UNKNOWN);
        }
        if &*key.resource == Endpoints::RESOURCE && only(all.iter()) == Some(CONTROLLER_MANAGER) {
            return Self::new(CONTROLLERS, UNKNOWN);
        }
        let is_status = settings(&old.bytes).eq(settings(&new.text));
        let recent = all.iter().filter(|one| {
            (one.subresource == "status") == is_status
                && Millis::parse(&one.time).is_some_and(|time| now.since(time) < SAME_SECOND)
        });
        let is_automatic = is_status || old.facet.deleting.is_some();
        let is_owned = old.facet.controller().is_some() || &*key.resource == Endpoints::RESOURCE;
        match only(recent).and_then(|name| Self::component(name, node)) {
            Some(component) if is_automatic || is_owned => component,
            _ => Self::new(if is_status { CONTROLLERS } else { SOMEBODY }, UNKNOWN),
        }
    }

    /// A deletion has no field manager. It counts as a controller's if one had a reason for it.
    pub(crate) fn of_deletion(view: &View, object: &Object) -> Self {
        let key = &object.key;
        let namespace = view.get(Namespace::RESOURCE, "", &key.namespace);
        let is_due = match &*key.resource {
            _ if object.facet.deleting.is_some() => true,
            _ if namespace.is_some_and(|namespace| namespace.facet.deleting.is_some()) => true,
            Event::RESOURCE | IPAddress::RESOURCE | ControllerRevision::RESOURCE => true,
            Endpoints::RESOURCE => view.get(Service::RESOURCE, &key.namespace, &key.name).is_none(),
            _ => is_unwanted(view, object),
        };
        Self::new(if is_due { CONTROLLERS } else { SOMEBODY }, UNKNOWN)
    }

    fn component(manager: &str, node: &str) -> Option<Self> {
        let actor = match manager {
            "kubelet" if !node.is_empty() => &format!("system:node:{node}"),
            SCHEDULER => "system:kube-scheduler",
            "kube-apiserver" => "system:apiserver",
            CONTROLLER_MANAGER | "kubelet" | "k3s" | "clusterrole-aggregation-controller" => {
                CONTROLLERS
            }
            _ => return None,
        };
        Some(Self::new(actor, manager))
    }
}

fn managers(json: &[u8]) -> Vec<Manager> {
    let entries = raw::get(json, &AnyObject::FIELD.metadata().managed_fields());
    entries.and_then(|entries| serde_json::from_slice(entries).ok()).unwrap_or_default()
}

fn only<'a>(mut entries: impl Iterator<Item = &'a Manager>) -> Option<&'a str> {
    let first = &entries.next()?.manager;
    entries.all(|other| other.manager == *first).then_some(first)
}

/// All fields but the status and those that the server sets.
fn settings(json: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    let metadata = raw::get(json, &AnyObject::FIELD.metadata()).unwrap_or_default();
    let others =
        ["metadata", "status", "managedFields", "creationTimestamp", "resourceVersion", "uid"];
    let fields = raw::fields(json).chain(raw::fields(metadata));
    fields.filter(move |(name, _)| others.iter().all(|other| other.as_bytes() != *name))
}

/// The settings without those that controllers change together with a status.
fn spec(json: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    settings(json)
        .filter(|(name, _)| !matches!(*name, b"annotations" | b"finalizers" | b"generation"))
}

/// Whether the object's controller is deleted, has too many replicas, or has a newer template.
fn is_unwanted(view: &View, object: &Object) -> bool {
    let Some(reference) = object.facet.controller() else { return false };
    let namespace = &*object.key.namespace;
    let places = view.resources().flat_map(|resource| [(resource, namespace), (resource, "")]);
    let mut named =
        places.filter_map(|(resource, place)| view.get(resource, place, &reference.name));
    let Some(owner) = named.find(|owner| owner.uid.0 == reference.uid) else { return true };

    let replicas = |of: &Object| ReplicaSet::FIELD.spec().replicas().decode(of).as_u64();
    let owned =
        |resource| view.list_by_owner(owner.uid).filter(move |one| &*one.key.resource == resource);
    if owner.facet.deleting.is_some() || &*object.key.resource != Pod::RESOURCE {
        return owner.facet.deleting.is_some() || replicas(object) == Some(0);
    }
    let pods = owned(Pod::RESOURCE).filter(|pod| pod.facet.deleting.is_none()).count() as u64;
    let newest = owned(ControllerRevision::RESOURCE).max_by_key(|revision| revision.revision);
    let template = newest.zip(object.facet.label("controller-revision-hash"));
    replicas(owner).is_some_and(|wanted| pods > wanted)
        || template.is_some_and(|(newest, hash)| !newest.key.name.ends_with(hash))
}
