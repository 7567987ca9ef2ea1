//! Serves NodeMetrics and PodMetrics of `metrics.k8s.io/v1beta1`, which `kubectl top` reads
//! (upstream: metrics-server). Selectors apply to the Nodes and Pods themselves. Lists are not
//! paginated.
use crate::encoding::negotiation::ResponseFormat;
use crate::http::request::Response;
use crate::read::list;
use crate::read::selection::Selection;
use crate::request::options::list_options;
use crate::resource::{ResourceRequest, no_resource, object};
use api::kind::Kind;
use api::status::Status;
use api::usage::GROUP;
use model::object::Object;
use model::object::facet::Facet;
use model::usage::{TimedSample, UsageSubject};
use serde_json::{Value, json};
use std::sync::Arc;
use store::view::View;

/// Whether this handler serves `kind`. A CustomResourceDefinition in the same group has all verbs,
/// and is stored as usual.
#[must_use]
pub fn serves(kind: &Kind) -> bool {
    &*kind.group == GROUP && !kind.has("create")
}

/// Answers with the usage of one node or pod.
///
/// # Errors
/// 404 for an object without a recent sample, 400 for a read of the past, 503 without a leader.
pub async fn get(request: &ResourceRequest) -> Result<Response, Status> {
    let view = present_view(request)?;
    let found = view.get(&request.kind.plural, &request.target.namespace, &request.target.name);
    let metrics =
        measure(request, found.as_slice()).await?.pop().ok_or_else(|| request.not_found())?;
    object::respond(request, 200, &metrics)
}

/// Lists the usage of nodes or pods.
///
/// # Errors
/// 400 for an invalid selector or a read of the past, 503 without a leader.
pub async fn list(request: &ResourceRequest) -> Result<Response, Status> {
    let view = present_view(request)?;
    let selection = Selection::new(request, &list_options(&request.query, false)?)?;
    let selected: Vec<_> = view
        .list(&request.kind.plural, selection.namespace())
        .filter(|object| selection.matches(object))
        .collect();
    list::respond(request, json!({}), measure(request, &selected).await?).await
}

fn present_view(request: &ResourceRequest) -> Result<Arc<View>, Status> {
    if request.past.is_some() {
        return Err(Status::bad_request(
            "past usage is not recorded; read metrics.k8s.io without /asof/",
        ));
    }
    Ok(request.view())
}

/// Returns the metrics of those `objects` that have a sample.
async fn measure(
    request: &ResourceRequest,
    objects: &[&Arc<Object>],
) -> Result<Vec<Arc<Object>>, Status> {
    let source = request.state.config.metrics.as_ref().ok_or_else(no_resource)?;
    let subjects: Vec<UsageSubject> =
        objects.iter().map(|object| UsageSubject::of(object)).collect();
    let samples = source.samples(&subjects).await?;
    Ok(objects
        .iter()
        .zip(samples)
        .filter_map(|(object, sample)| Some(metrics(request, object, sample?)))
        .collect())
}

fn metrics(
    request: &ResourceRequest,
    of: &Object,
    TimedSample { time, sample }: TimedSample,
) -> Arc<Object> {
    let labels: Value = of.facet.labels.iter().map(|(name, value)| (&**name, &**value)).collect();
    let mut value = json!({
        "apiVersion": request.kind.api_version(), "kind": &*request.kind.kind,
        "metadata": {"name": &*of.key.name, "labels": labels, "creationTimestamp": time.rfc3339()},
        "timestamp": time.rfc3339(),
        "window": format!("{}.{:03}s", sample.window / 1_000, sample.window % 1_000),
    });
    if request.kind.namespaced {
        value["metadata"]["namespace"] = (*of.key.namespace).into();
        value["containers"] = sample
            .containers
            .iter()
            .map(|(name, usage)| json!({"name": name, "usage": usage.quantities()}))
            .collect();
    }
    // PodMetrics has no total, but its columns show one.
    if !request.kind.namespaced || matches!(request.format, ResponseFormat::Table(_)) {
        value["usage"] = sample.total.quantities();
    }
    let key = of.key.clone();
    let bytes = value.to_string().into();
    Arc::new(Object { key, bytes, hole: (0, 0), hash: 0, facet: Facet::default().into(), ..*of })
}
