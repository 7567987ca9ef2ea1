//! Says what would happen after a change, by making it on a copy of the cluster.
//!
//! A change needs the right to read its object, and not the right to write it. The answer has only
//! what the caller may read, and `hidden.rs` keeps other objects from deciding it. A ConfigMap or a
//! Secret that the caller may not read counts as complete.
mod answer;
mod copy;
mod data;
mod drain;
pub mod effects;
pub mod external;
pub(crate) mod hidden;
mod names;
mod observer;
mod outlook;
mod sentences;
#[cfg(test)]
mod tests;

pub use answer::{Forecast, ReadyPods, WaitingPods, Workload};

use crate::limits::{FORECAST_WARNINGS_MAX, FORECAST_WORKLOADS_MAX};
use crate::past::Past;
use crate::{deletion, describe, reference};
use ::model::command::Write;
use ::model::object::Object;
use ::model::object::key::Key;
use ::model::watch_event::WatchEvent;
use api::kinds::apiextensions::custom_resource_definition::outline::DEFINITIONS;
use api::status::{Reason, Status};
use api::typed::admissionregistration_v1::{
    MutatingAdmissionPolicyBinding, ValidatingAdmissionPolicyBinding,
};
use api::typed::apps_v1::{DaemonSet, StatefulSet};
use api::typed::core_v1::{Namespace, Node, PersistentVolume, PersistentVolumeClaim, Pod};
use controllers::framework::previews::suppose_replaced;
use controllers::framework::writes::replace;
use copy::{ACTOR, ClusterCopy};
use drain::Drain;
use external::{External, Role};
use hidden::Placement;
use observer::Observer;
use outlook::{Outlook, Problems};
use reconciler::cluster_model::Model;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::sync::Arc;

/// The change whose consequences are asked for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ForecastSpec {
    /// The node is cordoned, and its pods are evicted, except those of DaemonSets.
    Drain(String),
    /// The node stops reporting, and does not come back.
    Lose(String),
    /// `object` has the form `deployment/web`.
    Scale { object: String, replicas: i32 },
    /// The API server turns these objects into writes.
    Apply(Vec<Value>),
    /// An object of the form `configmap/web` is deleted, with the objects that it owns.
    Delete(String),
}

/// One request for a forecast.
pub struct Request<'a> {
    pub namespace: &'a str,
    pub spec: &'a ForecastSpec,
    /// For `Apply`: the writes that its objects make on `Past::present`.
    pub writes: Vec<Write>,
    /// For `Apply`: the objects that have no writes, each with the reason.
    pub left_out: Vec<String>,
    /// Whether the caller may create pods in the namespace, and so could try what fits.
    pub may_create_pods: bool,
    /// Whether the caller's time is used up.
    pub is_late: &'a dyn Fn() -> bool,
}

/// Makes the change on a copy of the present, and follows the timers of `FORECAST_HORIZON`.
///
/// # Errors
/// 404 for an object that does not exist or that the caller may not read; 400 for one that cannot
/// be scaled; 409 if a condition of the writes fails.
pub fn forecast(past: Past<'_>, request: Request<'_>) -> Result<Forecast, Status> {
    let Request { namespace, spec, writes, mut left_out, may_create_pods, is_late } = request;
    let (mut writes, condition) = first_writes(past, namespace, spec, writes)?;
    let mut outlook = Outlook::new(past);
    let sees_nodes =
        [Node::RESOURCE, Pod::RESOURCE].iter().all(|resource| outlook.could_read_all(resource, ""));
    let placement =
        if may_create_pods || sees_nodes { Placement::Scheduled } else { Placement::Supposed };

    let mut model = placement.model(past);
    if !may_create_pods {
        let removals = hidden::without_limits(past, &writes);
        writes.retain(|write| removals.iter().all(|removal| removal.key != write.key));
        model.write(ACTOR, ACTOR, removals);
        let is_compared = |write: &mut Write| {
            matches!(spec, ForecastSpec::Apply(_))
                && hidden::is_compared_with_hidden(
                    past,
                    &|resource| !outlook.could_read_all(resource, ""),
                    write,
                )
        };
        left_out.extend(writes.extract_if(.., is_compared).map(|write| {
            let name = describe::short_name(past.kinds, &write.key);
            format!("what {name} does: it depends on a class or a volume that you may not read")
        }));
    }
    let mut needs_nodes = false;
    if placement == Placement::Supposed && matches!(spec, ForecastSpec::Apply(_)) {
        // Without its controller, a DaemonSet would seem to have no node.
        needs_nodes = writes.iter().any(|write| &*write.key.resource == DaemonSet::RESOURCE);
        writes.retain(|write| &*write.key.resource != DaemonSet::RESOURCE);
    }
    let mut copy = ClusterCopy::new(model, writes)?;
    copy.model.queue_terminating_pods();

    let drain = match spec {
        ForecastSpec::Drain(node) => Some(Drain::new(past.present, node)),
        _ => None,
    };
    let observer = Observer::new(past, copy.model.now(), placement);
    let mut surroundings =
        Surroundings { placement, drain, observer, outlook: &mut outlook, is_late };
    let complete = copy.settle(is_late, |model, events| surroundings.step(model, events));
    let Surroundings { drain, observer, .. } = surroundings;
    copy.find_condemned(past.present);

    let end = copy.model.view();
    let mut problems = Problems::default();
    if complete {
        problems = outlook.compare(end, &observer.namespaces, namespace);
        // The other changes start all pods that they affect, so they leave no start to try.
        if matches!(spec, ForecastSpec::Apply(_) | ForecastSpec::Delete(_)) {
            let failures =
                outlook.try_next_starts(end, &copy.changed, namespace, placement, is_late);
            problems.begin.extend(failures);
        }
    }

    let (node, lost_node) = match spec {
        ForecastSpec::Drain(node) => (Some(node.as_str()), None),
        ForecastSpec::Lose(node) => (Some(node.as_str()), Some(node.as_str())),
        ForecastSpec::Scale { .. } | ForecastSpec::Apply(_) | ForecastSpec::Delete(_) => {
            (None, None)
        }
    };
    let mut data = data::of(past, &copy, lost_node);
    let losses = data.iter().filter(|data| data.fate.is_loss());
    problems.begin.splice(..0, losses.map(|data| sentences::placed(data, namespace)));
    data.truncate(FORECAST_WORKLOADS_MAX);

    let mut unknown = left_out;
    if placement == Placement::Supposed && (needs_nodes || observer.needs_nodes) {
        let text =
            "whether new pods fit, and what DaemonSets do: you may not read all nodes and pods";
        unknown.push(text.into());
    }
    unknown.extend(hidden_data(&outlook, &copy, spec));
    if matches!(spec, ForecastSpec::Delete(_))
        && copy.changed.iter().any(|key| &*key.resource == DEFINITIONS)
    {
        unknown.push("what the loss of all objects of this kind does to their operator".into());
    }
    unknown.extend(outlook.unknown);

    let mut forecast = Forecast {
        revision: past.present.revision(),
        complete,
        data,
        skipped: skipped(past),
        new_problems: first(problems.begin),
        ended_problems: first(problems.end),
        unknown: first(unknown),
        ..observer.finish(end, node, drain.as_ref())
    };
    forecast.sentences = sentences::of(&forecast, &condition, namespace, node);
    Ok(forecast)
}

/// Says if the change may affect data that the caller could not read about. Only the caller's
/// rights decide, and not whether such data exists.
fn hidden_data(outlook: &Outlook<'_>, copy: &ClusterCopy, spec: &ForecastSpec) -> Option<String> {
    let is_deletion = matches!(spec, ForecastSpec::Delete(_) | ForecastSpec::Lose(_));
    let hides_data = |key: &Key| match &*key.resource {
        StatefulSet::RESOURCE => {
            !outlook.could_read_all(PersistentVolumeClaim::RESOURCE, &key.namespace)
        }
        Namespace::RESOURCE if is_deletion => {
            !outlook.could_read_all(PersistentVolumeClaim::RESOURCE, &key.name)
        }
        Node::RESOURCE if is_deletion => !outlook.could_read_all(PersistentVolume::RESOURCE, ""),
        _ => false,
    };
    let text = "whether data would be lost in claims or volumes that you may not read";
    copy.changed.iter().any(hides_data).then(|| text.to_owned())
}

/// Keeps the first lines, and counts the others in a last one.
fn first(mut lines: Vec<String>) -> Vec<String> {
    let omitted = lines.len().saturating_sub(FORECAST_WARNINGS_MAX);
    if omitted > 0 {
        lines.truncate(FORECAST_WARNINGS_MAX);
        lines.push(format!("{omitted} more, which this answer leaves out"));
    }
    lines
}

/// Returns the writes with which the change begins, and a clause that names it.
fn first_writes(
    past: Past<'_>,
    namespace: &str,
    spec: &ForecastSpec,
    applied: Vec<Write>,
) -> Result<(Vec<Write>, String), Status> {
    let node = |name| existing(past, namespace, &format!("node/{name}"));
    let (object, value, condition) = match spec {
        ForecastSpec::Drain(name) => {
            let node = node(name)?;
            let mut value = node.value();
            Node::FIELD.spec().unschedulable().set(&mut value, true);
            (node, value, format!("{name} were drained"))
        }
        ForecastSpec::Lose(name) => {
            let node = node(name)?;
            let mut value = node.value();
            api::kinds::core::node::set_unknown(
                &mut value,
                "The node is lost.",
                &past.now.rfc3339(),
            );
            (node, value, format!("{name} were lost"))
        }
        ForecastSpec::Scale { replicas: ..0, .. } => {
            return Err(Status::bad_request("the replicas are negative; give 0 or more"));
        }
        ForecastSpec::Scale { object, replicas } => {
            let object = existing(past, namespace, object)?;
            let name = describe::short_name(past.kinds, &object.key);
            let value = scaled(past, &object, *replicas).ok_or_else(|| {
                Status::bad_request(format!("{name} has no replicas; name a deployment instead"))
            })?;
            (object, value, format!("{name} were scaled to {replicas}"))
        }
        ForecastSpec::Delete(object) => {
            let object = existing(past, namespace, object)?;
            let name = describe::short_name(past.kinds, &object.key);
            let writes = deletion::delete(past.present, &object, past.now)
                .map_err(|error| Status::bad_request(error.to_string()))?;
            return Ok((writes, format!("{name} were deleted")));
        }
        ForecastSpec::Apply(objects) => {
            let subject = if objects.len() == 1 { "this object" } else { "these objects" };
            return Ok((applied, format!("{subject} were applied")));
        }
    };
    let write = replace(&object, &value).map_err(|error| Status::bad_request(error.to_string()))?;
    Ok((write.into_iter().collect(), condition))
}

fn existing(past: Past<'_>, namespace: &str, text: &str) -> Result<Arc<Object>, Status> {
    let last = reference::find(past, namespace, text)?;
    past.present.get_key(&last.key).filter(|present| present.uid == last.uid).cloned().ok_or_else(
        || {
            let name = describe::short_name(past.kinds, &last.key);
            Status::new(
                404,
                Reason::NotFound,
                format!("{name} is deleted; `rutter restore` brings it back"),
            )
        },
    )
}

/// Returns the object with this number of replicas; `None` if its kind has no `/scale`.
fn scaled(past: Past<'_>, object: &Object, replicas: i32) -> Option<Value> {
    let kind = past.kinds.by_resource(&object.key.resource)?;
    kind.subresource("scale")?;
    let path = kind.scale.as_ref().map_or("spec.replicas", |paths| &paths.spec_replicas);
    let path: Vec<&str> = path.split('.').filter(|field| !field.is_empty()).collect();

    let mut value = object.value();
    if object.value_at(&path) != replicas {
        api::unstructured::set(&mut value, &path, replicas);
        api::unstructured::bump_generation(&mut value);
    }
    Some(value)
}

/// What acts on the copy besides its controllers, and what watches it.
struct Surroundings<'a, 'p> {
    placement: Placement,
    drain: Option<Drain>,
    observer: Observer<'p>,
    outlook: &'a mut Outlook<'p>,
    is_late: &'a dyn Fn() -> bool,
}

impl Surroundings<'_, '_> {
    /// The step of `ClusterCopy::settle`.
    fn step(&mut self, model: &mut Model, events: &[Arc<WatchEvent>]) -> bool {
        for event in events {
            self.observer.note(event, model.view());
        }
        if self.placement == Placement::Supposed {
            let new_pods = Vec::from_iter(events.iter().filter(|event| hidden::is_new_pod(event)));
            for event in &new_pods {
                if !self.fail(model, &event.object) {
                    hidden::start(model, event);
                }
            }
            if !new_pods.is_empty() {
                return true;
            }
        } else if let Some(pod) = starting_pod(model).cloned()
            && self.fail(model, &pod)
        {
            model.skip();
            return true;
        }
        model.step() || self.drain.as_mut().is_some_and(|drain| drain.evict(model, self.is_late))
    }

    /// Returns whether the pod cannot start, or must fail. It then gets the status of the real pod
    /// whose failure it repeats.
    fn fail(&mut self, model: &mut Model, pod: &Arc<Object>) -> bool {
        if let Some(reason) = self.outlook.missing_input(model.view(), pod) {
            self.observer.unstarted.insert(pod.uid, reason);
            return true;
        }
        let Some(real) = self.outlook.failure_of(model.view(), pod) else { return false };
        let mut value = pod.value();
        Pod::FIELD.status().set(&mut value, Pod::FIELD.status().decode(&real));
        // A pod that is too large for that status starts.
        let Ok(Some(write)) = suppose_replaced(pod, &value) else { return false };
        model.write(ACTOR, ACTOR, vec![write]);
        true
    }
}

/// The pod that the next step of the model would start.
fn starting_pod(model: &Model) -> Option<&Arc<Object>> {
    let (None, key) = model.queued().next()? else { return None };
    model.view().get_key(key).filter(|pod| pod.facet.deleting.is_none())
}

fn skipped(past: Past<'_>) -> Vec<External> {
    let resources =
        [MutatingAdmissionPolicyBinding::RESOURCE, ValidatingAdmissionPolicyBinding::RESOURCE];
    let bindings = resources.iter().flat_map(|resource| past.present.list(resource, None));
    let mut skipped = external::servers(past.present);
    skipped.extend(external::named(Role::AdmissionPolicy, bindings));
    skipped.retain(|(object, _)| past.access.may_read(object));
    skipped.into_iter().map(|(_, server)| server).collect()
}
