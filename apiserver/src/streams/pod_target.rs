//! Finds the pod and container of a streaming request, and opens a stream to the pod's node.
use crate::authorization;
use crate::http::request::Duplex;
use crate::interfaces::nodes::Nodes;
use crate::resource::ResourceRequest;
use crate::state::ServerState;
use api::admission::approval;
use api::status::Status;
use api::typed::core_v1::{Node, Pod};
use messages::{PodStream, StreamKind};
use model::object::Object;
use serde_json::Value;
use std::io;
use std::sync::Arc;

/// The requested pod, as stored and decoded.
pub(super) fn pod(request: &ResourceRequest) -> Result<(Arc<Object>, Value), Status> {
    let view = request.view_for_read();
    let object = view
        .get_key(&request.key(&request.target.name))
        .cloned()
        .ok_or_else(|| request.not_found())?;
    let value = object.value();
    Ok((object, value))
}

/// The requested container, or else the only or default one.
pub(super) fn container(request: &ResourceRequest, pod: &Value) -> Result<String, Status> {
    let name = &request.target.name;
    let of = |field: &str| -> Vec<String> {
        let list = pod["spec"][field].as_array().into_iter().flatten();
        list.filter_map(|container| container["name"].as_str()).map(str::to_owned).collect()
    };
    let main = of("containers");
    match request.query.get("container") {
        Some(requested) => {
            let all = [main, of("initContainers"), of("ephemeralContainers")].concat();
            let known = all.iter().any(|known| known == requested);
            let reason = || {
                Status::bad_request(format!("container {requested} is not valid for pod {name}"))
            };
            known.then(|| requested.to_owned()).ok_or_else(reason)
        }
        None => match main.as_slice() {
            [only] => Ok(only.clone()),
            _ => {
                let default =
                    pod["metadata"]["annotations"]["kubectl.kubernetes.io/default-container"]
                        .as_str();
                let found = default
                    .filter(|default| main.iter().any(|known| known == default))
                    .map(str::to_owned);
                let choices = main.join(" ");
                let reason = format!(
                    "a container name must be specified for pod {name}, choose one of: [{choices}]"
                );
                found.ok_or_else(|| Status::bad_request(reason))
            }
        },
    }
}

/// Lets only administrators connect to a pod on a node with the runtime `fallback`. A command runs
/// there with the rights of the node's user, and the pod's ports are all those of the machine.
///
/// # Errors
/// 403 for any other user.
pub(super) fn check_connection(request: &ResourceRequest, pod: &Value) -> Result<(), Status> {
    let pod = Pod::new(pod);
    let name = pod.spec().node_name();
    let view = request.state.member().view();
    if !view.get(Node::RESOURCE, "", name).is_some_and(|node| approval::is_required_by(node)) {
        return Ok(());
    }
    authorization::authorize_at(&request.state, &view, &request.user, &approval::EVERYTHING)
        .map(drop)
        .map_err(|_| {
            let detail = format!(
                "node {name} runs pods as plain processes, so only an administrator of the cluster \
                 may connect to them; use a node that runs containers"
            );
            Status::forbidden("", Pod::RESOURCE, pod.metadata().name(), &detail)
        })
}

/// A stream to the pod's node; the pod need not be the request's target.
pub(super) async fn open(
    request: &ResourceRequest,
    object: &Object,
    pod: &Value,
    what: StreamKind,
) -> Result<Box<dyn Duplex>, Status> {
    let name = &*object.key.name;
    let node = pod["spec"]["nodeName"].as_str().unwrap_or_default();
    if node.is_empty() {
        return Err(Status::bad_request(format!("pod {name} does not have a host assigned")));
    }
    if !matches!(what, StreamKind::Logs { .. }) {
        check_connection(request, pod)?;
    }
    let stream = PodStream {
        namespace: request.target.namespace.clone(),
        pod: name.to_owned(),
        uid: object.uid.to_string(),
        what,
    };
    nodes(request)?.open(node, stream).await
}

pub(super) fn nodes(request: &ResourceRequest) -> Result<&dyn Nodes, Status> {
    request.state.config.nodes.as_deref().ok_or_else(|| {
        Status::unavailable(
            "this API server is not connected to nodes; send the request to a control member",
        )
    })
}

/// Waits for a read from a node.
///
/// # Errors
/// If the read fails or this member stops. The text is meant for the client.
pub(super) async fn read_from_node<T>(
    state: &ServerState,
    read: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let stopped = async {
        state.stopped().await;
        Err(io::Error::other("the API server is shutting down"))
    };
    let broken = |error| io::Error::other(format!("the stream from the node broke: {error}"));
    rt::race(stopped, async { read.await.map_err(broken) }).await
}
