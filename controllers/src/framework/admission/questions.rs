//! Finds the writes of a controller that webhooks and policies must see, and identifies them.
use super::accounts;
use crate::limits::REVIEWED_PODS_MAX;
use api::admission::configuration::Configuration;
use api::admission::matching::{self, Labels, Target};
use api::admission::question::Question;
use api::admission::request::Operation;
use api::admission::{bind_review, exemptions};
use api::kind::Kind;
use api::kinds::apiextensions::custom_resource_definition::outline::DEFINITIONS;
use api::typed::AnyObject;
use api::typed::apps_v1::{DaemonSet, ReplicaSet, StatefulSet};
use api::typed::batch_v1::Job;
use api::typed::coordination_v1::Lease;
use api::typed::core_v1::{Namespace, Pod, ReplicationController};
use model::answers::Action;
use model::command::{Change, Write};
use model::object::key::Key;
use model::object::{Body, Object};
use serde_json::Value;
use std::borrow::Cow;
use store::context::Context;
use store::view::View;

/// The owners of the pods that controllers create. All have their template in the same field.
const POD_OWNERS: [&str; 5] = [
    DaemonSet::RESOURCE,
    Job::RESOURCE,
    ReplicaSet::RESOURCE,
    ReplicationController::RESOURCE,
    StatefulSet::RESOURCE,
];

/// A question that a decision needs the answer to.
#[derive(Clone, Debug)]
pub struct OpenQuestion {
    /// The write, in the form in which the API server reviews it.
    pub question: Question,
    /// A hash of all that the answer depends on. The answer holds only for this digest.
    pub digest: String,
}

/// The controller and the key of a decision.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Author<'a> {
    pub(crate) controller: &'static str,
    pub(crate) key: &'a Key,
}

impl OpenQuestion {
    pub(crate) fn creates_pod(&self) -> bool {
        self.question.action == Action::Create && &*self.question.key.resource == Pod::RESOURCE
    }
}

/// Whether each pod that the decision creates becomes a question. Admission can then make the pods
/// differ, and changes their use of quotas.
pub(crate) fn reviews_pods(context: Context<'_>) -> bool {
    context.answers.began.is_some()
}

/// The number of pods that one decision may create, if it is usually `usual`. All of them wait for
/// the last answer, so reviewed pods come in smaller batches.
pub(crate) fn pods_max(context: Context<'_>, usual: usize) -> usize {
    if reviews_pods(context) { usual.min(REVIEWED_PODS_MAX) } else { usual }
}

/// Whether a webhook or a policy may apply to the creation of a pod with the labels of the template
/// of the workload at `key`.
pub(super) fn template_matches(configuration: &Configuration, view: &View, key: &Key) -> bool {
    if configuration.is_empty() || !POD_OWNERS.contains(&&*key.resource) {
        return false;
    }
    let kind = builtin(Pod::RESOURCE).expect("Pod is built in");
    let action = matching::Action { operation: Operation::Create, kind, subresource: "" };
    let Some(owner) = view.get_key(key) else { return false };
    if !configuration.could_apply_to_action(action) {
        return false;
    }

    let metadata = ReplicaSet::FIELD.spec().template().metadata().decode(owner);
    let pod = serde_json::json!({"metadata": metadata});
    let labels = Labels::Object(&pod);
    let old_labels = Labels::None;
    let target = Target { action, namespace: &key.namespace, name: "", labels, old_labels };
    configuration.could_apply(&target, view)
}

/// Returns the question about a write, or `None` if the write needs no answer.
pub(super) fn of_write(
    configuration: &Configuration,
    context: Context<'_>,
    author: Author<'_>,
    write: &Write,
) -> Option<Question> {
    let view = context.view;
    let key = &write.key;
    if exemptions::covers_resource(&key.resource)
        || &*key.resource == api::controller_memory::RESOURCE
        || accounts::is_exempt(author.controller)
    {
        return None;
    }
    let old = view.get_key(key);
    let (action, new) = action(author, write, old.map(AsRef::as_ref))?;

    // `objects::admit` has run only the mutating plug-ins on such a pod. The review does the rest,
    // so the pod is a question even if no webhook matches it.
    let is_unfinished =
        action == Action::Create && &*key.resource == Pod::RESOURCE && reviews_pods(context);

    let question = || {
        let key = key.clone();
        let user = accounts::user(author.controller);
        Question { action, key, user, old: old.cloned(), new: new.cloned(), is_unfinished }
    };
    if action == Action::Bind {
        return bind_review::is_needed(configuration, view, &key.namespace).then(question);
    }
    // The answers of a decision also say which of its new objects fit into the quotas.
    let has_quota = || view.count(api::quota::RESOURCE, Some(&key.namespace)) > 0;
    if is_unfinished || (action == Action::Create && reviews_pods(context) && has_quota()) {
        return Some(question());
    }

    let kind = kind(view, key, old.map(AsRef::as_ref))?;
    let target = target(&kind, key, action, old.map(AsRef::as_ref), new);
    let question = configuration.could_apply(&target, view).then(question)?;
    (!is_status_update(author, &question)).then_some(question)
}

/// Hashes all that an answer depends on, apart from the status of an existing object. That
/// changes often, and a slow webhook could never answer in time.
pub(super) fn digest(configuration_hash: u128, view: &View, question: &Question) -> String {
    let mut hasher = blake3::Hasher::new();
    let namespace = view.get(Namespace::RESOURCE, "", &question.key.namespace);
    hash_part(&mut hasher, &configuration_hash.to_le_bytes());
    hash_part(&mut hasher, &namespace.map_or(0, |namespace| namespace.hash).to_le_bytes());
    hash_part(&mut hasher, question.action.verb().as_bytes());

    if let Some(old) = &question.old {
        hash_part(&mut hasher, &old.uid.0.to_le_bytes());
        for body in std::iter::once(&old.body()).chain(&question.new) {
            hash_part(&mut hasher, without_status(body).to_string().as_bytes());
        }
    } else if let Some(new) = &question.new {
        hash_part(&mut hasher, &new.text);
    }
    hasher.finalize().to_hex()[..32].to_owned()
}

/// Hashes `part` after its length, so that the parts `ab`, `c` differ from the parts `a`, `bc`.
fn hash_part(hasher: &mut blake3::Hasher, part: &[u8]) {
    hasher.update(&(part.len() as u64).to_le_bytes());
    hasher.update(part);
}

pub(super) fn decode(body: &Body) -> Value {
    model::json::value(&body.text).expect("a body is valid JSON")
}

pub(super) fn take_status(object: &mut Value) -> Option<Value> {
    object.as_object_mut()?.remove("status")
}

fn without_status(body: &Body) -> Value {
    let mut object = decode(body);
    take_status(&mut object);
    object
}

/// Returns the action and the new object. Returns `None` for the end of a deletion, whose beginning
/// was admitted.
fn action<'a>(
    author: Author<'_>,
    write: &'a Write,
    old: Option<&Object>,
) -> Option<(Action, Option<&'a Body>)> {
    let is_deleting = old.is_some_and(|old| old.facet.deleting.is_some());
    let is_autoscaler = author.controller == "horizontal_pod_autoscaler";
    Some(match (&write.change, old) {
        (Change::Put(new), None) => (Action::Create, Some(new)),
        (Change::Delete, None) | (Change::Check | Change::Splice(_), _) => return None,
        (Change::Delete, Some(_)) if is_deleting => return None,
        (Change::Delete, Some(_)) => (Action::Delete, None),
        (Change::Put(new), _) if new.facet.deleting.is_some() && !is_deleting => {
            (Action::Delete, None)
        }
        (Change::Put(new), _) if &*write.key.resource == bind_review::RESOURCE => {
            (Action::Bind, Some(new))
        }
        (Change::Put(new), _) if is_autoscaler && write.key != *author.key => {
            (Action::Scale, Some(new))
        }
        (Change::Put(new), _) => (Action::Update, Some(new)),
    })
}

fn builtin(resource: &str) -> Option<&'static Kind> {
    api::kinds::builtin().iter().find(|kind| &*kind.resource == resource)
}

/// Returns the kind of the object at `key`, or `None` for a resource that the API does not serve.
/// For a custom kind, only the names and the scope are right, which is all that rules look at.
fn kind(view: &View, key: &Key, old: Option<&Object>) -> Option<Cow<'static, Kind>> {
    if let Some(kind) = builtin(&key.resource) {
        return Some(Cow::Borrowed(kind));
    }
    view.get(DEFINITIONS, "", &key.resource)?;
    let (plural, group) = key.resource.split_once('.')?;
    let api_version = AnyObject::FIELD.api_version().decode(old?);
    let (_, version) = api_version.as_str()?.split_once('/')?;
    Some(Cow::Owned(Kind {
        group: group.into(),
        version: version.into(),
        plural: plural.into(),
        resource: (*key.resource).into(),
        namespaced: !key.namespace.is_empty(),
        ..builtin(Lease::RESOURCE)?.clone()
    }))
}

/// Describes the write as the API request that the rules of webhooks and policies are matched with.
fn target<'a>(
    kind: &'a Kind,
    key: &'a Key,
    action: Action,
    old: Option<&'a Object>,
    new: Option<&'a Body>,
) -> Target<'a> {
    /// A Scale has no labels.
    static SCALE: std::sync::LazyLock<Value> =
        std::sync::LazyLock::new(|| serde_json::json!({"metadata": {}}));

    let labels = new.map_or(Labels::None, |new| Labels::Facet(&new.facet));
    let old_labels = old.map_or(Labels::None, |old| Labels::Facet(&old.facet));
    let (operation, subresource, labels) = match action {
        Action::Create => (Operation::Create, "", labels),
        Action::Update => (Operation::Update, "", labels),
        Action::Scale => (Operation::Update, "scale", Labels::Object(&SCALE)),
        Action::Delete => (Operation::Delete, "", labels),
        Action::Bind => unreachable!("`bind_review` matches a bind"),
    };
    let action = matching::Action { operation, kind, subresource };
    Target { action, namespace: &key.namespace, name: &key.name, labels, old_labels }
}

/// Whether Kubernetes makes this write through the subresource `status` or `finalize`, or not at
/// all. A controller keeps part of its state in the annotations of its own object, and a Job of
/// an old log may still need its selector.
fn is_status_update(author: Author<'_>, question: &Question) -> bool {
    let (Action::Update, Some(old), Some(new)) = (question.action, &question.old, &question.new)
    else {
        return false;
    };
    let is_own = question.key == *author.key;
    if is_own && matches!(author.controller, "job" | "namespace") {
        return true;
    }

    let [old, new] = [&old.body(), new].map(|body| {
        let mut object = without_status(body);
        if is_own {
            AnyObject::FIELD.metadata().annotations().remove(&mut object);
        }
        object
    });
    old == new
}
