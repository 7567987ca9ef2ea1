//! Says what would happen after a change, by making it on a copy of the cluster.
//!
//! A deletion needs the right to read the object, and the right to delete it is not checked. The
//! answer counts the nodes that the caller may not read, as in "on 2 nodes". It reveals how many
//! pods fit, as a real scaling would. A ConfigMap or a Secret that the caller may not read counts
//! as complete.
mod answer;
mod drain;
pub mod external;
mod observer;
mod sentences;
#[cfg(test)]
mod tests;

pub use answer::{Forecast, ReadyPods, WaitingPods, Workload};

use crate::limits::{
    FORECAST_BYTES_MAX, FORECAST_HORIZON, FORECAST_STEPS_MAX, FORECAST_WARNINGS_MAX,
};
use crate::past::Past;
use crate::why::outlook::{Outlook, Problems};
use crate::{deletion, describe, reference};
use ::model::command::{Change, Outcome, Write};
use ::model::object::Object;
use api::status::{Reason, Status};
use api::typed::admissionregistration_v1::{
    MutatingAdmissionPolicyBinding, ValidatingAdmissionPolicyBinding,
};
use api::typed::core_v1::{Node, Pod};
use controllers::framework::previews::suppose_replaced;
use controllers::framework::writes::replace;
use drain::{ACTOR, Drain};
use external::{External, Role};
use observer::Observer;
use reconciler::cluster_model::Model;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeSet;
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
    /// Whether the caller's time is used up.
    pub is_late: &'a dyn Fn() -> bool,
}

/// Makes the change on a copy of the present, and follows the timers of `FORECAST_HORIZON`.
///
/// # Errors
/// 404 for an object that does not exist or that the caller may not read; 400 for one that cannot
/// be scaled; 409 if a condition of the writes fails.
pub fn forecast(past: Past<'_>, request: Request<'_>) -> Result<Forecast, Status> {
    let Request { namespace, spec, writes, is_late } = request;
    let mut model = Model::new(past.present, past.now);
    let (writes, condition) = first_writes(past, namespace, spec, writes)?;
    let changed = match spec {
        ForecastSpec::Apply(_) | ForecastSpec::Delete(_) => {
            let changes = writes.iter().filter(|write| write.change != Change::Check);
            changes.map(|write| write.key.clone()).collect()
        }
        // These changes start all pods that they affect, so they leave no start to try.
        ForecastSpec::Drain(_) | ForecastSpec::Lose(_) | ForecastSpec::Scale { .. } => {
            BTreeSet::new()
        }
    };
    if matches!(model.write(ACTOR, ACTOR, writes), Outcome::Refused { .. }) {
        return Err(Status::new(409, Reason::Conflict, "the objects have changed; ask again"));
    }
    model.queue_terminating_pods();

    let mut drain = match spec {
        ForecastSpec::Drain(node) => Some(Drain::new(past.present, node)),
        _ => None,
    };
    let mut observer = Observer::new(past, model.now());
    let mut outlook = Outlook::new(past);
    let complete = run(&mut model, drain.as_mut(), &mut observer, &mut outlook, is_late);
    let problems = if complete {
        let mut problems = outlook.compare(model.view(), &observer.namespaces, namespace);
        problems.begin.extend(outlook.try_next_starts(model.view(), &changed, namespace, is_late));
        problems
    } else {
        Problems::default()
    };

    let node = match spec {
        ForecastSpec::Drain(node) | ForecastSpec::Lose(node) => Some(node.as_str()),
        ForecastSpec::Scale { .. } | ForecastSpec::Apply(_) | ForecastSpec::Delete(_) => None,
    };
    let mut forecast = Forecast {
        revision: past.present.revision(),
        complete,
        skipped: skipped(past),
        new_problems: first(problems.begin),
        ended_problems: first(problems.end),
        unknown: first(Vec::from_iter(outlook.unknown)),
        ..observer.finish(model.view(), node, drain.as_ref())
    };
    forecast.sentences = sentences::of(&forecast, &condition, namespace, node);
    Ok(forecast)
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

/// Runs the model until it comes to rest. Returns false if a limit is reached first.
fn run(
    model: &mut Model,
    mut drain: Option<&mut Drain>,
    observer: &mut Observer<'_>,
    outlook: &mut Outlook<'_>,
    is_late: &dyn Fn() -> bool,
) -> bool {
    let end = model.now() + FORECAST_HORIZON;
    let mut bytes = 0;
    for _ in 0..FORECAST_STEPS_MAX {
        for event in model.take_written().iter().flat_map(|written| &written.events) {
            bytes += event.object.bytes.len();
            observer.note(event, model.view());
        }
        if bytes > FORECAST_BYTES_MAX || is_late() {
            return false;
        }

        if let Some(pod) = starting_pod(model)
            && let Some(reason) = outlook.missing_input(model.view(), pod)
        {
            observer.unstarted.insert(pod.uid, reason);
            model.skip();
            continue;
        }
        if let Some(failure) = next_failure(model, outlook) {
            model.skip();
            model.write(ACTOR, ACTOR, vec![failure]);
            continue;
        }
        if model.step() || drain.as_mut().is_some_and(|drain| drain.evict(model, is_late)) {
            continue;
        }
        match model.next_timer().filter(|time| *time <= end) {
            Some(time) => model.set_time(time),
            None => return !is_late(),
        }
    }
    false
}

/// The pod that the next step of the model would start.
fn starting_pod(model: &Model) -> Option<&Arc<Object>> {
    let (None, key) = model.queued().next()? else { return None };
    model.view().get_key(key).filter(|pod| pod.facet.deleting.is_none())
}

/// If the model would now start a pod that must fail, gives it the status of the real one.
fn next_failure(model: &Model, outlook: &mut Outlook<'_>) -> Option<Write> {
    let pod = starting_pod(model)?;
    let real = outlook.failure_of(model.view(), pod)?;
    let mut value = pod.value();
    Pod::FIELD.status().set(&mut value, Pod::FIELD.status().decode(&real));
    suppose_replaced(pod, &value).ok()?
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
