//! `nodes/NAME/proxy`. Rutter's nodes have no HTTP server, so the API server emulates the kubelet's
//! `healthz`, `pods`, `runningpods` and `containerLogs` endpoints.
use super::log;
use crate::http::request::Response;
use crate::request::info::RequestInfo;
use crate::request::options::Parameters;
use crate::request::resource::{ResourceRequest, no_resource};
use api::status::Status;
use model::object::Object;
use serde_json::{Value, json};
use std::sync::Arc;
use store::view::View;

/// The kubelet's port, and the default.
const PORT: &str = "10250";

/// # Errors
/// 404 for an unknown node or an unsupported endpoint, 503 for an unreachable node.
pub(super) async fn serve(
    request: ResourceRequest,
    view: &View,
    name: &str,
    port: &str,
) -> Result<Response, Status> {
    let node = view.get("nodes", "", name).ok_or_else(|| request.kind.not_found(name))?.value();
    let unreachable =
        |reason: &str| Status::unavailable(format!("error trying to reach service: {reason}"));
    if !matches!(port, "" | PORT) {
        return Err(unreachable(&format!("node {name:?} does not listen on port {port:?}")));
    }
    let conditions = node["status"]["conditions"].as_array();
    if !conditions.is_some_and(|all| {
        all.iter().any(|one| one["type"] == "Ready" && one["status"] != "Unknown")
    }) {
        return Err(unreachable(&format!("node {name:?} has stopped reporting its status")));
    }
    let rest = request.target.rest.clone();
    if !matches!(request.http.method.as_str(), "GET" | "HEAD") {
        return Err(crate::request::resource::not_allowed());
    }
    match rest.trim_matches('/').split('/').collect::<Vec<_>>()[..] {
        ["healthz", ..] => Ok(Response::text(200, "ok")),
        ["pods"] => Ok(Response::value(200, &pods(view, name, |_| true))),
        ["runningpods"] => {
            Ok(Response::value(200, &pods(view, name, |pod| pod["status"]["phase"] == "Running")))
        }
        ["containerLogs", namespace, pod, container] => {
            logs(request, view, name, [namespace, pod, container]).await
        }
        _ => {
            let reason = format!(
                "the server could not find the requested resource: node {name:?} does not serve \
                 {rest:?}"
            );
            Err(Status::new(404, "NotFound", reason).detailed())
        }
    }
}

/// The pods of a node, as a kubelet lists them.
fn pods(view: &View, node: &str, keep: impl Fn(&Value) -> bool) -> Value {
    let pods =
        view.list_by_field("pods", "spec.nodeName", node).map(|pod| pod.value()).filter(keep);
    json!({
        "kind": "PodList", "apiVersion": "v1", "metadata": {}, "items": pods.collect::<Vec<_>>(),
    })
}

/// Serves a container's log with the options of `pods/log`.
async fn logs(
    mut request: ResourceRequest,
    view: &View,
    node: &str,
    path: [&str; 3],
) -> Result<Response, Status> {
    let [namespace, pod, container] = path;
    let here = |found: &&Arc<Object>| found.facet.field("spec.nodeName") == Some(node);
    let kind = request.state.kinds(view).get("", "v1", "pods").cloned().ok_or_else(no_resource)?;
    if view.get("pods", namespace, pod).filter(here).is_none() {
        return Err(kind.not_found(pod));
    }
    let query = format!("container={container}&{}", request.http.uri.query().unwrap_or_default());
    request.query = Parameters::parse(Some(&query))?;
    let (namespace, name) = (namespace.to_owned(), pod.to_owned());
    let (version, resource, subresource) = ("v1".into(), "pods".into(), "log".into());
    let target =
        RequestInfo { version, resource, namespace, name, subresource, ..RequestInfo::default() };
    request.target = Arc::new(target);
    request.kind = kind;
    log::log(&request).await
}
