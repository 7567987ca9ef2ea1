//! Reads and writes the scale of an autoscaler's target: an object of any kind with
//! a scale subresource.
use crate::framework::writes::replace;
use crate::framework::{owner_lookup, selectors};
use api::kind::Kind;
use api::kinds::apiextensions::custom_resource_definition::outline::DEFINITIONS;
use api::kinds::autoscaling::horizontal_pod_autoscaler::RESOURCE;
use api::kinds::autoscaling::horizontal_pod_autoscaler::remote_scale::RemoteScale;
use api::selector::LabelSelector;
use api::server_side_apply::schema_path::SchemaPath;
use api::server_side_apply::{FieldManager, record_update};
use api::typed::apps_v1::ReplicaSet;
use api::typed::autoscaling_v2::{CrossVersionObjectReference, HorizontalPodAutoscaler};
use api::typed::core_v1::{Pod, ReplicationController};
use api::typed::meta_v1::OwnerReference;
use api::unstructured::{at, bump_generation, set, text};
use model::command::Write;
use model::object::Object;
use model::object::key::Key;
use model::revision::Millis;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;
use store::view::View;

/// The owner of the replicas field after a scaling. Tools such as Argo CD are configured to ignore
/// this name.
const FIELD_MANAGER: &str = "kube-controller-manager";

/// The object that an autoscaler scales.
pub(super) struct Target<'a> {
    place: Place<'a>,
    /// The replicas in the spec.
    pub(super) replicas: u32,
}

/// Where the target's scale is kept.
enum Place<'a> {
    Log(Box<Stored<'a>>),
    /// The leader copies the scale between that server and an annotation of the autoscaler.
    AggregatedServer(RemoteScale),
}

struct Stored<'a> {
    object: &'a Object,
    value: Value,
    kind: Kind,
}

impl<'a> Target<'a> {
    /// Finds the target in the autoscaler's own namespace.
    ///
    /// # Errors
    /// The kind is unknown or has no scale, or the object does not exist.
    pub(super) fn find(
        view: &'a View,
        autoscaler: HorizontalPodAutoscaler<'_>,
    ) -> Result<Self, String> {
        let reference = autoscaler.spec().scale_target_ref();
        if owner_lookup::is_aggregated(view, OwnerReference::new(reference.json())) {
            let unread = "its aggregated API server has not reported a scale for it yet";
            let mut scale = RemoteScale::read(autoscaler).ok_or(unread)?;
            if let Some(error) = scale.error.take() {
                return Err(error);
            }
            let replicas = scale.wanted.unwrap_or(scale.replicas);
            return Ok(Self { place: Place::AggregatedServer(scale), replicas });
        }

        let api_version = reference.api_version();
        let key = resolve(view, autoscaler.metadata().namespace(), reference).ok_or_else(|| {
            let kind = Value::from(reference.kind());
            format!("no matches for kind {kind} in version {api_version:?}")
        })?;
        let kind = scalable_kind(view, &key.resource, api_version).ok_or_else(|| {
            format!("{} is not a namespaced resource with a scale subresource", key.resource)
        })?;
        let object = view.get_key(&key).ok_or_else(|| kind.not_found(&key.name).message.clone())?;
        let value = object.value();
        let kind = if kind.conversion.is_some() { stored_kind(view, &key, &value)? } else { kind };

        let path = replicas_path(&kind);
        let replicas = at(&value, &path.replace('.', "/"))
            .as_u64()
            .and_then(|replicas| u32::try_from(replicas).ok());
        let replicas =
            replicas.ok_or_else(|| format!("the spec replicas field {path:?} does not exist"))?;
        Ok(Self { place: Place::Log(Box::new(Stored { object, value, kind })), replicas })
    }

    /// Returns the selector of the target's pods, unless it is missing, empty or malformed.
    pub(super) fn selector(&self) -> Option<LabelSelector> {
        match &self.place {
            Place::Log(stored) => stored.selector(),
            Place::AggregatedServer(scale) => parse_selector(&scale.selector),
        }
    }

    /// Returns the write of the target, or records the number in `autoscaler`.
    ///
    /// # Errors
    /// The schema of a custom kind rejects the number, or the object becomes too large.
    pub(super) fn scale(
        &self,
        replicas: u32,
        now: Millis,
        autoscaler: &mut Value,
    ) -> Result<Option<Write>, String> {
        match &self.place {
            Place::Log(stored) => stored.scale(replicas, now).map(Some),
            Place::AggregatedServer(scale) => {
                RemoteScale { wanted: Some(replicas), ..scale.clone() }.write(autoscaler);
                Ok(None)
            }
        }
    }
}

impl Stored<'_> {
    fn selector(&self) -> Option<LabelSelector> {
        let Some(paths) = &self.kind.scale else {
            // A ReplicationController has a plain map of labels, the other kinds a label selector.
            let labels = ReplicationController::new(&self.value).spec().selector();
            return selectors::read(ReplicaSet::new(&self.value).spec().selector())
                .or_else(|| selectors::of_labels(labels));
        };
        let selector = text(&self.value, &paths.label_selector.as_ref()?.replace('.', "/"));
        parse_selector(selector)
    }

    /// Returns the write that an update of the scale subresource would make.
    fn scale(&self, replicas: u32, now: Millis) -> Result<Write, String> {
        let mut new = self.value.clone();
        set(&mut new, &replicas_path(&self.kind).split('.').skip(1).collect::<Vec<_>>(), replicas);
        if self.kind.custom() {
            api::validation::update(&self.kind, &self.value, &new, "scale")
                .map_err(|status| status.message.clone())?;
        }
        let api_version = &self.kind.api_version();
        let time = &now.rfc3339();
        let manager = FieldManager {
            name: FIELD_MANAGER,
            api_version,
            subresource: "scale",
            time,
            force: false,
        };
        record_update(SchemaPath::of(&self.kind), Some(&self.value), &mut new, manager);
        bump_generation(&mut new);
        let write = replace(self.object, &new).map_err(|error| error.to_string())?;
        Ok(write.expect("a new generation changes the object"))
    }
}

fn parse_selector(text: &str) -> Option<LabelSelector> {
    LabelSelector::parse(text).ok().filter(LabelSelector::has_requirements)
}

/// Returns the names of the first two autoscalers with the target of `own`. Naming all of them
/// would be quadratic work.
pub(super) fn autoscalers<'v>(view: &'v View, own: HorizontalPodAutoscaler<'_>) -> Vec<&'v str> {
    fn identity(autoscaler: HorizontalPodAutoscaler<'_>) -> [&str; 3] {
        let target = autoscaler.spec().scale_target_ref();
        [target.api_version().split_once('/').unwrap_or_default().0, target.kind(), target.name()]
    }

    let name = own.spec().scale_target_ref().name();
    let found = autoscalers_naming(view, own.metadata().namespace(), name)
        .filter(|other| other.facet.deleting.is_none())
        .filter(|other| identity(HorizontalPodAutoscaler::new(&other.value())) == identity(own));
    found.take(2).map(|found| &*found.key.name).collect()
}

/// Returns another autoscaler whose target has some of the pods that `selector` selects, as a
/// canary does. Their usage would count for the wrong workload.
pub(super) fn rival<'v>(
    view: &'v View,
    own: HorizontalPodAutoscaler<'_>,
    selector: &LabelSelector,
) -> Option<&'v str> {
    let namespace = own.metadata().namespace();
    let pods = selectors::selected(view, Pod::RESOURCE, namespace, selector);
    let controllers = pods.iter().filter_map(|pod| pod.facet.controller());
    let mut workloads: BTreeSet<(&str, &str)> =
        controllers.map(|owner| (&*owner.kind, &*owner.name)).collect();
    for (_, name) in workloads.clone() {
        let set = view.get(ReplicaSet::RESOURCE, namespace, name);
        let deployment = set.and_then(|set| set.facet.controller());
        workloads.extend(deployment.map(|owner| (&*owner.kind, &*owner.name)));
    }

    let own_target = own.spec().scale_target_ref();
    workloads.remove(&(own_target.kind(), own_target.name()));
    let rival = workloads.into_iter().find_map(|(kind, name)| {
        autoscalers_naming(view, namespace, name).find(|other| {
            let value = other.value();
            let target = HorizontalPodAutoscaler::new(&value).spec().scale_target_ref();
            other.facet.deleting.is_none() && (target.kind(), target.name()) == (kind, name)
        })
    });
    rival.map(|rival| &*rival.key.name)
}

/// Returns the target's key. An owner reference has the same fields, and some more.
fn resolve(
    view: &View,
    namespace: &str,
    reference: CrossVersionObjectReference<'_>,
) -> Option<Key> {
    owner_lookup::key(view, namespace, OwnerReference::new(reference.json()))
}

fn replicas_path(kind: &Kind) -> &str {
    kind.scale.as_ref().map_or(".spec.replicas", |paths| &paths.spec_replicas)
}

fn is_scalable(kind: &Kind) -> bool {
    kind.namespaced && kind.subresource("scale").is_some()
}

fn scalable_builtin(resource: &str) -> Option<&'static Kind> {
    api::kinds::builtin()
        .iter()
        .find(|kind| &*kind.resource == resource)
        .filter(|kind| is_scalable(kind))
}

/// Returns the version in which `object` is stored: a controller calls no conversion webhook.
fn stored_kind(view: &View, key: &Key, object: &Value) -> Result<Kind, String> {
    let stored = text(object, "/apiVersion");
    let kind = scalable_kind(view, &key.resource, stored);
    kind.filter(|kind| kind.api_version() == stored).ok_or_else(|| {
        format!("the object is stored as {stored}, which is not served with a scale subresource")
    })
}

/// Returns a version of `resource` that has a scale, preferably `api_version`.
fn scalable_kind(view: &View, resource: &str, api_version: &str) -> Option<Kind> {
    scalable_builtin(resource).cloned().or_else(|| {
        let versions = api::kinds::custom::from_object(view.get(DEFINITIONS, "", resource)?);
        versions
            .into_iter()
            .filter(is_scalable)
            .min_by_key(|kind| kind.api_version() != api_version)
    })
}

/// Whether `resource` is custom, or built in with a scale. It parses nothing.
pub(super) fn may_have_scale(view: &View, resource: &str) -> bool {
    scalable_builtin(resource).is_some() || view.get(DEFINITIONS, "", resource).is_some()
}

/// Returns the autoscalers whose target is called `name`, and perhaps a few others. It parses
/// nothing.
pub(super) fn autoscalers_naming<'a>(
    view: &'a View,
    namespace: &str,
    name: &str,
) -> impl Iterator<Item = &'a Arc<Object>> + use<'a> {
    let field = format!("\"name\":{}", Value::from(name));
    let autoscalers = view.list(RESOURCE, Some(namespace));
    autoscalers.filter(move |autoscaler| {
        str::from_utf8(&autoscaler.bytes).is_ok_and(|json| json.contains(&field))
    })
}
