//! `nodes/NAME/proxy`. The API server emulates the kubelet's `healthz`, `pods`, `runningpods` and
//! `containerLogs` endpoints. It gets `metrics` and `stats` over the node's session, so the node
//! needs no open port.
use super::{log, pod_target};
use crate::http::request::{Content, Response};
use crate::request::info::RequestInfo;
use crate::request::options::Parameters;
use crate::resource::{ResourceRequest, no_resource};
use api::status::{Reason, Status};
use api::typed::core_v1::Node;
use hyper::header::HeaderValue;
use model::object::Object;
use serde_json::{Value, json};
use std::sync::Arc;
use store::view::View;

/// The kubelet's port, and the default.
const PORT: &str = "10250";
const PROMETHEUS: HeaderValue = HeaderValue::from_static("text/plain; version=0.0.4");

/// Serves the subresource `proxy` of a Node.
///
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
    let own_port = Node::new(&node).status().daemon_endpoints().kubelet_endpoint().port();
    if !matches!(port, "" | PORT) && own_port.is_none_or(|own| port.parse() != Ok(own)) {
        return Err(unreachable(&format!("node {name:?} does not listen on port {port:?}")));
    }
    let conditions = node["status"]["conditions"].as_array();
    if !conditions.is_some_and(|all| {
        all.iter().any(|one| one["type"] == "Ready" && one["status"] != "Unknown")
    }) {
        return Err(unreachable(&format!("node {name:?} has stopped reporting its status")));
    }
    let rest = request.target.rest.clone();
    match rest.trim_matches('/').split('/').collect::<Vec<_>>()[..] {
        ["healthz", ..] => Ok(Response::text(200, "ok")),
        [top @ ("metrics" | "stats"), ..] => {
            let path = format!("/{}", rest.trim_matches('/'));
            let page = pod_target::nodes(&request)?.metrics(name, &path).await?;
            // The node does not choose the type, so it cannot serve HTML from the API's origin.
            Ok(match top {
                "stats" => Response::json(200, page),
                _ => Response::new(200, PROMETHEUS, Content::Whole(page)),
            })
        }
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
            Err(Status::new(404, Reason::NotFound, reason).detailed())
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
    let namespace = namespace.to_owned();
    let name = pod.to_owned();
    let version = "v1".into();
    let resource = "pods".into();
    let subresource = "log".into();
    let target =
        RequestInfo { version, resource, namespace, name, subresource, ..RequestInfo::default() };
    request.target = Arc::new(target);
    request.kind = kind;
    log::log(&request).await
}
